//! The cost of subscribers that stop reading, for the node and for the other subscribers.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hdrhistogram::Histogram;
use tokio::net::{TcpSocket, TcpStream};

use super::healthy::Healthy;
use super::proc;
use crate::process::{Process, Processes};
use crate::wait;
use crate::wire::http;
use crate::wire::ws;

const TOPICS: usize = 100;
/// The data sent to each topic, which is far more than a stalled socket can buffer.
const PIECES: usize = 16;
const PIECE: usize = 32 << 10;
/// The receive buffer size of a stalled subscriber.
const UNREAD: u32 = 4 << 10;
const SOON: Duration = Duration::from_secs(60);
const SETTLED: Duration = Duration::from_secs(20);

/// Memory of WebSocket subscribers that idle and then stall, and the latency of other subscribers.
#[derive(Clone, Debug, clap::Args)]
pub struct StalledPlan {
    /// Subscribers that stop reading, each of one of 100 topics.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Subscribers of another topic that read all the time.
    #[arg(long, default_value_t = 200)]
    pub healthy: usize,
    /// Messages per second for the healthy subscribers.
    #[arg(long, default_value_t = 50)]
    pub rate: u32,
    /// Seconds of each measurement of their latency. Sessions that stall end after 60.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=30))]
    pub seconds: u64,
}

/// Opens a subscriber with a small receive buffer.
pub(super) async fn narrow(edge: &str, topic: usize) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(UNREAD)?;
    let stream = socket.connect(edge.parse()?).await?;
    Ok(
        ws::raw_over(stream, edge, &format!("topic=stalled.{topic}"))
            .await?
            .0,
    )
}

async fn number(node: &Process, name: &str) -> Result<f64> {
    let text = http::get(&node.ops, "/metrics").await?.text();
    let number = http::metrics(&text).get(name).copied();
    number.with_context(|| format!("no {name}"))
}

/// Runs the measurement and returns its report.
pub async fn stalled(plan: &StalledPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let cluster = Processes::single(dir.path()).await?;
    let node = &cluster.nodes[0];
    let pid = node.pid().context("not running")?;
    let edge = &node.node.edge;
    for topic in 0..TOPICS {
        http::publish(edge, &format!("stalled.{topic}"), "x").await?;
    }
    let mut healthy = Healthy::open(edge, plan.healthy).await?;
    // Warm up, because the first drafts of a new cluster are slower.
    healthy.measure(plan.rate, 2).await?;
    let alone = healthy.measure(plan.rate, plan.seconds).await?;

    let before = proc::resident(pid)?;
    let mut open = Vec::with_capacity(plan.subscribers);
    for n in 0..plan.subscribers {
        open.push(narrow(edge, n % TOPICS).await?);
    }
    // The memory used for connecting is released after a short delay.
    tokio::time::sleep(SETTLED).await;
    let idle = proc::resident(pid)?;
    let piece = "x".repeat(PIECE);
    for _ in 0..PIECES {
        for topic in 0..TOPICS {
            http::publish(edge, &format!("stalled.{topic}"), &piece).await?;
        }
    }
    let behind = wait::until("all to stall", SOON, || async {
        let behind = number(node, "fanfare_sessions_behind").await?;
        ensure!(behind as usize >= plan.subscribers, "{behind} are behind");
        Ok(behind)
    })
    .await?;
    let beside = healthy.measure(plan.rate, plan.seconds).await?;
    let stalled = proc::resident(pid)?;
    ensure!(
        number(node, "fanfare_sessions").await? >= behind,
        "sessions have ended before the end: use fewer seconds"
    );
    drop(open);
    let mib = |bytes: u64| bytes.saturating_sub(before) as f64 / 1_048_576.0;
    let p99 = |took: &Histogram<u64>| took.value_at_quantile(0.99);
    Ok(format!(
        "{} subscribers: {:.0} MiB idle, {:.0} MiB stalled ({:.0} MiB before)\n\
         {} others beside them: p99 {} µs, alone {} µs (p50 {} and {} µs)\nratio: p99 {:.2}",
        plan.subscribers,
        mib(idle),
        mib(stalled),
        before as f64 / 1_048_576.0,
        plan.healthy,
        p99(&beside),
        p99(&alone),
        beside.value_at_quantile(0.5),
        alone.value_at_quantile(0.5),
        p99(&beside) as f64 / p99(&alone).max(1) as f64,
    ))
}
