//! The CPU time and memory of three idle processes with many shards.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::Result;
use fanfare_tests::load::status;
use fanfare_tests::process::{Process, Processes};

use super::testbed::mib;

const TIMEOUT: Duration = Duration::from_secs(120);

/// CPU and memory of three idle processes.
#[derive(Clone, Debug, clap::Args)]
pub struct IdleClusterPlan {
    #[arg(long, default_value_t = 64)]
    pub shards: u32,
    /// Seconds that are measured, after ten to settle.
    #[arg(long, default_value_t = 30)]
    pub seconds: u64,
}

/// Runs the measurement and returns one line per node.
pub async fn idle_cluster(plan: &IdleClusterPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let cluster = Processes::start(3, dir.path(), plan.shards).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let before = cluster.nodes.iter().map(Process::cpu);
    let before = before.collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(plan.seconds)).await;
    let took = began.elapsed();
    let (shards, seconds) = (plan.shards, plan.seconds);
    let mut text = format!("three idle processes, {shards} shards, over {seconds} s:");
    for (node, before) in cluster.nodes.iter().zip(before) {
        let percent = 100.0 * node.cpu()?.saturating_sub(before).div_duration_f64(took);
        let (name, memory) = (&node.name, mib(node.resident()?));
        write!(
            text,
            "\n  {name}: {percent:.1} % of a core, {memory:.1} MiB"
        )?;
    }
    Ok(text)
}
