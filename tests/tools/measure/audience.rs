//! A very large audience of one topic, which must get every message while nodes are killed.
//!
//! This process directs the run. Each edge node has a process with its [`clients`], because the
//! limit on open files applies to them too.

mod clients;
mod fleet;
mod frames;
mod memory;
mod run;
mod tally;
mod verifier;

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

pub use clients::{ClientsPlan, clients};

const TOPIC: &str = "audience";
const MESSAGES: usize = 10;
const KILLED_EDGES: usize = 3;

/// Up to millions of WebSockets on one topic, while three edge nodes and the leader are killed.
#[derive(Clone, Debug, clap::Args)]
pub struct AudiencePlan {
    /// The run goes on with fewer connections if memory or time runs out.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(100..=10_000_000))]
    pub connections: u32,
    /// Edge nodes. The default is the fewest that hold all connections after three are killed.
    #[arg(long)]
    pub edges: Option<usize>,
    /// MiB of memory that must stay free.
    #[arg(long, default_value_t = 2_048, value_parser = clap::value_parser!(u32).range(2_048..))]
    pub keep_free: u32,
    /// Seconds after which no more connections are added.
    #[arg(long, default_value_t = 1_800)]
    pub connect_seconds: u32,
    /// Seconds to wait before the first message, to measure the cost of heartbeats.
    #[arg(long, default_value_t = 0)]
    pub idle_seconds: u32,
    /// Seconds in which a message must reach all clients.
    #[arg(long, default_value_t = 600)]
    pub patience: u32,
    /// Keeps the data and logs of the nodes below this directory. A failed run always keeps them.
    #[arg(long)]
    pub dir: Option<PathBuf>,
}

/// Runs the measurement and returns its report.
pub async fn audience(plan: &AudiencePlan) -> Result<String> {
    let files = fanfare_host::system::raise_descriptor_limit().unwrap_or(u64::MAX);
    let edges = count_edges(plan.connections, plan.edges, files)?;
    let guard = memory::Guard::new(u64::from(plan.keep_free) << 20);
    guard.ensure_room_for_nodes(edges)?;
    let parent = plan.dir.clone().unwrap_or_else(std::env::temp_dir);
    std::fs::create_dir_all(&parent)
        .with_context(|| format!("cannot create the directory {}", parent.display()))?;
    let mut dir = tempfile::TempDir::with_prefix_in("audience-", parent)?;
    // Dropping the run kills its processes.
    let outcome = tokio::select! {
        outcome = Box::pin(run::run(plan, edges, dir.path(), &guard)) => outcome,
        Err(error) = guard.watch() => Err(error),
    };
    dir.disable_cleanup(outcome.is_err() || plan.dir.is_some());
    let report = outcome.with_context(|| format!("the logs are in {}", dir.path().display()))?;
    Ok(format!(
        "machine: {} CPUs, {} MiB of memory, {files} open files for each process\n{report}\n\
         at least {} MiB of memory were free, and TCP buffers took at most {} pages",
        std::thread::available_parallelism()?,
        memory::of_machine("MemTotal:")? >> 20,
        guard.least_free.get() >> 20,
        guard.most_tcp_pages.get(),
    ))
}

/// Returns the number of edge nodes to start, if each may open this many files.
fn count_edges(connections: u32, wanted: Option<usize>, files: u64) -> Result<usize> {
    // These are the descriptors that a node reserves, and the default of `edge.max_sessions`.
    let sessions = files.saturating_sub((files / 4).clamp(128, 4_096));
    let sessions = sessions.min(100_000);
    // The clients of a killed node spread at random, and so not quite evenly.
    let share = (sessions * 98 / 100).max(1);
    let least = u64::from(connections).div_ceil(share) as usize + KILLED_EDGES;
    // See `peer.max_edges`.
    let most = (files / 48).min(256) as usize;
    let edges = wanted.unwrap_or(least);
    ensure!(
        (least..=most).contains(&edges),
        "with {files} open files, {connections} connections need at least {least} edge nodes, and a cluster accepts \
         at most {most}: change --edges or --connections, or raise `ulimit -Hn`"
    );
    Ok(edges)
}

#[cfg(test)]
mod tests;
