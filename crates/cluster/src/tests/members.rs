//! Tests nodes that join by themselves and nodes that leave permanently.

use super::net::Loss;
use super::world::{
    Nodes, World, apply, refused_at_startup, several_rounds, until, wait_until, with_timeout,
};
use super::{THREE, leader_report};
use crate::{Admission, StartError};
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::testing::add_node;
use fanfare_core::view::{Command, NodeState, Outcome, Refusal, View};
use fanfare_rpc::members::ReplicaStatus;

#[tokio::test(start_paused = true)]
async fn an_empty_node_that_finds_a_cluster_joins_it() {
    let world = World::of(&THREE, 40).admitting(Admission::Open);
    let nodes = world.bootstrap_cluster(2).await;
    let handle = world.boot("n4").join().await;
    assert_eq!(handle.identity().node, NodeId(4));
    let view = until(&nodes[0].1, |view| {
        view.node_named("n4").is_some_and(|n| n.generation.0 == 1)
    })
    .await;
    let replica = view.meta_on(NodeId(4)).unwrap();
    for (_, founder) in &nodes {
        wait_until(|| founder.status().learners == [replica]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_admitted_node_starts_even_if_its_join_request_gets_no_response() {
    let world = World::of(&THREE, 44).admitting(Admission::Open);
    let _nodes = world.bootstrap_cluster(1).await;
    for seed in THREE {
        world.net.lose(Loss::Joins, seed);
    }
    let handle = world.boot("n4").join().await;
    assert_eq!(handle.identity().node, NodeId(4));
}

#[tokio::test(start_paused = true)]
async fn a_closed_cluster_does_not_admit_nodes_automatically() {
    let (world, nodes) = World::three(41, 2).await;
    let new = world.boot("n4");
    let waiting = async {
        several_rounds().await;
        assert_eq!(nodes[0].1.view().borrow().nodes.len(), 3);
        new.stop();
    };
    let (started, ()) = tokio::join!(new.start(), waiting);
    assert!(matches!(started, Err(StartError::Stopped)));
}

#[tokio::test(start_paused = true)]
async fn a_refused_node_reports_the_reason() {
    let world = World::of(&THREE, 42).admitting(Admission::Open);
    let nodes = world.bootstrap_cluster(2).await;
    let first = &nodes[0].1;
    // An admission for this name is already in progress, with a disk id that the cluster would not
    // choose.
    let added = first.propose(&add_node("n4")).await;
    let Ok(Outcome::Added { node, version, .. }) = added else {
        panic!("{added:?}")
    };
    apply(first, &Command::RecordDataLoss { node }).await;
    for (_, handle) in &nodes {
        until(handle, |view| view.version > version).await;
    }
    let why = refused_at_startup(world.boot("n4")).await;
    let StartError::Refused(why) = why else {
        panic!("{why:?}")
    };
    assert_eq!(why, Refusal::NameTaken { node });
}

/// Returns leader reports in which the replicas match the view. Shards that still have leaving
/// replicas are omitted.
fn reports(view: &View) -> Vec<ReplicaStatus> {
    let rows = view.shards.iter().filter(|row| row.leaving.is_empty());
    rows.map(|row| {
        let stays = |node| !view.departing.contains_key(&node);
        let leader = row.replicas.iter().find(|r| stays(r.node)).unwrap();
        let others = row.replicas.iter().filter(|r| *r != leader);
        leader_report(row.id, leader.id, 5, others.map(|r| (r.id, 0)))
    })
    .collect()
}

/// Moves replicas as the shard leaders would, until the node is removed.
async fn move_until_gone(nodes: &Nodes, node: NodeId) {
    let (mover, handle) = nodes.last().unwrap();
    loop {
        let view = handle.view().borrow().clone();
        if view.nodes[&node].state == NodeState::Gone {
            return;
        }
        let mut next = view.version + 1;
        for row in view.shards.iter().filter(|row| !row.leaving.is_empty()) {
            let replicas: Vec<ReplicaId> = row.leaving.iter().map(|r| r.id).collect();
            let shard = row.id;
            next = apply(handle, &Command::Left { shard, replicas }).await;
        }
        mover.replicas.send_replace(reports(&view));
        until(handle, |now| now.version >= next).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_departing_node_gives_up_all_replicas_and_is_removed() {
    let world = World::of(&["n1", "n2", "n3", "n4"], 43);
    let nodes = world.bootstrap_cluster(4).await;
    let first = &nodes[0].1;
    let node = first.identity().node;
    for shard in (0..4).map(ShardId) {
        apply(first, &Command::ShardBegun { shard }).await;
    }
    let before = first.view().borrow().clone();
    let successor = None;
    apply(first, &Command::Depart { node, successor }).await;
    with_timeout("the removal", move_until_gone(&nodes, node)).await;

    let handle = &nodes[3].1;
    let view = handle.view().borrow().clone();
    assert!(!view.holds_replicas(node), "{:?}", view.shards);
    assert!(view.departing.is_empty());
    let stayed: Vec<ReplicaId> = (2..=4)
        .map(|id| view.meta_on(NodeId(id)).unwrap())
        .collect();
    wait_until(|| handle.status().voters == stayed).await;
    for (row, old) in view.shards.iter().zip(&before.shards) {
        for replica in &row.replicas {
            let kept = old.replica_on(replica.node) == Some(replica.id);
            assert!(
                kept || replica.id.0 >= before.next_replica,
                "{replica:?} reuses an id"
            );
        }
    }
}
