//! The cost of a large but mostly idle three-process cluster: 64 idle shards, 100,000 topics, and a
//! failover with 10,000 attachments.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use fanfare_bench::{self as bench, Phase};
use fanfare_client::Transport;
use fanfare_tests::load::restart::restart;
use fanfare_tests::load::status::{self, ClusterStatus};
use fanfare_tests::process::{Process, Processes};

use super::testbed::{bench_plan, mib, ms, publish_to_each, run_bench};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Topics per session, which is the maximum allowed.
const PER_SESSION: usize = 100;
/// The time in which a failover run publishes once to every topic.
const ROUND_SECONDS: u64 = 10;

/// CPU and memory of three idle processes.
#[derive(Clone, Debug, clap::Args)]
pub struct IdleClusterPlan {
    #[arg(long, default_value_t = 64)]
    pub shards: u32,
    /// Seconds that are measured, after ten to settle.
    #[arg(long, default_value_t = 30)]
    pub seconds: u64,
}

/// Memory of topics with one message each on three processes, and their restart.
#[derive(Clone, Debug, clap::Args)]
pub struct TopicsPlan {
    #[arg(long, default_value_t = 100_000)]
    pub topics: usize,
    #[arg(long, default_value_t = 64)]
    pub shards: u32,
}

/// How long subscribers wait when the leader of many of their topics is killed.
#[derive(Clone, Debug, clap::Args)]
pub struct FailoverPlan {
    /// Topics, each subscribed once through one node; 100 a session.
    #[arg(long, default_value_t = 10_000)]
    pub attachments: usize,
    #[arg(long, default_value_t = 64)]
    pub shards: u32,
}

/// Runs the measurement and returns one line per node.
pub async fn idle_cluster(plan: &IdleClusterPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let cluster = Processes::start(3, dir.path(), plan.shards).await?;
    stable(&cluster).await?;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let shares = shares(&cluster, Duration::from_secs(plan.seconds)).await?;
    Ok(format!(
        "three idle processes, {} shards, over {} s:\n{shares}",
        plan.shards, plan.seconds
    ))
}

/// CPU in percent of a core, and resident memory, of each node over `time`.
async fn shares(cluster: &Processes, time: Duration) -> Result<String> {
    let before = cluster.nodes.iter().map(Process::cpu);
    let before = before.collect::<Result<Vec<_>>>()?;
    let began = Instant::now();
    tokio::time::sleep(time).await;
    let took = began.elapsed();
    let mut lines = Vec::new();
    for (node, before) in cluster.nodes.iter().zip(before) {
        let used = node.cpu()?.saturating_sub(before);
        lines.push(format!(
            "  {}: {:.1} % of a core, {:.1} MiB",
            node.name,
            100.0 * used.as_secs_f64() / took.as_secs_f64(),
            mib(node.resident()?),
        ));
    }
    Ok(lines.join("\n"))
}

/// Runs the measurement and returns its report.
pub async fn topics(plan: &TopicsPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Processes::start(3, dir.path(), plan.shards).await?;
    stable(&cluster).await?;
    let names: Vec<String> = (0..plan.topics).map(|n| format!("scale.{n}")).collect();
    let before = cluster.resident()?;
    let began = Instant::now();
    publish_to_each(&cluster.nodes[0], &names, "x").await?;
    let published = began.elapsed();
    let with = cluster.resident()?;
    let idle = shares(&cluster, Duration::from_secs(10)).await?;

    let (stopped, ready) = restart(cluster.nodes.last_mut().context("no node")?, TIMEOUT).await?;
    stable(&cluster).await?;
    let after = cluster.resident()?;
    let row = |all: &[u64]| {
        let texts: Vec<String> = all
            .iter()
            .map(|bytes| format!("{:.1}", mib(*bytes)))
            .collect();
        texts.join(" ")
    };
    let each = |all: &[u64]| {
        let grown: f64 = all
            .iter()
            .zip(&before)
            .map(|(now, then)| now.saturating_sub(*then) as f64)
            .sum();
        grown / (all.len() * plan.topics) as f64
    };
    Ok(format!(
        "{} topics with one message each on three processes, {} shards: published in {published:.1?}\n\
         MiB of each node: {} before, {} with them ({:.0} bytes per topic and replica), {} after the restart of the last\n\
         stop {stopped:.1?}, ready again {ready:.1?}; meanwhile idle:\n{idle}",
        plan.topics,
        plan.shards,
        row(&before),
        row(&with),
        each(&with),
        row(&after),
    ))
}

/// Runs the measurement and returns its report.
pub async fn failover(plan: &FailoverPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Processes::start(3, dir.path(), plan.shards).await?;
    stable(&cluster).await?;
    let sessions = plan.attachments.div_ceil(PER_SESSION);
    let load = bench::Plan {
        topics: plan.attachments,
        subscribers: sessions,
        topics_each: PER_SESSION,
        transports: vec![Transport::Grpc],
        // Every topic gets a message before the measurement, and another one during it.
        warmup: Duration::from_secs(ROUND_SECONDS),
        settle: TIMEOUT,
        keep_topics: true,
        ..bench_plan(
            &cluster.nodes[..1],
            plan.attachments as f64 / ROUND_SECONDS as f64,
            ROUND_SECONDS,
        )
    };
    let mut killed = None;
    let outcome = run_bench(load, |progress| {
        if progress.phase == Phase::Measuring {
            // This node leads a third of the shards, and no client is connected to it.
            killed.get_or_insert_with(|| cluster.nodes[1].kill());
        }
    });
    let outcome = outcome.await?;
    killed.context("no node was killed")??;
    Ok(format!(
        "{} attachments by {sessions} sessions of one node, {} shards: after kill -9 of another node, the slowest ack took {:.0} ms and the slowest delivery {:.0} ms",
        plan.attachments,
        plan.shards,
        ms(outcome.published.acked.latency.max),
        ms(outcome.delivered.all.latency.max),
    ))
}

/// Waits until every shard has a leader and all its replicas.
async fn stable(cluster: &Processes) -> Result<()> {
    let endpoints = status::endpoints(cluster);
    status::until(
        "a stable cluster",
        TIMEOUT,
        &endpoints,
        ClusterStatus::ensure_stable,
    )
    .await
}
