//! Tests with three brokers in one process: when the leader fails, the next one serves, and no
//! acknowledged message is lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_core::code::{Code, Outcome};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::link::{Ended, Verdict};
use fanfare_core::position::Position;
use fanfare_core::view::Replica;
use fanfare_host::Open;

use crate::clients::{Edge, Publisher, draft, first_page, keyed, not_placed, refused};
use crate::world::{N1, SHARD, World, dir, eventually, eventually_async, let_time_pass};

/// Publishes with a key, trying each node until the message is acknowledged.
async fn publish_until_acked(world: &World, topic: &str, text: &str) -> Position {
    let mut nodes = world.nodes.values().cycle();
    loop {
        let mut publisher = Publisher::of(&nodes.next().unwrap().peer);
        publisher.timeout_ms = 3_000;
        if let Verdict::Placed(receipt) = publisher.publish(keyed(topic, text, text)).await {
            return receipt.position.unwrap();
        }
        let_time_pass().await;
    }
}

/// Returns the messages that a node's replica retains of its only topic.
async fn retained(world: &World, node: NodeId) -> BTreeMap<Position, String> {
    let dump = world.dump(node).await;
    let records = dump.iter().flat_map(|topic| &topic.records);
    let text = |payload: &[u8]| String::from_utf8(payload.to_vec()).unwrap();
    records
        .map(|r| (r.message.position, text(&r.message.content.payload)))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn nothing_acked_is_lost_when_the_leader_stops() {
    let mut world = World::new(3).await;
    let mut acked = BTreeMap::new();
    for n in 0..40 {
        let text = format!("before-{n}");
        acked.insert(publish_until_acked(&world, "news", &text).await, text);
    }
    let old = world.leader().await;
    let mut edge = Edge::of(world.peer(old));
    let attached = edge.attach("news", None).await;
    world.stop(old).await;
    assert_eq!(edge.ended().await.0, attached.id);
    let new = world.leader().await;
    assert_ne!(new, old);
    for n in 0..40 {
        let text = format!("after-{n}");
        acked.insert(publish_until_acked(&world, "news", &text).await, text);
    }
    let epochs: BTreeSet<_> = acked.keys().map(|p| p.epoch).collect();
    assert_eq!(epochs.len(), 1, "a failover keeps the stream");
    assert_eq!(acked.len(), 80);
    world.start(old).await;
    for node in [1, 2, 3].map(NodeId) {
        eventually_async("the replica has caught up", async || {
            world.status(node).is_some() && retained(&world, node).await == acked
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_redirects_to_the_leader_and_serves_pages() {
    let world = World::new(3).await;
    let leader = world.leader().await;
    let position = publish_until_acked(&world, "news", "a").await;
    let follower = *world.nodes.keys().find(|node| **node != leader).unwrap();
    let peer = world.peer(follower);
    eventually("the follower knows the leader", || {
        let known = world.nodes[&follower].broker.status()[0].group.role.leader;
        known.is_some_and(|replica| replica.0 % 100 == leader.0)
    })
    .await;
    let Verdict::Reroute(to) = Publisher::of(peer).publish(draft("news", "b")).await else {
        panic!("a follower places nothing");
    };
    assert_eq!(to.leader, Some(leader));
    let mut edge = Edge::of(peer);
    edge.request("news", None).await;
    assert!(matches!(edge.ended().await.1, Ended::NotLeader(to) if to.leader == Some(leader)));
    eventually_async("the follower has applied it", async || {
        retained(&world, follower).await.contains_key(&position)
    })
    .await;
    assert_eq!(first_page(peer, "news", position).await.head, position);
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_leader_reports_proposed_drafts_as_unknown_and_refuses_the_rest() {
    let world = World::new(3).await;
    let (leader, mut alice) = world.first_message().await;
    alice.timeout_ms = 1_500;
    world.net.cut(leader);
    let pending = refused(alice.publish(draft("news", "b")).await);
    assert_eq!(
        (pending.code, pending.outcome),
        (Code::OutcomeUnknown, Outcome::Unknown)
    );
    match alice.publish(draft("news", "c")).await {
        later @ Verdict::Refused(_) => assert_eq!(not_placed(later), Code::NoQuorum),
        Verdict::Reroute(_) => {}
        Verdict::Placed(receipt) => panic!("acked without a majority: {receipt:?}"),
    }
    world.net.heal(leader);
    publish_until_acked(&world, "news", "d").await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_shuts_down_reports_pending_drafts_as_unknown() {
    let mut world = World::new(3).await;
    let (leader, mut alice) = world.first_message().await;
    world.net.cut(leader);
    let seq = alice.send(draft("news", "b")).await;
    let metrics = world.metrics(leader);
    eventually("it is proposed", || metrics.batched_drafts.get() == 2).await;
    world.stop(leader).await;
    let response = alice.next_response().await.unwrap();
    assert_eq!(response.seq, seq);
    assert_eq!(refused(response.verdict).outcome, Outcome::Unknown);
    assert_eq!(alice.next_response().await, None, "the link ends");
}

#[tokio::test(start_paused = true)]
async fn streams_continue_after_a_shard_moves_to_another_node() {
    let mut world = World::new(3).await;
    let before = publish_until_acked(&world, "news", "a").await;
    world.start(NodeId(4)).await;
    let moved = ReplicaId(4);
    world.change(|view| {
        let replicas = &mut view.shards[0].replicas;
        replicas.retain(|replica| replica.node != NodeId(1));
        replicas.push(Replica {
            id: moved,
            node: NodeId(4),
        });
    });
    eventually("the new replica votes and the old one does not", || {
        let status = |node: u64| world.nodes[&NodeId(node)].broker.status();
        let led = [2, 3, 4].into_iter().flat_map(status);
        let wanted = [2, 3, 4].map(ReplicaId);
        led.into_iter()
            .any(|s| s.group.role.serves && s.group.voters == wanted && !s.group.joint)
    })
    .await;
    let after = publish_until_acked(&world, "news", "b").await;
    assert_eq!(after, before.next());
    eventually_async("the new replica has it all", async || {
        world.chain(NodeId(4)).is_some() && retained(&world, NodeId(4)).await.len() == 2
    })
    .await;
}

/// An edge's end of one publish stream. When a draft is redirected, it resends all unanswered
/// drafts in order, in the next run.
struct Stream<'a> {
    world: &'a World,
    publisher: Publisher,
    pending: VecDeque<(u64, u64)>,
    name: u64,
}

impl<'a> Stream<'a> {
    fn new(world: &'a World, name: u64) -> Self {
        let publisher = world.publisher(N1);
        Self {
            world,
            publisher,
            pending: VecDeque::new(),
            name,
        }
    }

    async fn send(&mut self, n: u64) {
        let draft = draft("news", format!("{}:{n}", self.name));
        let seq = self.publisher.send(draft).await;
        self.pending.push_back((seq, n));
    }

    /// Processes one response.
    async fn settle(&mut self, placed: &mut Vec<(u64, Position)>) {
        let response = self.publisher.next_response().await.unwrap();
        let Some(at) = self
            .pending
            .iter()
            .position(|(seq, _)| *seq == response.seq)
        else {
            return;
        };
        match response.verdict {
            Verdict::Placed(receipt) => {
                let (_, n) = self.pending.remove(at).unwrap();
                placed.push((n, receipt.position.unwrap()));
            }
            Verdict::Reroute(to) => {
                let leader = to.leader.unwrap_or(NodeId(1));
                let mut next = Publisher::of(&self.world.nodes[&leader].peer);
                next.run = self.publisher.run + 1;
                self.publisher = next;
                for (_, n) in std::mem::take(&mut self.pending) {
                    self.send(n).await;
                }
                let_time_pass().await;
            }
            Verdict::Refused(refusal) => panic!("{refusal:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_keeps_its_order_over_handovers() {
    let world = World::new(3).await;
    let moved = AtomicBool::new(false);
    let publishing = async |name: u64| {
        let (mut stream, mut placed) = (Stream::new(&world, name), Vec::new());
        let mut sent = 0;
        while sent < 200 || !moved.load(Ordering::Relaxed) {
            stream.send(sent).await;
            sent += 1;
            while stream.pending.len() >= 8 {
                stream.settle(&mut placed).await;
            }
        }
        while !stream.pending.is_empty() {
            stream.settle(&mut placed).await;
        }
        assert_eq!(placed.len() as u64, sent);
        placed
    };
    let moving = async {
        for _ in 0..4 {
            let old = world.leader().await;
            let successor = (1..=3).find(|node| *node != old.0).unwrap();
            assert!(
                world.nodes[&old]
                    .broker
                    .transfer(SHARD, ReplicaId(successor))
            );
            world.leader_among(&[NodeId(successor)]).await;
        }
        moved.store(true, Ordering::Relaxed);
    };
    let (a, b, ()) = tokio::join!(publishing(1), publishing(2), moving);
    let (mut slots, sent) = (BTreeSet::new(), a.len() + b.len());
    for placed in [a, b] {
        let by_draft: BTreeMap<_, _> = placed.iter().copied().collect();
        assert_eq!(by_draft.len(), placed.len(), "each draft is acked once");
        let positions: Vec<_> = by_draft.into_values().collect();
        assert!(
            positions.is_sorted_by(|a, b| a < b),
            "the stream's order is the topic's"
        );
        slots.extend(positions);
    }
    let head = world.dump(world.leader().await).await[0].head;
    assert_eq!(slots.len(), sent, "no two drafts share a slot");
    assert_eq!(slots.last(), Some(&head), "no draft took two slots");
    assert_eq!(head.offset.0, sent as u64, "no slot was skipped");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_could_not_start_is_started_again() {
    let mut world = World::unplaced(1).await;
    // A file in place of the replica's directory simulates a temporary disk failure.
    let of_replica = dir(N1).join("replicas/shard-0-1");
    drop(world.disk.open(&of_replica, Open::Create).unwrap());
    world.place(1);
    eventually("a second start", || world.tries.load(Ordering::SeqCst) > 1).await;
    world.disk.remove(&of_replica).unwrap();
    world.leader().await;
}
