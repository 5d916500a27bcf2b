//! The cost of subscribers that stop reading, for the node and for the other subscribers.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::process::Process;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws;

use super::testbed::{healthy, mib, run_bench};

const TOPICS: usize = 100;
/// The data sent to each topic, which is far more than a stalled socket can buffer.
const PIECES: usize = 16;
const PIECE: usize = 32 << 10;
const TIMEOUT: Duration = Duration::from_secs(60);
const SETTLE_TIME: Duration = Duration::from_secs(20);

/// Memory of WebSocket subscribers that idle and then stall, and the latency of other subscribers.
#[derive(Clone, Debug, clap::Args)]
pub struct StalledPlan {
    /// Subscribers that stop reading, each of one of 100 topics.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Subscribers of another topic that read all the time.
    #[arg(long, default_value_t = 200)]
    pub healthy: usize,
    /// Messages per second for the healthy subscribers.
    #[arg(long, default_value_t = 50)]
    pub rate: u32,
    /// Seconds of each measurement of their latency. Sessions that stall end after 60.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=30))]
    pub seconds: u64,
}

/// Runs the measurement and returns its report.
pub async fn stalled(plan: &StalledPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let node = &Process::single(dir.path(), &[]).await?;
    let edge = &node.node.edge;
    for topic in 0..TOPICS {
        http::publish(edge, &format!("stalled.{topic}"), "x").await?;
    }
    let load = || healthy(node, plan.healthy, plan.rate, plan.seconds);
    let alone = run_bench(load(), |_| {}).await?.delivered.all.latency;

    let before = node.resident()?;
    let mut open = Vec::with_capacity(plan.subscribers);
    for n in 0..plan.subscribers {
        open.push(ws::stalled(edge, &format!("topic=stalled.{}", n % TOPICS)).await?);
    }
    // The memory used for connecting is released after a short delay.
    tokio::time::sleep(SETTLE_TIME).await;
    let idle = node.resident()?;
    let piece = "x".repeat(PIECE);
    for _ in 0..PIECES {
        for topic in 0..TOPICS {
            http::publish(edge, &format!("stalled.{topic}"), &piece).await?;
        }
    }
    let all = |behind: f64| behind as usize >= plan.subscribers;
    let behind = wait::for_metric(&node.ops, "fanfare_sessions_behind", TIMEOUT, all).await?;
    let loaded = run_bench(load(), |_| {}).await?.delivered.all.latency;
    let stalled = node.resident()?;
    ensure!(
        node.metric("fanfare_sessions").await? >= behind,
        "sessions ended during the measurement: lower --seconds"
    );
    drop(open);
    Ok(format!(
        "{} subscribers: {:.0} MiB idle, {:.0} MiB stalled ({:.0} MiB before)\n\
         {} healthy subscribers: p99 {} µs, alone {} µs (p50 {} and {} µs)\nratio: p99 {:.2}",
        plan.subscribers,
        mib(idle.saturating_sub(before)),
        mib(stalled.saturating_sub(before)),
        mib(before),
        plan.healthy,
        loaded.p99,
        alone.p99,
        loaded.p50,
        alone.p50,
        loaded.p99 as f64 / alone.p99.max(1) as f64,
    ))
}
