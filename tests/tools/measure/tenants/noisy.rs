//! The latency of well-behaved tenants while another one ignores every refusal for its rate.

use std::cell::Cell;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use fanfare_bench as bench;
use fanfare_tests::process::Processes;
use futures_util::future::try_join_all;
use serde_json::json;

use super::{Stream, put_quota, start};
use crate::testbed::{bench_plan, ms, run_bench};

/// What the noisy tenant offers in each phase, in multiples of its rate. The last phase shows how
/// much the machine has drifted.
const FACTORS: [u32; 4] = [0, 1, 10, 0];
const TICK: Duration = Duration::from_millis(2);

/// Latency of other tenants on three processes, while one offers ten times its rate to every node.
#[derive(Clone, Debug, clap::Args)]
pub struct NoisyTenantPlan {
    /// The noisy tenant's quota, in messages a second through each node.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: u32,
    /// Messages a second of the others.
    #[arg(long, default_value_t = 500)]
    pub others: u32,
    /// Seconds of each phase.
    #[arg(long, default_value_t = 30)]
    pub seconds: u64,
}

/// The responses to the noisy tenant.
#[derive(Default)]
struct Counts {
    acked: Cell<u64>,
    refused: Cell<u64>,
}

/// Runs the measurement and returns its report.
pub async fn noisy_tenant(plan: &NoisyTenantPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let cluster = start(dir.path(), None).await?;
    let ample = json!({ "bytes": "10GiB", "topics": 10_000, "rate": 10 * plan.others + 1 });
    put_quota(&cluster, "*.*.>", &ample).await?;
    put_quota(&cluster, "t.noisy.>", &json!({ "rate": plan.rate })).await?;
    let mut text =
        "goal: at 10 times its rate, the others' p99 is at most 1.5 times as high".to_owned();
    let mut alone = None;
    for factor in FACTORS {
        let (counts, began) = (Counts::default(), Instant::now());
        let load = bench::Plan {
            subscribers: 20,
            ..bench_plan(&cluster.nodes, plan.others.into(), plan.seconds)
        };
        let outcome = tokio::select! {
            outcome = run_bench(load, |_| {}) => outcome?,
            ended = Box::pin(offer_to_all(&cluster, factor * plan.rate, &counts)) => {
                bail!("the noisy tenant has ended: {ended:?}")
            }
        };
        let (ack, delivery) = (
            outcome.published.acked.latency,
            outcome.delivered.all.latency,
        );
        let (ack, delivery) = (ms(ack.p99), ms(delivery.p99));
        let (ack_alone, delivery_alone) = *alone.get_or_insert((ack, delivery));
        let per_second = |count: &Cell<u64>| count.get() as f64 / began.elapsed().as_secs_f64();
        write!(
            text,
            "\n{factor} times its rate ({:.0} acked and {:.0} refused a second): p99 of an ack {ack:.1} ms \
             ({:.2} times), of a delivery {delivery:.1} ms ({:.2} times)",
            per_second(&counts.acked),
            per_second(&counts.refused),
            ack / ack_alone,
            delivery / delivery_alone,
        )?;
    }
    Ok(text)
}

async fn offer_to_all(cluster: &Processes, rate: u32, counts: &Counts) -> Result<()> {
    let nodes = cluster.nodes.iter();
    try_join_all(nodes.map(|process| offer(&process.node.grpc, rate, counts))).await?;
    Ok(())
}

/// Sends `rate` messages a second to one node for ever, whatever becomes of them.
async fn offer(address: &str, rate: u32, counts: &Counts) -> Result<()> {
    let mut stream = Stream::open(address).await?;
    let (began, mut ticks, mut sent) = (Instant::now(), tokio::time::interval(TICK), 0);
    loop {
        tokio::select! {
            _ = ticks.tick(), if rate > 0 => {
                let due = (began.elapsed().as_secs_f64() * f64::from(rate)) as u64;
                while sent < due {
                    sent += 1;
                    stream.send(sent, format!("t.noisy.{}", sent % 100))?;
                }
            }
            response = stream.receive() => {
                let count = if response?.1.is_none() { &counts.acked } else { &counts.refused };
                count.set(count.get() + 1);
            }
        }
    }
}
