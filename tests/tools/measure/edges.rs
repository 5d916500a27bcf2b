//! What edge nodes cost the storage nodes: while they are idle, and for each message that they get.

use std::time::{Duration, Instant};

use anyhow::Result;
use fanfare_client::{Draft, Machine, PublishOptions, Publisher};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait;
use fanfare_tests::wire::ws::Ws;
use tokio::task::JoinSet;

const TOPICS: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(60);

/// CPU of three storage nodes for each idle edge node, and for each delivery to one.
#[derive(Clone, Debug, clap::Args)]
pub struct EdgesPlan {
    #[arg(long, default_value_t = 30)]
    pub edges: usize,
    /// Messages per second. They are spread over 50 topics, and every edge node gets all of them.
    #[arg(long, default_value_t = 200)]
    pub rate: u32,
    /// Seconds of each of the four phases.
    #[arg(long, default_value_t = 10)]
    pub seconds: u32,
}

/// Runs the measurement and returns its report.
pub async fn edges(plan: &EdgesPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let cluster = Processes::start(3, dir.path(), 16).await?;
    let time = Duration::from_secs(plan.seconds.into());
    let idle = async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        cpu_during(&cluster, async {
            tokio::time::sleep(time).await;
            Ok(())
        })
        .await
    };
    let alone = idle().await?;
    let began = Instant::now();
    let edges = cluster.start_edges(plan.edges).await?;
    let started = began.elapsed();
    let with_edges = idle().await?;
    let edge_memory = edges.iter().map(Process::resident).sum::<Result<u64>>()?;

    let without_subscribers = cpu_during(&cluster, publish(&cluster, plan)).await?;
    let _subscribers = subscribe(&edges).await?;
    let before = deliveries(&cluster).await?;
    let with_subscribers = cpu_during(&cluster, publish(&cluster, plan)).await?;
    let delivered = deliveries(&cluster).await? - before;

    let micros = |more: Duration, less| more.saturating_sub(less).as_secs_f64() * 1e6;
    let count = plan.edges as f64;
    let per_edge = micros(with_edges, alone) / time.as_secs_f64() / count / 3.0;
    Ok(format!(
        "{count} edge nodes were ready {started:.1?} after their start, and use {:.0} MiB each\n\
         idle: {per_edge:.0} µs of CPU a second on each storage node, for each edge node\n\
         delivery: {:.1} µs of CPU on the leader, for each of {delivered} messages to an edge node",
        super::testbed::mib(edge_memory) / count,
        micros(with_subscribers, without_subscribers) / delivered,
    ))
}

/// Returns the CPU time that all storage nodes together use during `work`.
async fn cpu_during(
    cluster: &Processes,
    work: impl Future<Output = Result<()>>,
) -> Result<Duration> {
    let before = cluster.cpu()?;
    work.await?;
    Ok(cluster.cpu()?.saturating_sub(before))
}

/// Returns the number of messages that leaders have sent to edges.
async fn deliveries(cluster: &Processes) -> Result<f64> {
    let mut sum = 0.0;
    for node in &cluster.nodes {
        sum += node.metric("fanfare_run_messages_total").await?;
    }
    Ok(sum)
}

/// Publishes through the first storage node, at an even pace.
async fn publish(cluster: &Processes, plan: &EdgesPlan) -> Result<()> {
    let endpoints = cluster.nodes[0].node.endpoints("http");
    let publisher = Publisher::start(Machine::real(), endpoints, PublishOptions::default());
    let mut pace = tokio::time::interval(Duration::from_secs(1) / plan.rate.max(1));
    let mut in_flight = Vec::new();
    for n in (0..TOPICS)
        .cycle()
        .take((plan.rate * plan.seconds) as usize)
    {
        pace.tick().await;
        let topic = format!("edges.{n}").parse()?;
        let draft = Draft::new(topic, "text/plain".parse()?, "x".repeat(128));
        in_flight.push(publisher.submit(draft).await?);
    }
    for mut pending in in_flight {
        pending.outcome().await?;
    }
    Ok(())
}

/// Subscribes to all topics on every edge node, until the result is dropped.
async fn subscribe(edges: &[Process]) -> Result<JoinSet<()>> {
    let topics: Vec<String> = (0..TOPICS).map(|n| format!("topic=edges.{n}")).collect();
    let mut readers = JoinSet::new();
    for edge in edges {
        let mut ws = Ws::open(&edge.node.edge, &topics.join("&")).await?;
        readers.spawn(async move { while ws.frame().await.is_ok() {} });
        wait::for_metric(&edge.ops, "fanfare_sessions", TIMEOUT, |open| open == 1.0).await?;
    }
    Ok(readers)
}
