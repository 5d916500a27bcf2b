//! Tests for attachments on one replica: live runs, catching up, topics that do not exist yet, and
//! detaching.

use std::time::Duration;

use fanfare_broker::BrokerOptions;
use fanfare_core::link::{EdgeMessage, Ended, LeaderMessage, Live, digest_term};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::testing::retain;
use fanfare_rpc::topics::TopicCommand;

use crate::clients::{Edge, Publisher, delete, draft, texts};
use crate::world::{SHARD, World, eventually, with_timeout};

#[tokio::test]
async fn an_attachment_at_the_head_gets_what_follows() {
    let world = World::new(1).await;
    let mut alice = Publisher::of(&world.node(1).peer);
    let head = alice
        .publish_committed(draft("news", "before"))
        .await
        .position
        .unwrap();
    let mut edge = Edge::of(&world.node(1).peer);
    let attached = edge.attach("news", None).await;
    assert_eq!((attached.head, attached.exists), (head, true));
    assert!(matches!(attached.live, Live::Yes(run) if run.messages.is_empty()));
    for n in 0..100 {
        alice.send(draft("news", n.to_string())).await;
    }
    let (_, payloads) = edge.payloads(head, 100).await;
    assert_eq!(
        payloads,
        (0..100).map(|n| n.to_string()).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn a_live_edge_gets_every_message_when_retain_count_is_1() {
    let world = World::new(1).await;
    let create = TopicCommand::Create {
        name: "score".parse().unwrap(),
        rules: retain(1),
    };
    let made = world.node(1).peer.topics(SHARD, create);
    with_timeout("the topic", made).await.unwrap();
    let mut alice = Publisher::of(&world.node(1).peer);
    let head = alice
        .publish_committed(draft("score", "0:0"))
        .await
        .position
        .unwrap();
    let mut edge = Edge::of(&world.node(1).peer);
    edge.attach("score", None).await;
    // One entry appends many messages, and only one of them is retained.
    for n in 0..100 {
        alice.send(draft("score", n.to_string())).await;
    }
    let (_, payloads) = edge.payloads(head, 100).await;
    assert_eq!(payloads.len(), 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_edge_gets_the_first_messages_when_retain_count_is_1() {
    let world = World::new(1).await;
    world.put_rule("score.*", retain(1));
    let mut alice = Publisher::of(&world.node(1).peer);
    let mut edge = Edge::of(&world.node(1).peer);
    for game in 0..50 {
        let topic = format!("score.{game}");
        let attached = edge.attach(&topic, None).await;
        assert!(!attached.exists);
        for n in 0..12 {
            alice.send(draft(&topic, n.to_string())).await;
        }
        let (_, payloads) = edge.payloads(attached.head, 12).await;
        assert_eq!(payloads.len(), 12, "of {topic}");
        for _ in 0..12 {
            alice.answer().await;
        }
    }
}

#[tokio::test]
async fn a_lagging_attachment_is_caught_up_or_told_to_read_pages() {
    let world = World::new(1).await;
    let mut alice = Publisher::of(&world.node(1).peer);
    let first = alice
        .publish_committed(draft("news", "0"))
        .await
        .position
        .unwrap();
    for n in 1..=10 {
        alice.publish_committed(draft("news", n.to_string())).await;
    }
    let mut edge = Edge::of(&world.node(1).peer);
    let Live::Yes(run) = edge.attach("news", Some(first)).await.live else {
        panic!("ten messages behind is close enough to catch up");
    };
    assert_eq!((run.after, texts(&run).len()), (first, 10));
    for n in 0..300 {
        alice.send(draft("news", n.to_string())).await;
    }
    edge.payloads(run.end(), 300).await;
    assert_eq!(edge.attach("news", Some(first)).await.live, Live::No);
    let ahead = Position::new(first.epoch.0, 9_999);
    assert_eq!(edge.attach("news", Some(ahead)).await.live, Live::No);
}

#[tokio::test]
async fn a_waiting_edge_gets_a_new_topic_from_its_first_message() {
    let world = World::new(1).await;
    let mut edge = Edge::of(&world.node(1).peer);
    let attached = edge.attach("news", None).await;
    assert!(!attached.exists);
    assert_eq!(attached.head.offset.0, 0);
    assert_eq!(
        world.node(1).broker.metrics().topics.get(),
        0,
        "waiting starts no actor"
    );
    let mut alice = Publisher::of(&world.node(1).peer);
    for text in ["first", "second"] {
        alice.publish_committed(draft("news", text)).await;
    }
    let (at, payloads) = edge.payloads(attached.head, 2).await;
    assert_eq!(payloads, ["first", "second"]);
    assert!(at.epoch > attached.head.epoch);
    // An edge that attaches later, at the head from before the topic existed, misses nothing.
    let mut late = Edge::of(&world.node(1).peer);
    let Live::Yes(run) = late.attach("news", Some(attached.head)).await.live else {
        panic!("nothing was deleted since");
    };
    assert_eq!(texts(&run), ["first", "second"]);
}

#[tokio::test]
async fn deleting_a_topic_ends_its_attachments_and_waiting_edges_get_the_recreated_topic() {
    let world = World::new(1).await;
    let mut alice = Publisher::of(&world.node(1).peer);
    let old = alice
        .publish_committed(draft("news", "old"))
        .await
        .position
        .unwrap();
    let mut edge = Edge::of(&world.node(1).peer);
    let attached = edge.attach("news", None).await;
    delete(&world.node(1).peer, "news").await;
    assert_eq!(edge.ended().await, (attached.id, Ended::StreamEnded));
    assert_eq!(
        edge.attach("news", Some(old)).await.live,
        Live::No,
        "its stream is gone"
    );
    let waiting = edge.attach("news", None).await;
    assert!(!waiting.exists && waiting.head > old);
    alice.publish_committed(draft("news", "new")).await;
    let (at, payloads) = edge.payloads(waiting.head, 1).await;
    assert_eq!(payloads, ["new"]);
    assert!(at.epoch > old.epoch);
}

#[tokio::test]
async fn a_detached_topic_delivers_nothing_and_the_digest_counts_live_attachments() {
    let world = World::new(1).await;
    let mut alice = Publisher::of(&world.node(1).peer);
    let mut edge = Edge::of(&world.node(1).peer);
    let a = edge.attach("a", None).await;
    let b = edge.attach("b", None).await;
    edge.message(EdgeMessage::Detach(vec![a.id])).await;
    // The response to this request shows that the earlier detach was processed.
    let c = edge.attach("c", None).await;
    alice.publish_committed(draft("a", "unheard")).await;
    alice.publish_committed(draft("b", "heard")).await;
    let (at, payloads) = edge.payloads(b.head, 1).await;
    assert_eq!(payloads, ["heard"]);
    let term = |topic: &str, at| digest_term(topic.parse::<TopicName>().unwrap().hash64(), at);
    let sum = term("b", at).wrapping_add(term("c", c.head));
    assert_eq!(edge.digest().await, (2, sum));
}

#[tokio::test]
async fn an_edge_that_stops_reading_lags_without_using_memory() {
    let world = World::new(1).await;
    let mut alice = Publisher::of(&world.node(1).peer);
    let mut edge = Edge::of(&world.node(1).peer);
    edge.attach("news", None).await;
    let big = "x".repeat(64 << 10);
    for _ in 0..250 {
        alice.publish_committed(draft("news", &big)).await;
    }
    let (_, why) = edge.ended().await;
    assert_eq!(why, Ended::Lagging);
    assert_eq!(world.node(1).broker.metrics().drafts.get(), 250);
}

#[tokio::test]
async fn a_link_that_dies_leaves_no_listener() {
    let world = World::new(1).await;
    let mut alice = Publisher::of(&world.node(1).peer);
    alice.publish_committed(draft("news", "a")).await;
    let mut edge = Edge::of(&world.node(1).peer);
    edge.attach("news", None).await;
    let metrics = world.node(1).broker.metrics();
    assert_eq!(metrics.delivery_links.get(), 1);
    drop(edge);
    eventually("the link is gone", || metrics.delivery_links.get() == 0).await;
    let runs = metrics.runs.get();
    alice.publish_committed(draft("news", "b")).await;
    let mut other = Edge::of(&world.node(1).peer);
    other.attach("news", None).await;
    alice.publish_committed(draft("news", "c")).await;
    assert!(matches!(other.recv().await, LeaderMessage::Run(_, run, _) if texts(&run) == ["c"]));
    assert_eq!(metrics.runs.get(), runs + 1);
}

#[tokio::test]
async fn a_follower_rejects_an_attach_request() {
    let world = World::unplaced(1, BrokerOptions::default()).await;
    let mut edge = Edge::of(&world.node(1).peer);
    let id = edge.request("news", None).await;
    let (ended, why) = edge.ended().await;
    assert_eq!(ended, id);
    assert!(matches!(why, Ended::NotLeader(_)));
}

#[tokio::test]
async fn the_actor_of_an_unused_topic_stops_and_restarts() {
    let options = BrokerOptions {
        linger: Duration::from_millis(50),
        ..BrokerOptions::default()
    };
    let world = World::with(1, options).await;
    let metrics = world.node(1).broker.metrics();
    let mut alice = Publisher::of(&world.node(1).peer);
    let head = alice
        .publish_committed(draft("news", "a"))
        .await
        .position
        .unwrap();
    assert_eq!(metrics.topics.get(), 0, "publishing starts no actor");
    for text in ["b", "c"] {
        let mut edge = Edge::of(&world.node(1).peer);
        let attached = edge.attach("news", None).await;
        assert_eq!(metrics.topics.get(), 1);
        alice.publish_committed(draft("news", text)).await;
        edge.payloads(attached.head, 1).await;
        drop(edge);
        eventually("the actor is gone", || metrics.topics.get() == 0).await;
    }
    assert!(head.offset.0 == 1);
}

#[tokio::test]
async fn a_leader_without_a_majority_ends_its_attachments() {
    let world = World::new(3).await;
    let leader = world.leader().await;
    let mut alice = Publisher::of(&world.node(leader.0).peer);
    alice.publish_committed(draft("news", "1")).await;
    let mut edge = Edge::of(&world.node(leader.0).peer);
    let there = edge.attach("news", None).await;
    let absent = edge.attach("later", None).await;
    world.net.cut(leader);
    let mut ended = Vec::new();
    for _ in 0..2 {
        let (id, why) = edge.ended().await;
        assert!(matches!(why, Ended::NotLeader(_)), "{why:?}");
        ended.push(id);
    }
    ended.sort_unstable();
    assert_eq!(ended, [there.id, absent.id]);
    let named = world.node(leader.0).peer.leader(SHARD).await;
    assert_ne!(
        named.leader,
        Some(leader),
        "it does not know whether it leads"
    );
}
