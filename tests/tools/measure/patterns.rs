//! What wildcard subscriptions cost the publishers of other topics.

use anyhow::Result;
use fanfare_bench::{self as bench, Pace};
use fanfare_tests::process::Processes;
use fanfare_tests::wire::ws;

use super::testbed::{bench_plan, run_bench};

/// Durable acks a second on three processes, with and without subscribers of patterns.
#[derive(Clone, Debug, clap::Args)]
pub struct PatternsPlan {
    /// Different patterns. They share the prefix of the published topics, and match none of them.
    #[arg(long, default_value_t = 256)]
    pub patterns: usize,
    /// Pairs of runs, each on a new cluster.
    #[arg(long, default_value_t = 4)]
    pub rounds: u64,
    /// Seconds of publishing in each run.
    #[arg(long, default_value_t = 8)]
    pub seconds: u64,
}

/// Runs the measurement and returns its report.
pub async fn patterns(plan: &PatternsPlan) -> Result<String> {
    let (mut without, mut with) = (Vec::new(), Vec::new());
    for _ in 0..plan.rounds {
        without.push(ack_rate(0, plan.seconds).await?);
        with.push(ack_rate(plan.patterns, plan.seconds).await?);
    }
    let ratio = with.iter().sum::<u64>() as f64 / without.iter().sum::<u64>() as f64;
    Ok(format!(
        "acks a second without patterns: {without:?}\nwith {}: {with:?}\nratio: {ratio:.3} (goal: 0.95)",
        plan.patterns
    ))
}

async fn ack_rate(patterns: usize, seconds: u64) -> Result<u64> {
    let dir = tempfile::tempdir()?;
    let cluster = Processes::start(3, dir.path(), 16).await?;
    let mut subscribers = Vec::new();
    for (n, process) in (0..patterns).zip(cluster.nodes.iter().cycle()) {
        let query = format!("pattern=bench.*.other{n}.%3E");
        subscribers.push(ws::raw(&process.node.edge, &query).await?);
    }
    let load = bench::Plan {
        pace: Pace::InFlight(1_000),
        topics: 200,
        publishers: 6,
        subscribers: 0,
        ..bench_plan(&cluster.nodes, 0.0, seconds)
    };
    Ok(run_bench(load, |_| {}).await?.published.acked.count / seconds.max(1))
}
