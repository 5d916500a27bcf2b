//! The memory and CPU time that idle patterns add to each node, also while other topics are busy and
//! across a failover.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fanfare_bench as bench;
use fanfare_tests::load::status;
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use futures_util::stream::{self, StreamExt as _};
use serde_json::json;
use tokio::task::JoinSet;

use super::testbed::{bench_plan, ensure_descriptors, run_bench};

const TIMEOUT: Duration = Duration::from_secs(120);
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// Subscribers that connect together share the confirmation of each shard's leader.
const CONNECT_AT_ONCE: usize = 100;
/// The default interval of heartbeats. They come in waves, so a phase lasts for whole intervals.
const HEARTBEAT_SECONDS: u64 = 15;
/// The highest `edge.max_patterns` of older releases.
const OLD_MAX_PATTERNS: u32 = 2_048;

/// Memory and CPU of idle patterns on three processes. All subscribers are on the first.
#[derive(Clone, Debug, clap::Args)]
pub struct IdlePatternsPlan {
    /// Different patterns, each with a WebSocket of its own.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub patterns: u32,
    #[arg(long, default_value_t = 16)]
    pub shards: u32,
    /// Seconds of each phase, rounded up to a multiple of 15, the interval of heartbeats.
    #[arg(long, default_value_t = 30)]
    pub seconds: u64,
    /// Messages a second to other topics, in the busy phase and across the failover.
    #[arg(long, default_value_t = 1_000)]
    pub rate: u32,
    /// Also measure this `fanfare` binary, with at most the 2,048 patterns that older releases allow.
    #[arg(long)]
    pub old_binary: Option<PathBuf>,
}

/// The figures of one cluster, each with an item for every running node.
struct Figures {
    /// The growth of the memory, in KiB for each subscriber.
    memory: Vec<f64>,
    /// The CPU time of each phase, in percent of a core.
    idle: Vec<f64>,
    busy: Vec<f64>,
    failover: Vec<f64>,
    /// The pages that the subscribers have read.
    pages: f64,
    /// The time until all subscribers had subscribed.
    subscribing: Duration,
}

/// Runs the measurement and returns its report.
pub async fn idle_patterns(plan: &IdlePatternsPlan) -> Result<String> {
    ensure_descriptors(plan.patterns as usize)?;
    let mut text = format!(
        "subscribers on n1, {} shards: what the patterns add (with a pattern each - with one topic for all)\n\
         goal: 10000 patterns add at most 8 KiB each, and 5 % of a core, on any node",
        plan.shards
    );
    let old = plan.old_binary.clone().map(|path| ("old", Some(path)));
    for (name, binary) in [("this", None)].into_iter().chain(old) {
        let mut plan = plan.clone();
        plan.seconds = plan.seconds.next_multiple_of(HEARTBEAT_SECONDS);
        if binary.is_some() {
            plan.patterns = plan.patterns.min(OLD_MAX_PATTERNS);
        }
        let with = Box::pin(measure(&plan, binary.as_ref(), true)).await?;
        let without = Box::pin(measure(&plan, binary.as_ref(), false)).await?;
        write!(
            text,
            "\n{name} binary: {} patterns subscribed in {:.1?} (one topic: {:.1?}), and {} pages were read",
            plan.patterns, with.subscribing, without.subscribing, with.pages
        )?;
        for (what, with, without) in [
            ("KiB each", with.memory, without.memory),
            ("% while idle", with.idle, without.idle),
            ("% while other topics are busy", with.busy, without.busy),
            ("% across a failover", with.failover, without.failover),
        ] {
            write!(text, "\n  {what}:")?;
            for (n, (with, without)) in (1..).zip(with.into_iter().zip(without)) {
                let added = with - without;
                write!(text, "  n{n} {added:+.1} ({with:.1} - {without:.1})")?;
            }
        }
    }
    Ok(text)
}

async fn measure(
    plan: &IdlePatternsPlan,
    binary: Option<&PathBuf>,
    has_patterns: bool,
) -> Result<Figures> {
    let dir = tempfile::tempdir()?;
    let limit = PathBuf::from(plan.patterns.to_string());
    let cluster = Processes::prepared(3, dir.path(), |node| {
        node.runs(binary.cloned());
        node.env("FANFARE_EDGE__MAX_PATTERNS", &limit);
    })?;
    let mut cluster = cluster.initialized(plan.shards).await?;
    status::until_stable(&cluster, TIMEOUT).await?;
    let edge = cluster.nodes[0].node.edge.clone();
    http::publish(&edge, "t.all", "x").await?;
    tokio::time::sleep(SETTLE_TIME).await;

    let before = cluster.resident()?;
    let (mut subscribers, began) = (JoinSet::new(), Instant::now());
    let mut subscribed = stream::iter(0..plan.patterns)
        .map(|n| subscribe(&edge, n, has_patterns))
        .buffer_unordered(CONNECT_AT_ONCE);
    while let Some(ws) = subscribed.next().await {
        let mut ws = ws?;
        // This responds to pings, and ends only if the subscriber gets something else.
        subscribers.spawn(async move { ws.frame().await });
    }
    let subscribing = began.elapsed();
    tokio::time::sleep(SETTLE_TIME).await;
    let phase = Duration::from_secs(plan.seconds);
    let idle = cpu_during(&cluster, async {
        tokio::time::sleep(phase).await;
        Ok(())
    });
    let idle = idle.await?;
    let each = |(after, before): (u64, u64)| {
        after.saturating_sub(before) as f64 / 1_024.0 / f64::from(plan.patterns)
    };
    let memory = cluster.resident()?.into_iter().zip(before).map(each);
    let memory = memory.collect();

    let load = bench::Plan {
        topics: 200,
        subscribers: 0,
        ..bench_plan(&cluster.nodes[..2], plan.rate.into(), plan.seconds)
    };
    let publish = async || run_bench(load.clone(), |_| {}).await.map(drop);
    let busy = cpu_during(&cluster, publish()).await?;
    cluster.nodes[2].kill()?;
    let failover = cpu_during(&cluster, publish()).await?;
    let ended = subscribers.try_join_next();
    ensure!(ended.is_none(), "a subscriber was not idle: {ended:?}");
    Ok(Figures {
        memory,
        idle,
        busy,
        failover,
        pages: cluster.nodes[0].metric("fanfare_pages_total").await?,
        subscribing,
    })
}

/// Connects the subscriber with the number `n`.
async fn subscribe(edge: &str, n: u32, has_pattern: bool) -> Result<Ws> {
    let frame = if has_pattern {
        json!({"type": "subscribe", "id": 1, "pattern": format!("t.{n}.>")})
    } else {
        json!({"type": "subscribe", "id": 1, "topic": "t.all"})
    };
    let mut ws = Ws::open(edge, "").await?;
    ws.request(&json!({"type": "hello"}), "welcome").await?;
    ws.request(&frame, "subscribed").await?;
    Ok(ws)
}

/// Returns the percentage of a core that each running node uses during `work`.
async fn cpu_during(
    cluster: &Processes,
    work: impl Future<Output = Result<()>>,
) -> Result<Vec<f64>> {
    let cpu = || {
        cluster
            .running()
            .map(Process::cpu)
            .collect::<Result<Vec<_>>>()
    };
    let (before, began) = (cpu()?, Instant::now());
    work.await?;
    let (after, took) = (cpu()?, began.elapsed());
    let percent = |(after, before): (Duration, Duration)| {
        100.0 * after.saturating_sub(before).div_duration_f64(took)
    };
    Ok(after.into_iter().zip(before).map(percent).collect())
}
