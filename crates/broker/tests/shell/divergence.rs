//! Tests for diverged replicas: which state wins, which replica is rebuilt, and when the shard
//! halts.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::NodeId;
use fanfare_core::position::Position;
use fanfare_core::shard::{Command, Entry, Shard};

use crate::clients::{draft, first_page, page, refused};
use crate::world::{World, eventually, eventually_async};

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

/// Starts a cluster whose shard has one message. The leader is first in the returned list.
async fn cluster(nodes: u64) -> (World, Vec<NodeId>) {
    let world = World::new(nodes).await;
    let (leader, _) = world.first_message().await;
    let mut all: Vec<NodeId> = world.nodes.keys().copied().collect();
    all.sort_by_key(|node| *node != leader);
    // A follower is corrupted at its next entry, which must not be one before the message.
    eventually("every replica has the message", || {
        all.iter()
            .all(|node| world.status(*node).is_some_and(|now| now.topics > 0))
    })
    .await;
    (world, all)
}

/// Corrupts a node's replica when the leader publishes the message `b`, and returns its position.
async fn corrupt(world: &World, leader: NodeId, node: NodeId, how: fn(&mut Shard)) -> Position {
    world.corrupt(world.status(node).unwrap().replica, how);
    world.publisher(leader).commit("news", "b").await
}

/// Waits for a condition while the nodes exchange their reports.
async fn reported(world: &World, what: &str, holds: impl Fn() -> bool) {
    let holds = || {
        world.deliver_reports();
        holds()
    };
    eventually(what, holds).await;
}

/// Makes one replica diverge at the next message, and checks that it is rebuilt and that all
/// replicas have both messages.
async fn assert_rebuilt(world: &World, leader: NodeId, odd: NodeId) {
    let old = world.status(odd).unwrap().replica;
    corrupt(world, leader, odd, diverge).await;
    reported(world, "a successor", || {
        world.status(odd).is_some_and(|now| now.replica != old)
    })
    .await;
    reported(world, "the same state everywhere", || {
        let all: Vec<_> = world.nodes.keys().map(|node| world.chain(*node)).collect();
        all[0].is_some() && all.iter().all(|other| *other == all[0])
    })
    .await;
    reported(world, "no difference", || {
        let mut all = world.nodes.keys().filter_map(|node| world.status(*node));
        all.all(|now| now.checksums.diverged.is_empty() && !now.halted)
    })
    .await;
    let nodes = world.nodes.keys();
    let counts = nodes.map(|node| world.metrics(*node).diverged.get());
    // A diverged leader counts it before handing over, and its successor counts it again.
    let leaders = 1 + u64::from(leader == odd);
    assert_eq!(counts.sum::<u64>(), leaders);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_follower_is_rebuilt() {
    let (world, all) = cluster(3).await;
    assert_rebuilt(&world, all[0], all[1]).await;
    assert_eq!(world.leader().await, all[0]);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_leader_hands_over_and_is_rebuilt() {
    let (world, all) = cluster(3).await;
    assert_rebuilt(&world, all[0], all[0]).await;
    assert_ne!(world.leader().await, all[0]);
}

#[tokio::test(start_paused = true)]
async fn a_shard_without_agreement_halts_until_a_node_is_removed() {
    let (world, all) = cluster(2).await;
    let (leader, other) = (all[0], all[1]);
    let last = corrupt(&world, leader, leader, diverge).await;
    reported(&world, "a shard that halts", || {
        world.status(leader).unwrap().halted
    })
    .await;
    let why = refused(world.publisher(leader).publish(draft("news", "c")).await);
    assert_eq!(why.code, Code::NoQuorum);
    assert!(why.detail.contains("differ"), "{}", why.detail);
    let before = Position::new(last.epoch.0, 0);
    for node in &all {
        reported(&world, "diverged replicas must not serve reads", || {
            world.reports.borrow().diverged.len() == 2
        })
        .await;
        let peer = &world.nodes[node].peer;
        eventually_async("a read fails", async || {
            page(peer, "news", before, false).await.is_err()
        })
        .await;
    }
    assert!(
        world.view.borrow().given_up.is_empty(),
        "no majority agrees"
    );

    world.change(|view| {
        view.departing.insert(leader, None);
    });
    reported(&world, "the one that stays leads", || {
        world
            .status(other)
            .is_some_and(|now| now.leads && !now.halted)
    })
    .await;
    world.publisher(other).commit("news", "c").await;
}

#[tokio::test(start_paused = true)]
async fn replicas_of_different_releases_may_differ_and_lose_nothing() {
    let (mut world, all) = cluster(3).await;
    // Simulate an older version, which reports no rules.
    world.rules = 0;
    let odd = world.status(all[1]).unwrap().replica;
    corrupt(&world, all[0], all[1], diverge).await;
    reported(&world, "the divergence is reported", || {
        world.status(all[0]).unwrap().checksums.diverged == [odd]
    })
    .await;
    assert_eq!(world.metrics(all[0]).diverged.get(), 1);
    world.publisher(all[0]).commit("news", "c").await;
    assert!(world.view.borrow().given_up.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_message_corrupted_in_memory_is_restored_from_disk() {
    let (world, all) = cluster(3).await;
    let (leader, bad) = (all[0], all[1]);
    let last = corrupt(&world, leader, bad, corrupt_message).await;
    eventually("the damage is found", || {
        world.metrics(bad).damaged.get() == 1
    })
    .await;
    eventually("it is back", || world.chain(bad) == world.chain(leader)).await;
    let read = first_page(world.peer(bad), "news", last).await;
    let payloads = read.messages.iter().map(|message| &message.content.payload);
    assert_eq!(Vec::from_iter(payloads), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_state_that_fails_its_snapshot_check_is_restored_from_disk() {
    let tune = |world: &mut World| {
        // This leaves the snapshot writer as the only integrity check.
        world.options.verify_interval = Duration::from_secs(3_600);
        world.snapshot_after = 4 << 10;
    };
    let world = World::tuned(1, tune).await;
    let leader = world.leader().await;
    let mut alice = world.publisher(leader);
    let first = alice.commit("news", "a").await;
    world.corrupt(world.status(leader).unwrap().replica, corrupt_message);
    alice.commit("news", &"b".repeat(8 << 10)).await;
    eventually("the damage is found", || {
        world.metrics(leader).damaged.get() == 1
    })
    .await;
    world.leader().await;
    let read = first_page(world.peer(leader), "news", first).await;
    assert_eq!(read.messages[0].content.payload, "a");
    eventually("a snapshot", || {
        world
            .status(leader)
            .is_some_and(|now| now.group.snapshot > 0)
    })
    .await;
    assert_eq!(world.metrics(leader).damaged.get(), 1);
}
