//! Tests for shards that retain more than the nodes' history budgets allow.

use fanfare_core::gap::{Gap, GapReason, TrimmedBy};
use fanfare_core::id::NodeId;
use fanfare_core::level::ON_DISK;
use fanfare_core::position::Position;
use fanfare_core::testing;
use fanfare_core::view::Node;

use crate::clients::first_page;
use crate::world::{N1, World, eventually, eventually_async};

const BUDGET: u64 = 16 << 10;

async fn small_world(nodes: u64) -> World {
    World::tuned(nodes, |world| world.options.history_budget = BUDGET).await
}

/// Returns a cluster at the last feature level at which the memory budget trims durable topics.
async fn in_memory_world(nodes: u64) -> World {
    World::tuned(nodes, |world| {
        world.options.history_budget = BUDGET;
        world.change(|view| view.level = ON_DISK - 1);
    })
    .await
}

fn node(id: u64, history_budget: u64) -> Node {
    Node {
        history_budget,
        ..testing::node(id)
    }
}

async fn retained(world: &World, node: NodeId) -> u64 {
    let dump = world.dump(node).await;
    let records = dump.iter().flat_map(|topic| &topic.records);
    records.map(|record| record.message.content.cost()).sum()
}

async fn all_retain_at_most(world: &World, bytes: u64) -> bool {
    for node in world.nodes.keys() {
        if retained(world, *node).await > bytes {
            return false;
        }
    }
    true
}

/// Publishes `count` messages of about 300 bytes each, and returns the last position.
async fn publish(world: &World, topic: &str, count: u64) -> Position {
    let leader = world.leader().await;
    let mut alice = world.publisher(leader);
    let mut last = Position::NONE;
    for n in 0..count {
        last = alice.commit(topic, &format!("{n:0>180}")).await;
    }
    last
}

/// Returns the gap that a reader gets from the node's own replica when it starts at the beginning.
async fn from_start(world: &World, id: u64, topic: &str, head: Position) -> Gap {
    let peer = world.peer(NodeId(id));
    first_page(peer, topic, head).await.gap.unwrap()
}

#[tokio::test(start_paused = true)]
async fn all_replicas_retain_the_same_share_and_report_the_gap() {
    let world = in_memory_world(3).await;
    let head = publish(&world, "news", 200).await;
    eventually_async("the share on all nodes", async || {
        all_retain_at_most(&world, BUDGET).await
            && world
                .nodes
                .keys()
                .all(|node| world.chain(*node) == world.chain(N1))
    })
    .await;
    let gap = from_start(&world, 1, "news", head).await;
    assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Budget)));
    assert_eq!(gap.missed, Some(gap.to.offset.0));
    for id in 2..=3 {
        assert_eq!(from_start(&world, id, "news", head).await, gap);
    }
    let leader = world.leader().await;
    let metrics = world.metrics(leader);
    assert_eq!(metrics.budget_trimmed.get(), gap.to.offset.0);
    // Messages that fit in the budget were kept.
    let kept = retained(&world, N1).await;
    assert!(kept > BUDGET * 3 / 4, "{kept} of {BUDGET}");
}

#[tokio::test(start_paused = true)]
async fn the_smallest_budget_in_the_view_applies() {
    let world = in_memory_world(2).await;
    publish(&world, "news", 40).await;
    let all = retained(&world, world.leader().await).await;
    assert!(all > BUDGET / 2, "nothing is trimmed yet: {all}");
    world.change(|view| {
        view.nodes = [node(1, BUDGET), node(2, BUDGET / 4)]
            .map(|node| (node.id, node))
            .into();
    });
    eventually_async("the smaller share", async || {
        all_retain_at_most(&world, BUDGET / 4).await
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn ephemeral_streams_share_the_budget_and_the_largest_is_trimmed() {
    let world = small_world(1).await;
    let small = publish(&world, "live.small", 5).await;
    let large = publish(&world, "live.large", 100).await;
    let metrics = world.metrics(N1);
    eventually("a trim", || metrics.budget_trimmed.get() > 0).await;
    let gap = from_start(&world, 1, "live.large", large).await;
    assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Budget)));
    let whole = first_page(world.peer(N1), "live.small", small).await;
    assert_eq!((whole.gap, whole.messages.len()), (None, 5));
    let before = metrics.budget_trimmed.get();
    publish(&world, "live.small", 5).await;
    eventually("another trim", || metrics.budget_trimmed.get() > before).await;
}

#[tokio::test(start_paused = true)]
async fn durable_history_moves_to_files_instead_of_being_trimmed() {
    let world = small_world(1).await;
    publish(&world, "news", 200).await;
    eventually("the write buffer is flushed", || {
        world.status(N1).unwrap().bytes <= BUDGET / 8
    })
    .await;
    assert!(world.status(N1).unwrap().disk_bytes > 2 * BUDGET);
    assert_eq!(world.dump(N1).await[0].records.len(), 200);
    assert_eq!(world.metrics(N1).budget_trimmed.get(), 0);
}
