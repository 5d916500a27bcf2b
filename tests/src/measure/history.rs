//! Measures a node whose history exceeds its budget: publishes one message to each of many topics,
//! and reports the publish rate during eviction.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::testbed::{mib, publish_to_each};
use crate::process::{Process, Processes};

/// The number of intervals that the run is divided into for comparison.
const INTERVALS: usize = 6;
/// How long the node idles at the end.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// Memory and publish rate of one node with a small history budget and many one-message topics.
#[derive(Clone, Debug, clap::Args)]
pub struct HistoryPlan {
    #[arg(long, default_value_t = 600_000)]
    pub topics: usize,
    /// Bytes of a message.
    #[arg(long, default_value_t = 1_024)]
    pub payload: usize,
    /// The node's history budget in bytes.
    #[arg(long, default_value_t = 32 << 20)]
    pub budget: u64,
}

/// Runs the measurement and returns one line per interval.
pub async fn history(plan: &HistoryPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let budget = plan.budget.to_string();
    let env = [("FANFARE_HISTORY__BUDGET", budget.as_str())];
    let cluster = Processes::single_with(dir.path(), &env).await?;
    let node = &cluster.nodes[0];
    let payload = "x".repeat(plan.payload);
    let mut text = format!(
        "one node, a budget of {:.0} MiB, {} B to each of {} topics:\n",
        mib(plan.budget),
        plan.payload,
        plan.topics
    );
    let names: Vec<String> = (0..plan.topics).map(|n| format!("user.{n}")).collect();
    let before = node.resident()?;
    for stretch in names.chunks(plan.topics.div_ceil(INTERVALS).max(1)) {
        let (began, busy, trims) = (Instant::now(), node.cpu()?, trims(node).await?);
        publish_to_each(node, stretch, &payload).await?;
        let took = began.elapsed().as_secs_f64();
        let used = node.cpu()?.saturating_sub(busy).as_secs_f64();
        let trims = self::trims(node).await? - trims;
        writeln!(
            text,
            "  {:>6.0} acks a second, {:.0} µs of CPU each, {trims} trims; retained {:.1} MiB, resident {:.0} MiB",
            stretch.len() as f64 / took,
            1e6 * used / stretch.len() as f64,
            mib(retained(node).await?),
            mib(node.resident()?),
        )?;
    }
    let busy = node.cpu()?;
    tokio::time::sleep(IDLE_TIME).await;
    let used = node.cpu()?.saturating_sub(busy);
    let after = node.resident()?;
    write!(
        text,
        "then {:.1} % of a core over {} s; retained {:.1} MiB, resident {:.0} MiB: {:.0} bytes per topic above the initial memory plus the budget",
        100.0 * used.as_secs_f64() / IDLE_TIME.as_secs_f64(),
        IDLE_TIME.as_secs(),
        mib(retained(node).await?),
        mib(after),
        after.saturating_sub(before + plan.budget) as f64 / plan.topics as f64,
    )?;
    Ok(text)
}

async fn retained(node: &Process) -> Result<u64> {
    Ok(node.metric("fanfare_history_bytes").await? as u64)
}

async fn trims(node: &Process) -> Result<f64> {
    node.metric("fanfare_budget_trims_total").await
}
