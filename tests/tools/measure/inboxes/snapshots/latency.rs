//! Compares the latency of acks during snapshots with that between them. The two phases are short
//! and take turns, so that a change in the machine's speed affects both alike.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use fanfare_bench::{Latency, histogram, record_latency};
use fanfare_tests::process::Processes;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use tokio::time::{interval, sleep};

use super::command::Finished;
use crate::stream::Stream;
use crate::testbed::ms;

const TOPICS: u64 = 200;
/// The time before the first phase and after each snapshot, which counts for neither phase.
const PAUSE: Duration = Duration::from_secs(1);

type Latencies = RefCell<Histogram<u64>>;

/// Publishes `rate` messages a second for about `time`, while `create` runs again and again.
pub(super) async fn compare(
    cluster: &Processes,
    rate: u32,
    time: Duration,
    create: impl AsyncFn() -> Result<Finished>,
) -> Result<String> {
    let (between, during) = (RefCell::new(histogram()), RefCell::new(histogram()));
    let phase = Cell::new(None);
    let pace = Duration::from_secs(cluster.nodes.len() as u64) / rate;
    let nodes = cluster.nodes.iter();
    let publishers = try_join_all(nodes.map(|one| publish(&one.node.grpc, pace, &phase)));
    let phases = async {
        sleep(PAUSE).await;
        let (began, mut length, mut snapshots) = (Instant::now(), PAUSE, 0_u32);
        while began.elapsed() < time {
            phase.set(Some(&between));
            sleep(length).await;
            phase.set(Some(&during));
            length = create().await?.took;
            phase.set(None);
            sleep(PAUSE).await;
            snapshots += 1;
        }
        anyhow::Ok(snapshots)
    };
    let snapshots = tokio::select! {
        snapshots = phases => snapshots?,
        ended = publishers => bail!("the publishers have ended: {ended:?}"),
    };
    let [between, during] = [&between, &during].map(|all| Latency::of(&all.borrow()));
    Ok(format!(
        "acks at {rate} publishes a second: p99 is {:.2} times as high during {snapshots} snapshots \
         (goal: 1.2 times)\n  during them: {}\n  between them: {}",
        during.p99 as f64 / between.p99 as f64,
        describe(during),
        describe(between)
    ))
}

fn describe(latency: Latency) -> String {
    let [p50, p99, max] = [latency.p50, latency.p99, latency.max].map(ms);
    let count = latency.count;
    format!("p50 {p50:.1} ms, p99 {p99:.1} ms, at most {max:.1} ms, of {count} acks")
}

/// Publishes to one node for ever, without waiting for acks. A message counts for the phase in which
/// it was sent.
async fn publish(address: &str, pace: Duration, phase: &Cell<Option<&Latencies>>) -> Result<()> {
    let mut stream = Stream::open(address).await?;
    let (mut ticks, mut unacked, mut sent) = (interval(pace), BTreeMap::new(), 0_u64);
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                sent += 1;
                unacked.insert(sent, (Instant::now(), phase.get()));
                stream.send(sent, format!("live.{}", sent % TOPICS))?;
            }
            response = stream.receive() => {
                let (id, refusal) = response?;
                if let Some(why) = refusal {
                    bail!("a message was refused: {why}");
                }
                let (sent_at, latencies) = unacked.remove(&id).context("an unknown ack")?;
                if let Some(latencies) = latencies {
                    record_latency(&mut latencies.borrow_mut(), sent_at.elapsed());
                }
            }
        }
    }
}
