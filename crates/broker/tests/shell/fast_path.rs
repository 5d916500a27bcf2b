//! Tests for the cases in which a leader may use a fast path, and those in which it must not.

use fanfare_core::gap::Since;
use fanfare_core::id::NodeId;
use fanfare_core::position::Position;

use crate::clients::{Edge, draft, request, resume};
use crate::world::{N1, SHARD, World, eventually, next_node};

fn publish_on_fast_path(world: &World, node: NodeId) -> Option<Position> {
    let peer = world.peer(node);
    peer.place(SHARD, &draft("live.a", "x"))?.position
}

/// Starts three nodes, and an edge that keeps the topic active at their leader.
async fn world_with_a_topic() -> (World, NodeId, Edge) {
    let world = World::new(3).await;
    let leader = world.leader().await;
    let mut edge = Edge::of(world.peer(leader));
    edge.attach("live.a", None).await;
    eventually("a message is placed", || {
        publish_on_fast_path(&world, leader).is_some()
    })
    .await;
    (world, leader, edge)
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_places_nothing() {
    let (world, leader, _edge) = world_with_a_topic().await;
    // Isolate the followers from each other too, so that no election ends this leadership.
    for node in world.nodes.keys() {
        world.net.cut(*node);
    }
    let broker = &world.nodes[&leader].broker;
    eventually("the loss of the majority is noticed", || {
        !broker.status()[0].leads
    })
    .await;
    assert_eq!(publish_on_fast_path(&world, leader), None);
}

#[tokio::test(start_paused = true)]
async fn a_leader_places_nothing_during_a_handover_and_continues_if_that_fails() {
    let (world, leader, _edge) = world_with_a_topic().await;
    let (successor, replica) = next_node(leader);
    eventually("the successor has responded", || {
        let behind = world.status(leader).unwrap().group.behind;
        behind.contains(&(replica, 0))
    })
    .await;
    // The successor responded recently, so the handover starts. But it lacks an entry, and is never
    // asked to lead.
    let mut alice = world.publisher(leader);
    world.net.cut(successor);
    alice.commit("news", "a").await;
    let mut last = publish_on_fast_path(&world, leader).unwrap();
    let broker = &world.nodes[&leader].broker;
    eventually("messages are held back", || {
        assert!(broker.transfer(SHARD, replica));
        let placed = publish_on_fast_path(&world, leader);
        last = placed.unwrap_or(last);
        placed.is_none()
    })
    .await;
    let mut next = None;
    eventually("the leadership continues", || {
        next = publish_on_fast_path(&world, leader);
        next.is_some()
    })
    .await;
    assert_eq!(next, Some(last.next()));
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_resumes_at_once_with_the_response_of_the_normal_path() {
    let (world, mut alice) = World::single().await;
    let peer = world.peer(N1);
    let mut edge = Edge::of(peer);
    for topic in ["news", "live.a"] {
        edge.attach(topic, None).await;
    }
    for topic in ["news", "live.a"] {
        let head = alice.commit(topic, "a").await;
        let at_once = peer.try_resume(SHARD, &request(topic, Since::Latest));
        assert_eq!(at_once.as_ref().map(|resumed| resumed.head), Some(head));
        assert_eq!(at_once, Some(resume(peer, topic, Since::Latest).await));
    }
    let inactive = request("live.b", Since::Latest);
    assert_eq!(peer.try_resume(SHARD, &inactive), None);
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_resumes_a_member_list_at_once_after_the_normal_path_has_started_it() {
    let (world, _alice) = World::single().await;
    let (peer, topic) = (world.peer(N1), "$members.room");
    let at_once = || peer.try_resume(SHARD, &request(topic, Since::Latest));
    assert_eq!(at_once(), None);
    let normal = resume(peer, topic, Since::Latest).await;
    assert_eq!(at_once(), Some(normal));
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_followers_never_resumes_at_once() {
    let (world, leader, _edge) = world_with_a_topic().await;
    for topic in ["news", "live.a"] {
        let latest = request(topic, Since::Latest);
        assert_eq!(world.peer(leader).try_resume(SHARD, &latest), None);
    }
}
