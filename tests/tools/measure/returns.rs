//! Kills a node so that all of its subscribers reconnect to the other two at once. Measures the
//! time and the cost to those nodes, and verifies that every message is delivered exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_bench::{Latency, histogram};
use fanfare_checker::{Event, Line, RunSettings};
use fanfare_client::Transport;
use fanfare_tests::load::clients::{Clients, ENDLESS};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait;
use fanfare_workload::{EventLog, PublisherOptions, Start, SubscriberOptions, verify};
use tokio::time::sleep;

use super::testbed::{configure_tls, ensure_descriptors, mib, ms};

const TOPICS: usize = 100;
const SHARDS: u32 = 16;
/// Subscribers that open their first session at the same time.
const CONNECT_BATCH: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(300);
/// How long messages are published before the kill, and after the last subscriber has reconnected.
const STEADY: Duration = Duration::from_secs(3);

/// Subscribers that all lose their node at once and resume on the others with their cursors.
#[derive(Clone, Debug, clap::Args)]
pub struct ReturnsPlan {
    /// Subscribers, each of one of 100 topics.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Messages per second across all topics, throughout the run.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub rate: u32,
    /// Connect them over TLS.
    #[arg(long)]
    pub tls: bool,
}

/// Runs the measurement and returns its report.
pub async fn returns(plan: &ReturnsPlan) -> Result<String> {
    ensure_descriptors(plan.subscribers)?;
    let dir = tempfile::tempdir()?;
    let mut cluster = Processes::laid_out(3, dir.path())?;
    let (machine, scheme) = configure_tls(plan.tls, dir.path(), &mut cluster.nodes)?;
    cluster.nodes.iter_mut().try_for_each(Process::start)?;
    let mut cluster = cluster.initialized(SHARDS).await?;

    // The clients know only the first node, until it is killed.
    let first = [cluster.nodes[0].node.clone()];
    let mut clients = Clients::new(machine, &first, ENDLESS, TIMEOUT);
    let events = clients.env.events.clone();
    let topics: Vec<String> = (0..TOPICS).map(|n| format!("returns.{n}")).collect();
    let options = PublisherOptions {
        interval: Duration::from_secs(1) / plan.rate,
        ..PublisherOptions::default()
    };
    clients.publish(topics.clone(), options);
    let options = SubscriberOptions {
        start: Start::Latest,
        transports: vec![Transport::Ws],
        scheme,
        // Each subscriber picks its own delay at random, as clients do.
        reconnect_delay: |rng| Duration::from_millis(rng.below(1_000)),
        ..SubscriberOptions::default()
    };
    for n in 1..=plan.subscribers {
        clients.subscribe(&topics[n % TOPICS], &options)?;
        if n.is_multiple_of(CONNECT_BATCH) || n == plan.subscribers {
            until_sessions(&cluster.nodes[..1], n, &mut 0).await?;
        }
    }
    sleep(STEADY).await;

    let before = cluster.resident()?[1..].iter().copied().fold(0, u64::max);
    let mut peak = before;
    clients.env.nodes.close(&first[0]);
    for other in &cluster.nodes[1..] {
        clients.env.nodes.open(other.node.clone());
    }
    let killed = events.now();
    cluster.nodes[0].kill()?;
    until_sessions(&cluster.nodes[1..], plan.subscribers, &mut peak).await?;
    sleep(STEADY).await;
    let behind = clients.finish().await?;
    ensure!(behind.is_empty(), "never reached the head: {behind:?}");
    Ok(format!(
        "{} subscribers{} lost their node and reconnected to two others: {}\n\
         memory of one of these: {:.0} MiB before, {:.0} MiB at most",
        plan.subscribers,
        if plan.tls { " over TLS" } else { "" },
        summarize(&events, killed)?,
        mib(before),
        mib(peak),
    ))
}

/// Waits until these nodes have `wanted` sessions in all. Meanwhile raises `peak` to the highest
/// memory use of any of them.
async fn until_sessions(nodes: &[Process], wanted: usize, peak: &mut u64) -> Result<()> {
    let waiting = async {
        loop {
            let mut sessions = 0;
            for node in nodes {
                *peak = node.resident()?.max(*peak);
                sessions += node.metric("fanfare_sessions").await? as usize;
            }
            if sessions >= wanted {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    wait::within("connecting all subscribers", TIMEOUT, waiting).await?
}

/// Verifies the deliveries, and describes the resumes after the time `killed`.
fn summarize(events: &EventLog, killed: Duration) -> Result<String> {
    let lines = events.take();
    let report = verify(&lines, RunSettings::default());
    ensure!(report.is_clean(), "{report}");
    let (mut resumes, mut last) = (histogram(), Duration::ZERO);
    let (mut requested, mut with_gaps, mut missed) = (BTreeMap::new(), BTreeSet::new(), 0);
    for Line { t, by, event, .. } in &lines {
        let at = Duration::from_nanos(*t);
        match event {
            Event::Subscribe { session, .. } if at >= killed => {
                requested.insert(session, t);
            }
            Event::Attached { session, .. } => {
                if let Some(began) = requested.remove(session) {
                    resumes.saturating_record((t - began) / 1_000);
                    last = at - killed;
                }
            }
            Event::Gap { missed: count, .. } => {
                with_gaps.insert(by);
                missed += count.unwrap_or(0);
            }
            _ => {}
        }
    }
    let resumes = Latency::of(&resumes);
    Ok(format!(
        "the last after {last:.1?}, resume latency p50 {:.1} ms, p99 {:.1} ms\n\
         {} messages received, each once and in order; {} subscribers missed {missed}",
        ms(resumes.p50),
        ms(resumes.p99),
        report.messages,
        with_gaps.len(),
    ))
}
