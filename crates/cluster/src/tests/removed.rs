//! Tests nodes that the cluster continues without, and a departure that is cancelled.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::net::Cut;
use super::world::{Node, TIMEOUT, World, apply, refused_at_startup, stop, until, with_timeout};
use super::{THREE, policy};
use crate::{Admission, ClusterHandle, StartError};
use fanfare_consensus::barrier::{Barrier, Barriers};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::view::{Command, NodeState, Outcome, Refusal};
use tokio::sync::{Semaphore, mpsc};

/// Asserts that the node exits with `why`, and is refused for the same reason after a restart.
async fn assert_exits_and_is_refused(
    world: &World,
    (node, handle): (Node, ClusterHandle),
    why: &Refusal,
) {
    let ended = with_timeout("the node's exit", handle.failed()).await;
    let name = node.name.clone();
    node.kill(Some(handle)).await;
    for error in [ended, refused_at_startup(world.boot(&name)).await] {
        let same = matches!(&error, StartError::Refused(refusal) if refusal == why);
        assert!(same, "{error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_removed_during_a_partition_stops_on_reconnect() {
    let (world, mut nodes) = World::three(50, 1).await;
    let cut_off = nodes.remove(1);
    let node = cut_off.1.identity().node;
    world.net.cut("n2", Cut::All);
    let remove = Command::RemoveNode { node };
    apply(&nodes[0].1, &remove).await;
    for (_, handle) in &nodes {
        until(handle, |view| view.nodes[&node].state == NodeState::Gone).await;
    }
    world.net.cut("n2", Cut::Nothing);
    assert_exits_and_is_refused(&world, cut_off, &Refusal::NodeGone { node }).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_stays_while_the_successor_of_a_lost_replica_does_not_vote() {
    let (_world, nodes) = World::three(58, 1).await;
    let (shard, handle) = (ShardId(0), &nodes[0].1);
    let replicas = handle.view().borrow().shards[0].replicas.clone();
    let lost = Command::ReplicasLost {
        node: replicas[1].node,
        replicas: vec![replicas[1].id],
    };
    for command in [Command::ShardBegun { shard }, lost] {
        apply(handle, &command).await;
    }
    let node = replicas[2].node;
    let result = handle.propose(&Command::RemoveNode { node }).await.unwrap();
    let needed = Refusal::NoMajority { shard: Some(shard) };
    assert_eq!(result, Outcome::Refused(needed));
}

#[tokio::test(start_paused = true)]
async fn nodes_removed_during_a_partition_do_not_form_a_second_cluster() {
    let (world, mut nodes) = World::three(51, 1).await;
    let (_first, handle) = nodes.remove(0);
    world.net.cut("n1", Cut::All);
    let lost: BTreeSet<NodeId> = nodes.iter().map(|(_, h)| h.identity().node).collect();
    handle.repair_meta(lost).await.unwrap();
    // The other two nodes still form a majority, and are unaware of the repair.
    apply(&nodes[0].1, &policy(5)).await;
    world.net.cut("n1", Cut::Nothing);
    let ended = nodes.into_iter().map(async |node| {
        let why = Refusal::DataLoss {
            node: node.1.identity().node,
        };
        assert_exits_and_is_refused(&world, node, &why).await;
    });
    futures_util::future::join_all(ended).await;
    apply(&handle, &policy(6)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_removed_after_its_removal_was_reported_as_cancelled() {
    let mut world = World::of(&["n1", "n2", "n3", "n4"], 52);
    let (stopped, mut stops) = mpsc::channel(4);
    let go = Arc::new(Semaphore::new(0));
    let going = Arc::clone(&go);
    world.barriers = Barriers::new(move |barrier, _| {
        let (stopped, going) = (stopped.clone(), Arc::clone(&going));
        async move {
            if barrier == Barrier::Emptied {
                stopped.send(()).await.unwrap();
                going.acquire().await.unwrap().forget();
            }
        }
    });
    let nodes = world.bootstrap_cluster(1).await;
    let (_, handle) = &nodes[0];
    let view = handle.view().borrow().clone();
    let row = view.shard(ShardId(0)).unwrap();
    let mut all = view.nodes.keys().copied();
    let node = all.find(|id| row.replica_on(*id).is_none()).unwrap();
    let departs = Command::Depart {
        node,
        successor: None,
    };
    for command in [departs.clone(), Command::Stay { node }, departs] {
        apply(handle, &command).await;
        if matches!(command, Command::Stay { .. }) {
            go.add_permits(1);
        } else {
            // The controller is about to remove the node.
            with_timeout("the barrier", stops.recv()).await.unwrap();
        }
    }
    assert_eq!(handle.view().borrow().nodes[&node].state, NodeState::Active);
}

/// The node is one of its own seeds, so it reaches itself before it has an identity.
#[tokio::test(start_paused = true)]
async fn a_node_that_rejoins_under_its_old_name_is_not_treated_as_a_copy() {
    let world = World::of(&THREE, 59).admitting(Admission::Open);
    let mut nodes = world.bootstrap_cluster(1).await;
    let node = stop(&mut nodes, "n3").await.node;
    let remove = Command::RemoveNode { node };
    apply(&nodes[0].1, &remove).await;
    // A seed that has not applied the removal would tell the new node that it has lost its data.
    for (_, handle) in &nodes {
        until(handle, |view| view.nodes[&node].state == NodeState::Gone).await;
    }
    world.remove("n3");
    let rejoined = world.boot("n3");
    let handle = rejoined.join().await;
    assert_ne!(handle.identity().node, node);
    // By this time, every pending request has been classified.
    let later = handle.shared().deps.clock().now() + TIMEOUT;
    assert_eq!(handle.shared().duplicate_names.count(later), 0);
}
