//! Hundreds of tenants with a pattern each on one node, while a leader is lost.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Partition, Setup};
use fanfare_tests::wait::within;
use fanfare_tests::wire::ws::Ws;
use serde_json::json;

use crate::support::{TIMEOUT, hello, metric, wait_for_metric};

const SESSIONS: usize = 75;
const PATTERNS_EACH: usize = 4;
/// The tenants that get messages. Each is the first of a session.
const ACTIVE: usize = 12;

fn setup() -> Setup {
    Setup {
        shards: 4,
        ..Setup::of(3)
    }
}

/// Subscribes on node 0, while node 1 leads a shard.
async fn subscribe_all(cluster: &Cluster) -> Result<Vec<Ws>> {
    cluster.transfer(0, 1).await?;
    let mut sessions = Vec::new();
    for session in 0..SESSIONS {
        let mut ws = hello(&cluster.node(0).edge, None).await?;
        for id in 0..PATTERNS_EACH {
            let pattern = format!("t.{}.>", id * SESSIONS + session);
            let frame = json!({"type": "subscribe", "id": id + 1, "pattern": pattern});
            ws.request(&frame, "subscribed").await?;
        }
        sessions.push(ws);
    }
    let count = (SESSIONS * PATTERNS_EACH) as f64;
    wait_for_metric(cluster.ops(0), "fanfare_patterns", count).await?;
    Ok(sessions)
}

/// Publishes to the active tenants and to other topics, and checks that each gets only its own.
async fn exchange(cluster: &Cluster, sessions: &mut [Ws], round: u64) -> Result<()> {
    for tenant in 0..ACTIVE {
        for topic in [format!("other.{tenant}"), format!("t.{tenant}.{round}")] {
            cluster.publish(0, &topic, round..=round).await?;
        }
    }
    for (tenant, ws) in sessions.iter_mut().take(ACTIVE).enumerate() {
        let frame = within("a message", TIMEOUT, ws.frame()).await??;
        let (item, topic) = (&frame["items"][0], format!("t.{tenant}.{round}"));
        ensure!(
            item["type"] == "message" && item["topic"] == topic.as_str(),
            "{frame}"
        );
    }
    Ok(())
}

/// Checks that the subscribers of idle patterns have not searched.
async fn ensure_few_pages(cluster: &Cluster) -> Result<()> {
    let pages = metric(cluster.ops(0), "fanfare_pages_total").await?;
    ensure!(pages <= ACTIVE as f64, "{pages} pages were read");
    Ok(())
}

#[test]
fn idle_patterns_need_no_search_when_a_leader_hands_over_or_dies() -> Result<()> {
    Cluster::run_with(setup(), async |cluster| {
        let mut sessions = subscribe_all(cluster).await?;
        exchange(cluster, &mut sessions, 1).await?;
        cluster.transfer(0, 2).await?;
        exchange(cluster, &mut sessions, 2).await?;
        cluster.kill(2).await?;
        exchange(cluster, &mut sessions, 3).await?;
        ensure_few_pages(cluster).await
    })
}

#[test]
fn idle_patterns_need_no_search_when_a_leader_falls_silent() -> Result<()> {
    let partition = Partition::default();
    let setup = Setup {
        partition: Some(partition.clone()),
        ..setup()
    };
    Cluster::run_with(setup, async |cluster| {
        let mut sessions = subscribe_all(cluster).await?;
        partition.isolate(1);
        exchange(cluster, &mut sessions, 1).await?;
        partition.heal();
        exchange(cluster, &mut sessions, 2).await?;
        ensure_few_pages(cluster).await
    })
}
