//! Measures a node whose history exceeds its budget: publishes one message to each of many topics,
//! and reports the publish rate during eviction.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::proc;
use super::scale::{mib, publish};
use crate::process::{Process, Processes};
use crate::wire::http;

/// The number of intervals that the run is divided into for comparison.
const STRETCHES: usize = 6;
/// How long the node idles at the end.
const REST: Duration = Duration::from_secs(5);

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
    let pid = node.pid().context("not running")?;
    let payload = "x".repeat(plan.payload);
    let mut text = format!(
        "one node, a budget of {:.0} MiB, {} B to each of {} topics:\n",
        mib(plan.budget),
        plan.payload,
        plan.topics
    );
    let names: Vec<String> = (0..plan.topics).map(|n| format!("user.{n}")).collect();
    let before = proc::resident(pid)?;
    for stretch in names.chunks(plan.topics.div_ceil(STRETCHES).max(1)) {
        let (began, busy, trims) = (Instant::now(), proc::cpu(pid)?, trims(node).await?);
        publish(&node.node.grpc, stretch, &payload).await?;
        let took = began.elapsed().as_secs_f64();
        let used = proc::cpu(pid)?.saturating_sub(busy).as_secs_f64();
        let trims = self::trims(node).await? - trims;
        writeln!(
            text,
            "  {:>6.0} acks a second, {:.0} µs of CPU each, {trims} trims; retained {:.1} MiB, the node has {:.0} MiB",
            stretch.len() as f64 / took,
            1e6 * used / stretch.len() as f64,
            mib(retained(node).await?),
            mib(proc::resident(pid)?),
        )?;
    }
    let busy = proc::cpu(pid)?;
    tokio::time::sleep(REST).await;
    let used = proc::cpu(pid)?.saturating_sub(busy);
    let after = proc::resident(pid)?;
    write!(
        text,
        "then {:.1} % of a core over {} s; retained {:.1} MiB, the node has {:.0} MiB: {:.0} bytes a topic over what it had and the budget",
        100.0 * used.as_secs_f64() / REST.as_secs_f64(),
        REST.as_secs(),
        mib(retained(node).await?),
        mib(after),
        after.saturating_sub(before + plan.budget) as f64 / plan.topics as f64,
    )?;
    Ok(text)
}

async fn retained(node: &Process) -> Result<u64> {
    metric(node, "fanfare_history_bytes").await
}

async fn trims(node: &Process) -> Result<u64> {
    metric(node, "fanfare_budget_trims_total").await
}

async fn metric(node: &Process, name: &str) -> Result<u64> {
    let text = http::get(&node.ops, "/metrics").await?.text();
    let mut lines = text.lines().filter_map(|line| line.split_once(' '));
    let found = lines.find(|(named, _)| *named == name);
    let (_, value) = found.with_context(|| format!("no {name}"))?;
    Ok(value.parse()?)
}
