//! Fills inboxes on three nodes, kills all of them, and reads every message back.

use std::time::Instant;

use anyhow::Result;
use fanfare_tests::files;
use fanfare_tests::load::status;
use fanfare_tests::process::{Process, Processes};

use super::fill::Filler;
use super::usage::{self, Usage};
use super::{Inboxes, Options, Report, read, start};
use crate::testbed::mib;

/// Whether all messages of many inboxes on three nodes come back after kill -9 of all nodes.
#[derive(Clone, Debug, clap::Args)]
pub struct InboxesPlan {
    #[arg(long, default_value_t = 16)]
    pub shards: u32,
    #[command(flatten)]
    pub options: Options,
}

/// Runs the measurement and returns its report. Fails if a message is missing.
pub async fn inboxes(plan: &InboxesPlan) -> Result<String> {
    let inboxes = Inboxes::new(&plan.options)?;
    let (dir, _guard) = plan.options.new_dir()?;
    let mut report = Report::default();
    report.add(format!("{inboxes} on three nodes, {} shards", plan.shards));
    let mut cluster = start(3, &dir, plan.shards).await?;
    let filler = Filler::new(inboxes, &plan.options);
    let rate = filler.fill(&cluster, inboxes.messages()).await?;
    report.add(format!("{rate:.0} acks a second"));
    for node in &cluster.nodes {
        let usage = Usage::of(node).await?.describe(node, inboxes.bytes())?;
        report.add(format!("  {}: {usage}", node.name));
    }
    report.add(crash(&mut cluster, plan.shards).await?.to_string());
    let endpoints = status::endpoints(&cluster);
    report.add(read::verify(inboxes, &endpoints, inboxes.count, filler.resent()).await?);
    for node in &cluster.nodes {
        let peak = mib(Usage::of(node).await?.peak_resident);
        report.add(format!(
            "  {}: peak RSS {peak:.0} MiB since the start",
            node.name
        ));
    }
    Ok(report.finish())
}

/// The times of a start with nothing in the page cache, in seconds.
pub(super) struct ColdStart {
    pub(super) ready: f64,
    /// The time until every shard has served a read.
    pub(super) serving: f64,
    /// The size of the first node's log.
    log_bytes: u64,
}

impl std::fmt::Display for ColdStart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "start after kill -9, page cache dropped, {:.0} MiB of log: ready after {:.2} s, every \
             shard serves after {:.2} s",
            mib(self.log_bytes),
            self.ready,
            self.serving
        )
    }
}

/// Kills all running nodes, drops their files from the page cache, and starts all nodes.
pub(super) async fn crash(cluster: &mut Processes, shards: u32) -> Result<ColdStart> {
    cluster.kill_all()?;
    cluster.nodes.iter().try_for_each(usage::drop_page_cache)?;
    let log_bytes = files::size(&files::all(&cluster.nodes[0].data().join("log"))?)?;
    let began = Instant::now();
    cluster.nodes.iter_mut().try_for_each(Process::start)?;
    cluster.ready().await?;
    let ready = began.elapsed().as_secs_f64();
    read::until_all_shards_serve(&cluster.nodes[0].node.grpc, shards).await?;
    Ok(ColdStart {
        ready,
        serving: began.elapsed().as_secs_f64(),
        log_bytes,
    })
}
