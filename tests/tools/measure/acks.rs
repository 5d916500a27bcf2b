//! Durable ack latency on three processes at a steady rate, compared with the disk's fdatasync
//! latency for three writers in the same run.

use std::time::Duration;

use anyhow::Result;
use fanfare_bench::{self as bench, Latency};
use fanfare_tests::process::Processes;

use super::testbed::{bench_plan, run_bench};

/// Latency of durable acks on three processes, compared with fdatasync on the same disk.
#[derive(Clone, Debug, clap::Args)]
pub struct AckPlan {
    /// Publishes per second.
    #[arg(long, default_value_t = 1_000)]
    pub rate: u64,
    /// Seconds of publishing.
    #[arg(long, default_value_t = 20)]
    pub seconds: u64,
}

/// Runs the measurement and returns its report.
pub async fn acks(plan: &AckPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().to_owned();
    let fdatasync = move || bench::fdatasync(&path, 3, Duration::from_secs(5));
    let before = Latency::of(&tokio::task::spawn_blocking(fdatasync.clone()).await??);
    let cluster = Processes::start(3, dir.path(), 16).await?;
    let load = bench::Plan {
        topics: 200,
        publishers: 6,
        subscribers: 0,
        ..bench_plan(&cluster.nodes, plan.rate as f64, plan.seconds)
    };
    let ack = run_bench(load, |_| {}).await?.published.acked.latency;
    drop(cluster);
    let after = Latency::of(&tokio::task::spawn_blocking(fdatasync).await??);
    let ratio = |ack: u64, before: u64, after: u64| 2.0 * ack as f64 / (before + after) as f64;
    Ok(format!(
        "durable ack at {} publishes a second ({} acks): p50 {} µs, p99 {} µs\n\
         fdatasync by three writers before and after: p50 {} and {} µs, p99 {} and {} µs\n\
         ratio: p50 {:.1}, p99 {:.1}",
        plan.rate,
        ack.count,
        ack.p50,
        ack.p99,
        before.p50,
        after.p50,
        before.p99,
        after.p99,
        ratio(ack.p50, before.p50, after.p50),
        ratio(ack.p99, before.p99, after.p99),
    ))
}
