//! Tests for diverged replicas: which state wins, which replica is rebuilt, and when the shard
//! halts.

use std::time::Duration;

use fanfare_broker::{BrokerOptions, ShardStatus};
use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::position::Position;
use fanfare_core::shard::{Command, Entry, Shard};

use crate::clients::{Publisher, draft, page, placed, refused};
use crate::world::{World, eventually};

/// Simulates a bug or faulty memory by applying an entry that is not in the log.
fn diverge(state: &mut Shard) {
    let entry = Entry {
        running_ms: 0,
        command: Command::ReserveEpochs(1),
    };
    state.apply(state.applied(), &entry);
}

fn corrupt_message(state: &mut Shard) {
    state.damage().expect("a retained message");
}

fn status(world: &World, node: NodeId) -> Option<ShardStatus> {
    world.nodes[&node].broker.status().pop()
}

/// Starts a cluster whose shard has one message. The leader is first in the returned list.
async fn cluster(nodes: u64) -> (World, Vec<NodeId>) {
    let world = World::new(nodes).await;
    let leader = world.leader().await;
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    placed(alice.publish(draft("news", "a")).await);
    let mut all: Vec<NodeId> = world.nodes.keys().copied().collect();
    all.sort_by_key(|node| *node != leader);
    (world, all)
}

/// Makes one replica diverge at the next message, and checks that it is rebuilt and that all
/// replicas have both messages.
async fn assert_rebuilt(world: &World, leader: NodeId, odd: NodeId) {
    let old = status(world, odd).unwrap().replica;
    world.corrupt(old, diverge);
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    placed(alice.publish(draft("news", "b")).await);
    eventually("a successor", || {
        world.deliver_reports();
        status(world, odd).is_some_and(|now| now.replica != old)
    })
    .await;
    eventually("the same state everywhere", || {
        world.deliver_reports();
        let all: Vec<_> = world.nodes.keys().map(|node| world.chain(*node)).collect();
        all[0].is_some() && all.iter().all(|other| *other == all[0])
    })
    .await;
    eventually("no difference", || {
        world.deliver_reports();
        let mut all = world.nodes.keys().filter_map(|node| status(world, *node));
        all.all(|now| now.checksums.unlike.is_empty() && !now.halted)
    })
    .await;
    let reported = world
        .nodes
        .keys()
        .map(|node| world.metrics(*node).diverged.get());
    // A diverged leader counts it before handing over, and its successor counts it again.
    let leaders = 1 + u64::from(leader == odd);
    assert_eq!(reported.sum::<u64>(), leaders);
}

#[tokio::test]
async fn a_diverged_follower_is_rebuilt() {
    let (world, all) = cluster(3).await;
    assert_rebuilt(&world, all[0], all[1]).await;
    assert_eq!(world.leader().await, all[0]);
}

#[tokio::test]
async fn a_diverged_leader_hands_over_and_is_rebuilt() {
    let (world, all) = cluster(3).await;
    assert_rebuilt(&world, all[0], all[0]).await;
    assert_ne!(world.leader().await, all[0]);
}

#[tokio::test]
async fn a_shard_without_agreement_halts_until_a_node_is_removed() {
    let (world, all) = cluster(2).await;
    let (leader, other) = (all[0], all[1]);
    world.corrupt(status(&world, leader).unwrap().replica, diverge);
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    let last = placed(alice.publish(draft("news", "b")).await);
    eventually("a shard that halts", || {
        world.deliver_reports();
        status(&world, leader).unwrap().halted
    })
    .await;
    let why = refused(alice.publish(draft("news", "c")).await);
    assert_eq!(why.code, Code::NoQuorum);
    assert!(why.detail.contains("differ"), "{}", why.detail);
    let before = Position::new(last.position.unwrap().epoch.0, 0);
    for node in &all {
        eventually("diverged replicas must not serve reads", || {
            world.deliver_reports();
            let all = world.reports.borrow().unlike.len();
            all == 2
        })
        .await;
        let peer = &world.nodes[node].peer;
        let mut read = page(peer, "news", before, false).await;
        while read.is_ok() {
            tokio::task::yield_now().await;
            read = page(peer, "news", before, false).await;
        }
    }
    assert!(
        world.view.borrow().given_up.is_empty(),
        "no majority agrees"
    );

    world.change(|view| {
        view.departing.insert(leader, None);
    });
    eventually("the one that stays leads", || {
        world.deliver_reports();
        status(&world, other).is_some_and(|now| now.leads && !now.halted)
    })
    .await;
    let mut bob = Publisher::of(&world.nodes[&other].peer);
    placed(bob.publish(draft("news", "c")).await);
}

#[tokio::test]
async fn replicas_of_different_releases_may_differ_and_lose_nothing() {
    let (mut world, all) = cluster(3).await;
    // Simulate an older version, which reports no rules.
    world.rules = 0;
    let odd: Vec<ReplicaId> = all[1..]
        .iter()
        .map(|node| status(&world, *node).unwrap().replica)
        .collect();
    world.corrupt(odd[0], diverge);
    let mut alice = Publisher::of(&world.nodes[&all[0]].peer);
    placed(alice.publish(draft("news", "b")).await);
    eventually("the divergence is reported", || {
        world.deliver_reports();
        status(&world, all[0]).unwrap().checksums.unlike == odd[..1]
    })
    .await;
    assert_eq!(world.metrics(all[0]).diverged.get(), 1);
    placed(alice.publish(draft("news", "c")).await);
    assert!(world.view.borrow().given_up.is_empty());
}

#[tokio::test]
async fn a_message_corrupted_in_memory_is_restored_from_disk() {
    let (world, all) = cluster(3).await;
    let (leader, bad) = (all[0], all[1]);
    world.corrupt(status(&world, bad).unwrap().replica, corrupt_message);
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    let last = placed(alice.publish(draft("news", "b")).await)
        .position
        .unwrap();
    eventually("the damage is found", || {
        world.metrics(bad).damaged.get() == 1
    })
    .await;
    eventually("it is back", || world.chain(bad) == world.chain(leader)).await;
    let before = Position::new(last.epoch.0, 0);
    let read = page(&world.nodes[&bad].peer, "news", before, false)
        .await
        .unwrap();
    let texts: Vec<_> = read
        .messages
        .iter()
        .map(|m| m.content.payload.clone())
        .collect();
    assert_eq!(texts, ["a", "b"]);
}

#[tokio::test]
async fn a_state_that_fails_its_snapshot_check_is_restored_from_disk() {
    let options = BrokerOptions {
        // This leaves the snapshot writer as the only integrity check.
        verify_interval: Duration::from_secs(3_600),
        ..BrokerOptions::default()
    };
    let world = World::tuned(1, options, |world| world.snapshot_after = 4 << 10).await;
    let leader = world.leader().await;
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    let first = placed(alice.publish(draft("news", "a")).await);
    world.corrupt(status(&world, leader).unwrap().replica, corrupt_message);
    placed(alice.publish(draft("news", "b".repeat(8 << 10))).await);
    eventually("the damage is found", || {
        world.metrics(leader).damaged.get() == 1
    })
    .await;
    world.leader().await;
    let before = Position::new(first.position.unwrap().epoch.0, 0);
    let read = page(&world.nodes[&leader].peer, "news", before, false).await;
    assert_eq!(read.unwrap().messages[0].content.payload, "a");
    eventually("a snapshot", || {
        status(&world, leader).is_some_and(|now| now.group.snapshot > 0)
    })
    .await;
    assert_eq!(world.metrics(leader).damaged.get(), 1);
}
