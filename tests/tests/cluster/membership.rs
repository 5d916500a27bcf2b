//! Membership changes under load: a node joins and gets its share, and the first node is drained
//! and removed. Nothing is lost, duplicated or skipped, and no epoch changes.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_server::dev::Times;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::load::Traffic;
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb;

use super::disks::refused_start;
use super::moving::stored;
use crate::support::{TIMEOUT, contains, load_plan, verify_load};

/// Three nodes and one that joins later.
pub fn setup(shards: u32) -> Setup {
    Setup {
        spare: 1,
        shards,
        times: Some(Times {
            stable_period: Duration::from_secs(1),
            round: Duration::from_millis(200),
            ..Times::default()
        }),
        ..Setup::of(3)
    }
}

/// The id of the node of this name.
pub fn id(view: &pb::ClusterView, name: &str) -> Result<u64> {
    let node = view.nodes.iter().find(|node| node.name == name);
    Ok(node.with_context(|| format!("no {name}"))?.id)
}

pub fn holds(shard: &pb::Shard, node: u64) -> bool {
    let mut replicas = shard.replicas.iter().chain(&shard.leaving);
    replicas.any(|replica| replica.node == node)
}

/// Builds the request to remove a node.
pub fn removal(node: &str) -> pb::RemoveNodeRequest {
    pb::RemoveNodeRequest {
        node: node.to_owned(),
        ..Default::default()
    }
}

/// Retries a removal until it is accepted. It is rejected during an election, which might need the
/// node.
pub async fn remove(cluster: &Cluster, at: usize, change: pb::RemoveNodeRequest) -> Result<()> {
    wait::until("the removal to be accepted", TIMEOUT, || async {
        cluster.admin(at).await?.remove_node(change.clone()).await?;
        anyhow::Ok(())
    })
    .await
}

/// Removes a node through another one, and waits until it is gone and holds no replica.
async fn remove_and_wait(cluster: &Cluster, at: usize, name: &str) -> Result<()> {
    remove(cluster, at, removal(name)).await?;
    let view = until(cluster, at, "the removal", |view| {
        let row = view.nodes.iter().find(|node| node.name == name);
        let gone = row.is_some_and(|node| node.state() == pb::NodeState::Gone);
        ensure!(gone, "{row:?}");
        Ok(())
    })
    .await?;
    let node = id(&view, name)?;
    ensure!(!view.shards.iter().any(|s| holds(s, node)), "{view:?}");
    settled(cluster, at, "n4").await.map(drop)
}

/// Waits until a node's view satisfies a condition.
pub async fn until(
    cluster: &Cluster,
    at: usize,
    what: &str,
    like: impl Fn(&pb::ClusterView) -> Result<()>,
) -> Result<pb::ClusterView> {
    wait::until(what, TIMEOUT, || async {
        let view = cluster.view_of(at).await?;
        like(&view)?;
        Ok::<_, anyhow::Error>(view)
    })
    .await
}

/// Waits until every shard has three replicas, none is moving, and the new node has its share.
pub async fn settled(cluster: &Cluster, at: usize, name: &str) -> Result<pb::ClusterView> {
    until(cluster, at, "all moves", |view| {
        let new = id(view, name)?;
        let held = view.shards.iter().filter(|shard| holds(shard, new)).count();
        let share = view.shards.len() * 3 / 4;
        ensure!(held >= share, "{name} has {held} of {share}");
        for (at, shard) in view.shards.iter().enumerate() {
            ensure!(shard.leaving.is_empty(), "{at}: {shard:?}");
            ensure!(shard.replicas.len() == 3, "{at}: {shard:?}");
            ensure!(shard.leader.is_some(), "{at} has no leader");
        }
        Ok(())
    })
    .await
}

#[test]
fn adding_and_removing_nodes_does_not_disturb_clients() -> Result<()> {
    Cluster::run_with(setup(4), async |cluster| {
        let traffic = Traffic::start(&load_plan(100, 12, 12, 2), &cluster.nodes()[..3]).await?;
        traffic.acks(100, TIMEOUT).await?;
        ensure!(
            stored(&cluster.data(0))?.len() == 4,
            "a founder has a replica of each shard"
        );

        traffic.fault("join", "n4");
        cluster.start_node(3).await?;
        traffic.endpoints().open(cluster.node(3).clone());
        let view = settled(cluster, 0, "n4").await?;
        let first = id(&view, "n1")?;
        traffic.acks(50, TIMEOUT).await?;

        traffic.fault("drain", "n1");
        traffic.endpoints().close(cluster.node(0));
        let drain = pb::DrainNodeRequest {
            node: "n1".to_owned(),
        };
        // It is rejected during an election.
        wait::until("the drain to be accepted", TIMEOUT, || async {
            cluster.admin(1).await?.drain_node(drain.clone()).await?;
            anyhow::Ok(())
        })
        .await?;
        until(cluster, 1, "the drain", |view| {
            let led = view.shards.iter().filter(|s| s.leader == Some(first));
            let led = led.count();
            ensure!(led == 0, "n1 leads {led}");
            Ok(())
        })
        .await?;
        traffic.acks(50, TIMEOUT).await?;

        traffic.fault("remove", "n1");
        remove_and_wait(cluster, 1, "n1").await?;
        wait::until("the files to be gone", TIMEOUT, || async {
            let left = stored(&cluster.data(0))?;
            ensure!(left.is_empty(), "{left:?}");
            Ok(())
        })
        .await?;
        let again = cluster.admin(1).await?.remove_node(removal("n1")).await;
        let why = again.err().context("a node was removed twice")?;
        ensure!(why.message().contains("already removed"), "{why:?}");

        traffic.acks(100, TIMEOUT).await?;
        verify_load(traffic).await.map(drop)
    })
}

#[test]
fn a_dead_node_is_removed_and_its_replicas_are_rebuilt() -> Result<()> {
    Cluster::run_with(setup(4), async |cluster| {
        cluster.start_node(3).await?;
        settled(cluster, 0, "n4").await?;
        cluster.publish(0, "kept", 1..=20).await?;
        let position = cluster.position("kept", 20).await?;
        cluster.kill(1).await?;
        remove_and_wait(cluster, 0, "n2").await?;
        cluster.head(3, "kept", 20).await?;
        ensure!(cluster.position("kept", 20).await? == position, "the epoch");
        contains(&refused_start(cluster, 1).await?, &["removed"])
    })
}

#[test]
fn unsafe_changes_are_refused_with_a_reason() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let refused = async |change: pb::RemoveNodeRequest| -> Result<String> {
            let response = cluster.admin(0).await?.remove_node(change).await;
            let status = response.err().context("the change was accepted")?;
            Ok(status.message().to_owned())
        };
        let unknown = refused(removal("n9")).await?;
        ensure!(unknown.contains("the nodes are n1, n2, n3"), "{unknown}");
        let few = refused(removal("n3")).await?;
        ensure!(few.contains("add a node first"), "{few}");

        cluster.kill(2).await?;
        until(cluster, 0, "the loss to be noticed", |view| {
            let alive = view.nodes.iter().filter(|node| node.alive).count();
            ensure!(alive == 2, "{alive} are alive");
            Ok(())
        })
        .await?;
        let now = refused(pb::RemoveNodeRequest {
            fewer_replicas: true,
            ..removal("n2")
        })
        .await?;
        ensure!(now.contains("no majority without n2"), "{now}");
        ensure!(now.contains("start n3 first"), "{now}");
        let drain = pb::DrainNodeRequest {
            node: "n2".to_owned(),
        };
        let drained = cluster.admin(0).await?.drain_node(drain).await;
        ensure!(
            drained.is_err(),
            "a drain that would make a shard unavailable"
        );

        // The dead node can be removed, because the others are a majority.
        let dead = pb::RemoveNodeRequest {
            fewer_replicas: true,
            ..removal("n3")
        };
        remove(cluster, 0, dead).await?;
        until(cluster, 0, "two replicas a shard", |view| {
            for shard in &view.shards {
                ensure!(shard.replicas.len() == 2, "{shard:?}");
                ensure!(shard.leaving.is_empty(), "{shard:?}");
            }
            Ok(())
        })
        .await?;
        cluster.publish(0, "after", 1..=5).await
    })
}
