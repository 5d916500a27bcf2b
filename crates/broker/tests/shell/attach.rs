//! Tests for attachments on one replica: live runs, catching up, topics that do not exist yet, and
//! detaching.

use fanfare_core::link::{EdgeMessage, Ended, LeaderMessage, Live, digest_term};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::rule::RuleLayer;
use fanfare_core::testing::{retain, topic};
use fanfare_rpc::topics::TopicCommand;

use crate::clients::{Edge, delete, texts};
use crate::world::{N1, SHARD, World, eventually, with_timeout};

#[tokio::test(start_paused = true)]
async fn an_attachment_at_the_head_gets_what_follows_whatever_is_retained() {
    // One entry appends many messages, and the second topic retains only one of them.
    for rules in [RuleLayer::default(), retain(1)] {
        let (world, mut alice) = World::single().await;
        let create = TopicCommand::Create {
            name: topic("news"),
            rules: rules.clone(),
        };
        let made = world.peer(N1).topics(SHARD, create);
        with_timeout("the topic", made).await.unwrap();
        let head = alice.commit("news", "before").await;
        let mut edge = Edge::of(world.peer(N1));
        let attached = edge.attach("news", None).await;
        assert_eq!((attached.head, attached.exists), (head, true), "{rules:?}");
        assert!(matches!(attached.live, Live::Yes(run) if run.messages.is_empty()));
        alice.send_numbers("news", 100).await;
        let (_, payloads) = edge.payloads(head, 100).await;
        let sent: Vec<_> = (0..100).map(|n| n.to_string()).collect();
        assert_eq!(payloads, sent, "{rules:?}");
    }
}

/// The shard's actor sends to a few edges, and the topic's actor to many.
#[tokio::test(start_paused = true)]
async fn few_and_many_edges_get_the_same_messages() {
    let (world, mut alice) = World::single().await;
    let mut head = alice.commit("news", "before").await;
    let mut edges = Vec::new();
    for _ in 0..7 {
        let mut edge = Edge::of(world.peer(N1));
        edge.attach("news", None).await;
        edges.push(edge);
        let last = alice.commit_numbers("news", 3).await;
        for edge in &mut edges {
            assert_eq!(edge.payloads(head, 3).await.1, ["0", "1", "2"]);
        }
        head = last;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_edge_gets_the_first_messages_when_retain_count_is_1() {
    let world = World::on_threads(|world| world.put_rule("score.*", retain(1))).await;
    let mut alice = world.publisher(N1);
    let mut edge = Edge::of(world.peer(N1));
    for game in 0..50 {
        let topic = format!("score.{game}");
        let attached = edge.attach(&topic, None).await;
        assert!(!attached.exists);
        alice.send_numbers(&topic, 12).await;
        let (_, payloads) = edge.payloads(attached.head, 12).await;
        assert_eq!(payloads.len(), 12, "of {topic}");
        for _ in 0..12 {
            alice.next_response().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lagging_attachment_is_caught_up_or_redirected_to_pages() {
    let (world, mut alice) = World::single().await;
    let first = alice.commit("news", "0").await;
    alice.commit_numbers("news", 10).await;
    let mut edge = Edge::of(world.peer(N1));
    let Live::Yes(run) = edge.attach("news", Some(first)).await.live else {
        panic!("ten messages behind is close enough to catch up");
    };
    assert_eq!((run.after, texts(&run).len()), (first, 10));
    alice.send_numbers("news", 300).await;
    edge.payloads(run.end(), 300).await;
    assert_eq!(edge.attach("news", Some(first)).await.live, Live::No);
    let ahead = Position::new(first.epoch.0, 9_999);
    assert_eq!(edge.attach("news", Some(ahead)).await.live, Live::No);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_edge_gets_a_new_topic_from_its_first_message() {
    let world = World::new(1).await;
    let mut edge = Edge::of(world.peer(N1));
    let attached = edge.attach("news", None).await;
    assert!(!attached.exists);
    assert_eq!(attached.head.offset.0, 0);
    assert_eq!(world.metrics(N1).topics.get(), 0, "waiting starts no actor");
    let mut alice = world.publisher(N1);
    for text in ["first", "second"] {
        alice.commit("news", text).await;
    }
    let (at, payloads) = edge.payloads(attached.head, 2).await;
    assert_eq!(payloads, ["first", "second"]);
    assert!(at.epoch > attached.head.epoch);
    // An edge that attaches later, at the head from before the topic existed, misses nothing.
    let mut late = Edge::of(world.peer(N1));
    let Live::Yes(run) = late.attach("news", Some(attached.head)).await.live else {
        panic!("nothing was deleted since");
    };
    assert_eq!(texts(&run), ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_topic_ends_its_attachments_and_waiting_edges_get_the_recreated_topic() {
    let (world, mut alice) = World::single().await;
    let old = alice.commit("news", "old").await;
    let mut edge = Edge::of(world.peer(N1));
    let attached = edge.attach("news", None).await;
    delete(world.peer(N1), "news").await;
    assert_eq!(edge.ended().await, (attached.id, Ended::StreamEnded));
    assert_eq!(
        edge.attach("news", Some(old)).await.live,
        Live::No,
        "its stream is gone"
    );
    let waiting = edge.attach("news", None).await;
    assert!(!waiting.exists && waiting.head > old);
    alice.commit("news", "new").await;
    let (at, payloads) = edge.payloads(waiting.head, 1).await;
    assert_eq!(payloads, ["new"]);
    assert!(at.epoch > old.epoch);
}

#[tokio::test(start_paused = true)]
async fn a_detached_topic_delivers_nothing_and_the_digest_counts_live_attachments() {
    let (world, mut alice) = World::single().await;
    let mut edge = Edge::of(world.peer(N1));
    let a = edge.attach("a", None).await;
    let b = edge.attach("b", None).await;
    edge.message(EdgeMessage::Detach(vec![a.id])).await;
    // The response to this request shows that the earlier detach was processed.
    let c = edge.attach("c", None).await;
    alice.commit("a", "not delivered").await;
    alice.commit("b", "delivered").await;
    let (at, payloads) = edge.payloads(b.head, 1).await;
    assert_eq!(payloads, ["delivered"]);
    let term = |topic: &str, at| digest_term(topic.parse::<TopicName>().unwrap().hash64(), at);
    let sum = term("b", at).wrapping_add(term("c", c.head));
    assert_eq!(edge.digest().await, (2, sum));
}

#[tokio::test(start_paused = true)]
async fn an_edge_that_stops_reading_lags_without_using_memory() {
    let (world, mut alice) = World::single().await;
    let mut edge = Edge::of(world.peer(N1));
    edge.attach("news", None).await;
    let big = "x".repeat(64 << 10);
    for _ in 0..250 {
        alice.commit("news", &big).await;
    }
    let (_, why) = edge.ended().await;
    assert_eq!(why, Ended::Lagging);
    assert_eq!(world.metrics(N1).drafts.get(), 250);
}

#[tokio::test(start_paused = true)]
async fn a_link_that_dies_leaves_no_listener() {
    let (world, mut alice) = World::single().await;
    alice.commit("news", "a").await;
    let mut edge = Edge::of(world.peer(N1));
    edge.attach("news", None).await;
    let metrics = world.metrics(N1);
    assert_eq!(metrics.delivery_links.get(), 1);
    drop(edge);
    eventually("the link is gone", || metrics.delivery_links.get() == 0).await;
    let runs = metrics.runs.get();
    alice.commit("news", "b").await;
    let mut other = Edge::of(world.peer(N1));
    other.attach("news", None).await;
    alice.commit("news", "c").await;
    assert!(matches!(other.recv().await, LeaderMessage::Run(_, run, _) if texts(&run) == ["c"]));
    assert_eq!(metrics.runs.get(), runs + 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_rejects_an_attach_request() {
    let world = World::unplaced(1).await;
    let mut edge = Edge::of(world.peer(N1));
    let id = edge.request("news", None).await;
    let (ended, why) = edge.ended().await;
    assert_eq!(ended, id);
    assert!(matches!(why, Ended::NotLeader(_)));
}

#[tokio::test(start_paused = true)]
async fn the_actor_of_an_unused_topic_stops_and_restarts() {
    let (world, mut alice) = World::single().await;
    let metrics = world.metrics(N1);
    let head = alice.commit("news", "a").await;
    assert_eq!(metrics.topics.get(), 0, "publishing starts no actor");
    for text in ["b", "c"] {
        let mut edge = Edge::of(world.peer(N1));
        let attached = edge.attach("news", None).await;
        assert_eq!(metrics.topics.get(), 1);
        alice.commit("news", text).await;
        edge.payloads(attached.head, 1).await;
        drop(edge);
        tokio::time::sleep(2 * world.options.linger).await;
        eventually("the actor is gone", || metrics.topics.get() == 0).await;
    }
    assert!(head.offset.0 == 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_ends_its_attachments() {
    let world = World::new(3).await;
    let (leader, _) = world.first_message().await;
    let mut edge = Edge::of(world.peer(leader));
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
    let named = world.peer(leader).leader(SHARD).await;
    assert_ne!(
        named.leader,
        Some(leader),
        "it does not know whether it leads"
    );
}
