//! What it costs to take snapshots of many inboxes, and to restore one.

mod command;
mod latency;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use fanfare_tests::load::status;
use fanfare_tests::process::Processes;

use super::fill::Filler;
use super::usage::{self, Usage};
use super::{COPY_TIMEOUT, Inboxes, Options, Report, TIMEOUT, read, start};
use crate::testbed::mib;
use command::Finished;

/// The number of inboxes that are read back after the restore.
const VERIFIED: u64 = 10_000;

/// CPU time, memory and uploaded bytes of snapshots of three nodes, their effect on the latency of
/// acks, and the cost of a restore onto three new nodes.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("inboxes", |arg| arg.default_value("100000").visible_alias("topics")))]
#[command(mut_arg("messages", |arg| arg.default_value("4")))]
pub struct SnapshotsPlan {
    #[arg(long, default_value_t = 16)]
    pub shards: u32,
    /// Publishes a second while the latency is measured.
    #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: u32,
    /// Seconds for which the latency is measured. 0 leaves that out.
    #[arg(long, default_value_t = 120)]
    pub seconds: u64,
    /// Measure the latency during `create --full`, which uploads every table.
    #[arg(long)]
    pub full: bool,
    #[command(flatten)]
    pub options: Options,
}

/// Runs the measurement and returns its report. Fails if a message that it reads back is missing.
pub async fn snapshots(plan: &SnapshotsPlan) -> Result<String> {
    let inboxes = Inboxes::new(&plan.options)?;
    let (dir, _guard) = plan.options.new_dir()?;
    let (repository, mut report) = (dir.join("snapshots"), Report::default());
    report.add(format!(
        "{inboxes} on three nodes, {} shards (goals for 100,000: 10 s of CPU for a snapshot, 20 s for \
         a restore, and 128 MiB for either command)",
        plan.shards
    ));
    let cluster = start(3, &dir, plan.shards).await?;
    let (filler, all) = (Filler::new(inboxes, &plan.options), inboxes.messages());

    filler.fill(&cluster, all * 100 / 101).await?;
    let first = create_when_idle(&cluster, &repository).await?;
    let size = mib(first.number("bytes")?);
    report.add(format!("first snapshot, {size:.0} MiB: {first}"));

    filler.fill(&cluster, all).await?;
    let second = create_when_idle(&cluster, &repository).await?;
    let uploaded = mib(second.number("uploaded_bytes")?);
    let share = 100.0 * uploaded / mib(second.number("bytes")?);
    report.add(format!(
        "after 1 % more data, {uploaded:.1} MiB or {share:.1} % uploaded (goal: 10 %, apart from \
         merges): {second}"
    ));

    if plan.seconds > 0 {
        let flags: &[&str] = if plan.full { &["--full"] } else { &[] };
        let create = async || command::run(&cluster, "create", &repository, flags).await;
        let time = Duration::from_secs(plan.seconds);
        report.add(Box::pin(latency::compare(&cluster, plan.rate, time, create)).await?);
    }

    drop(cluster);
    let id = second.json["id"].as_str().context("no ID was printed")?;
    let cluster = Processes::prepared(3, &dir.join("restored"), |_| {})?;
    restore(&cluster, &repository, id, &mut report).await?;
    let (endpoints, count) = (status::endpoints(&cluster), VERIFIED.min(inboxes.count));
    report.add(read::verify(inboxes, &endpoints, count, filler.resent()).await?);
    Ok(report.finish())
}

/// Takes a snapshot once the merges have ended, whose CPU time would otherwise count.
async fn create_when_idle(cluster: &Processes, repository: &Path) -> Result<Finished> {
    status::until_stable(cluster, TIMEOUT).await?;
    for node in &cluster.nodes {
        usage::until_idle(node).await?;
    }
    command::run(cluster, "create", repository, &[]).await
}

/// Restores a snapshot onto empty nodes, and waits until every shard has all its replicas.
async fn restore(
    cluster: &Processes,
    repository: &Path,
    id: &str,
    report: &mut Report,
) -> Result<()> {
    let flags = ["--id", id, "--wait", "2m"];
    let restored = command::run(cluster, "restore", repository, &flags).await?;
    report.add(format!("restore: {restored}"));
    let (cpu, began) = (cluster.cpu()?, Instant::now());
    status::until_stable(cluster, COPY_TIMEOUT).await?;
    report.add(format!(
        "  all shards have three replicas after {:.1} s and {:.1} s of CPU more",
        began.elapsed().as_secs_f64(),
        cluster.cpu()?.saturating_sub(cpu).as_secs_f64()
    ));
    cluster.ready().await?;
    for node in &cluster.nodes {
        let peak = mib(Usage::of(node).await?.peak_resident);
        report.add(format!("  {}: peak RSS {peak:.0} MiB", node.name));
    }
    Ok(())
}
