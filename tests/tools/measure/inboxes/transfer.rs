//! What is sent when a shard moves to another node, and when a node catches up beyond the log.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Line, Trouble};
use fanfare_tests::load::{Plan, Traffic, status};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::{files, operator, wait};

use super::fill::Filler;
use super::{COPY_TIMEOUT, Inboxes, Options, PREFIX, Report, TIMEOUT, read, start, with_progress};
use crate::testbed::mib;

const RECEIVED: &str = "fanfare_history_received_bytes_total";
pub(super) const INSTALLED: &str = "fanfare_snapshots_installed_total";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// Bytes and memory for the move of a large shard whose sender is killed half way.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("inboxes", |arg| arg.default_value("25000")))]
#[command(mut_arg("payload", |arg| arg.default_value("4000")))]
pub struct MovePlan {
    #[command(flatten)]
    pub options: Options,
}

/// Bytes that a node receives after it has missed messages that are no longer in the log.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("inboxes", |arg| arg.default_value("100000")))]
pub struct CatchUpPlan {
    #[arg(long, default_value_t = 16)]
    pub shards: u32,
    /// The percentage of the messages that the node misses.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..100))]
    pub missed: u64,
    /// Kill the node with -9 instead of stopping it, so that it does not flush its write buffers.
    #[arg(long)]
    pub kill: bool,
    #[command(flatten)]
    pub options: Options,
}

/// Runs the measurement and returns its report. Fails if a message is missing, or for a gap.
pub async fn move_shard(plan: &MovePlan) -> Result<String> {
    let inboxes = Inboxes::new(&plan.options)?;
    let (dir, _guard) = plan.options.new_dir()?;
    let mut report = Report::default();
    report.add(format!("{inboxes} in one shard on three nodes"));
    let mut cluster = start(3, &dir, 1).await?;
    let filler = Filler::new(inboxes, &plan.options);
    filler.fill(&cluster, inboxes.messages()).await?;
    purge_logs(&cluster).await?;
    let target = cluster.add("n4")?;
    cluster.ready().await?;
    status::until_stable(&cluster, TIMEOUT).await?;

    let sender = cluster.leader_of(0).await?;
    let leaving = (sender + 1) % 3;
    let size = history_bytes(&cluster.nodes[sender], &["msgs", "rows"])?;
    let mut staying = cluster.endpoints();
    staying.remove(leaving);
    let mut load = Plan::story();
    (load.rate, load.topics, load.subscribers, load.streams) = (100, 6, 12, 3);
    let traffic = Traffic::start(&load, &staying).await?;
    traffic.acks(load.rate, TIMEOUT).await?;

    let (before, began) = (cluster.resident()?, Instant::now());
    let mut peaks = before.clone();
    let mut admin = grpc::cluster_admin(&staying[0].grpc).await?;

    let request = pb::RemoveNodeRequest {
        node: cluster.nodes[leaving].name.clone(),
        ..pb::RemoveNodeRequest::default()
    };
    admin.remove_node(request).await?;
    let half = watch(&cluster, (target, size), &mut peaks, Some(size / 2)).await?;
    let node = &mut cluster.nodes[sender];
    traffic.fault("kill", &node.name);
    traffic.events().trouble(&node.node, Trouble::Down, false);
    node.kill()?;
    // The sender stays down, so another replica has to complete the transfer.
    let received = watch(&cluster, (target, size), &mut peaks, None).await?;
    report.add(format!(
        "a shard of {:.0} MiB moved in {:.0} s; its sender was killed after {:.0} MiB; {:.0} MiB \
         were received in all, {:.2} times its size",
        mib(size),
        began.elapsed().as_secs_f64(),
        mib(half),
        mib(received),
        received as f64 / size as f64
    ));
    for (at, (before, peak)) in before.iter().zip(peaks).enumerate() {
        let role = match at {
            _ if at == sender => "the first sender",
            _ if at == target => "the receiver",
            _ if at == leaving => "the node that leaves",
            _ => "the other replica",
        };
        let (before, more) = (mib(*before), mib(peak - before));
        report.add(format!(
            "  RSS of {role}: {before:.0} MiB, and at most {more:.0} MiB more"
        ));
    }

    let node = &mut cluster.nodes[sender];
    node.start_ready().await?;
    traffic.events().trouble(&node.node, Trouble::Down, true);
    cluster.nodes[leaving].exited(TIMEOUT).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    // The checker has not seen the inboxes being published, so they are verified below instead.
    let is_of_load = |line: &Line| !matches!(&line.event, Event::Final { topic, .. } if topic.starts_with(PREFIX));
    let (outcome, _) = traffic.finish_with(is_of_load).await?;
    ensure!(outcome.is_clean() && outcome.report.gaps == 0, "{outcome}");
    report.add("the subscribers of a light load received every message, without a gap".to_owned());
    let endpoint = lead_all(&cluster, target, 1).await?;
    report.add(read::verify(inboxes, &endpoint, inboxes.count, filler.resent()).await?);
    Ok(report.finish())
}

/// Samples the memory of the running nodes until node `target` has received `bytes` of a shard of
/// `size` bytes, or has installed it. Returns the bytes that it has received.
async fn watch(
    cluster: &Processes,
    (target, size): (usize, u64),
    peaks: &mut [u64],
    bytes: Option<u64>,
) -> Result<u64> {
    let (node, began) = (&cluster.nodes[target], Instant::now());
    let received = std::cell::Cell::new(0);
    let sample = async {
        loop {
            for (peak, node) in peaks.iter_mut().zip(&cluster.nodes) {
                *peak = node.resident().unwrap_or(0).max(*peak);
            }
            let is_installed = node.metric(INSTALLED).await? > 0.0 && received.get() >= size / 2;
            received.set(node.metric(RECEIVED).await? as u64);
            if bytes.map_or(is_installed, |bytes| received.get() >= bytes) {
                return Ok(received.get());
            }
            ensure!(began.elapsed() < COPY_TIMEOUT, "the move takes too long");
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    };
    with_progress(
        ("MiB received", size >> 20),
        || received.get() >> 20,
        sample,
    )
    .await
}

/// Runs the measurement and returns its report. Fails if a message is missing.
pub async fn catch_up(plan: &CatchUpPlan) -> Result<String> {
    let inboxes = Inboxes::new(&plan.options)?;
    let (dir, _guard) = plan.options.new_dir()?;
    let mut report = Report::default();
    report.add(format!("{inboxes} on three nodes, {} shards", plan.shards));
    let mut cluster = start(3, &dir, plan.shards).await?;
    let (filler, all) = (Filler::new(inboxes, &plan.options), inboxes.messages());
    filler.fill(&cluster, all - all * plan.missed / 100).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    match plan.kill {
        true => cluster.nodes[2].kill()?,
        false => cluster.nodes[2].stop(TIMEOUT).await?,
    }
    filler.fill(&cluster, all).await?;
    purge_logs(&cluster).await?;
    let messages = history_bytes(&cluster.nodes[0], &["msgs"])?;
    let rows = history_bytes(&cluster.nodes[0], &["rows"])?;

    let began = Instant::now();
    cluster.nodes[2].start()?;
    let node = &cluster.nodes[2];
    wait::until_every("all shards", COPY_TIMEOUT, SAMPLE_INTERVAL, || async {
        let installed = node.metric(INSTALLED).await?;
        ensure!(installed >= f64::from(plan.shards), "{installed} are there");
        Ok(())
    })
    .await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    let received = node.metric(RECEIVED).await? as u64;
    report.add(format!(
        "a node that was {} missed {} % of {:.0} MiB of messages, and caught up in {:.1} s. It \
         received {:.1} MiB: {:.1} MiB for the rows, and {:.2} % of the messages",
        if plan.kill { "killed" } else { "stopped" },
        plan.missed,
        mib(messages),
        began.elapsed().as_secs_f64(),
        mib(received),
        mib(rows),
        100.0 * received.saturating_sub(rows) as f64 / messages as f64,
    ));
    let endpoint = lead_all(&cluster, 2, plan.shards).await?;
    report.add(read::verify(inboxes, &endpoint, inboxes.count, filler.resent()).await?);
    Ok(report.finish())
}

fn history_bytes(node: &Process, extensions: &[&str]) -> Result<u64> {
    files::size(&files::with_extensions(&node.data(), extensions)?)
}

/// Scrubs the running nodes, after which their logs have no messages.
pub(super) async fn purge_logs(cluster: &Processes) -> Result<()> {
    let scrub = async |address: &String| {
        let admin = grpc::cluster_admin(address).await?;
        let started = admin.clone().start_scrub(pb::StartScrubRequest {}).await?;
        let requested = started.into_inner().requested;
        let problems = wait::until_every("a scrub", COPY_TIMEOUT, SAMPLE_INTERVAL, || async {
            let status = admin.clone().get_scrub(pb::GetScrubRequest {}).await?;
            let status = status.into_inner();
            ensure!(status.finished >= requested, "{status:?}");
            Ok(status.problems)
        })
        .await?;
        ensure!(problems.is_empty(), "the scrub has failed: {problems:?}");
        Ok(())
    };
    let endpoints = status::endpoints(cluster);
    let scrubs = endpoints.iter().map(&scrub);
    futures_util::future::try_join_all(scrubs).await.map(drop)
}

/// Hands all shards to a node, so that reads use its files. Returns its gRPC endpoint.
pub(super) async fn lead_all(cluster: &Processes, at: usize, shards: u32) -> Result<[String; 1]> {
    let node = cluster.nodes.get(at).context("no such node")?;
    let endpoint = [node.node.grpc.clone()];
    for shard in 0..shards {
        let shard = shard.to_string();
        let command = ["cluster", "transfer", &shard, &node.name];
        wait::until("a transfer", TIMEOUT, || async {
            operator::fanfare(&command, &endpoint, TIMEOUT)
                .await?
                .done()
        })
        .await?;
    }
    Ok(endpoint)
}
