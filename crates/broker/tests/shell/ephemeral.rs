//! Tests for ephemeral topics, which the leader sequences without a log, in a new epoch for each
//! leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, GapReason, Since, TrimmedBy};
use fanfare_core::link::{EdgeMessage, Ended, Live, Verdict};
use fanfare_core::position::{Epoch, Position};
use fanfare_core::receipt::Reached;
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_rpc::topics::TopicCommand;

use crate::clients::{
    Edge, Publisher, code, delete, draft, keyed, page, placed, request, resume, resume_from, texts,
};
use crate::world::{N1, SHARD, World, eventually, let_time_pass, with_timeout};

#[tokio::test(start_paused = true)]
async fn messages_are_placed_and_delivered_without_the_log() {
    let world = World::new(1).await;
    let mut edge = Edge::of(world.peer(N1));
    let attached = edge.attach("live.a", None).await;
    assert_eq!(attached.policy.class, Class::Ephemeral);
    let before = world.status(N1).unwrap().group.last_index;
    let mut alice = world.publisher(N1);
    for n in 0..20 {
        let receipt = alice
            .publish_committed(draft("live.a", n.to_string()))
            .await;
        assert_eq!(receipt.reached, Reached::Ephemeral);
        assert_eq!(receipt.position.map(|p| p.epoch), Some(attached.head.epoch));
    }
    let (at, payloads) = edge.payloads(attached.head, 20).await;
    assert_eq!(payloads.len(), 20);
    assert_eq!(world.status(N1).unwrap().group.last_index, before);
    let page = page(world.peer(N1), "live.a", attached.head, true)
        .await
        .unwrap();
    assert_eq!((page.messages.len(), page.head), (20, at));
    let resumed = resume(world.peer(N1), "live.a", Since::Latest).await;
    assert_eq!(resumed.head, at);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_starts_new_streams_and_reports_it() {
    let (mut world, mut alice) = World::single().await;
    let old = alice.commit("live.a", "x").await;
    world.restart(N1).await;
    let peer = world.peer(N1);
    let resumed = resume(peer, "live.a", Since::After(old)).await;
    assert!(resumed.head.epoch > old.epoch);
    assert!(matches!(resumed.answer, Answer::Gap(gap) if gap.reason == GapReason::EpochChanged));
    let mut edge = Edge::of(peer);
    assert_eq!(edge.attach("live.a", Some(old)).await.live, Live::No);
}

#[tokio::test(start_paused = true)]
async fn deleting_ends_the_stream_and_the_next_epoch_is_higher() {
    let (world, mut alice) = World::single().await;
    let mut edge = Edge::of(world.peer(N1));
    let attached = edge.attach("live.a", None).await;
    let old = alice.commit("live.a", "x").await;
    delete(world.peer(N1), "live.a").await;
    assert_eq!(edge.ended().await, (attached.id, Ended::StreamEnded));
    let new = alice.commit("live.a", "y").await;
    assert!(new.epoch > old.epoch);
    assert_eq!(new.offset.0, 1);
}

#[tokio::test(start_paused = true)]
async fn admin_commands_see_the_stream_of_an_ephemeral_topic() {
    let world = World::new(1).await;
    let peer = world.peer(N1);
    let topics = |command| with_timeout("topics", peer.topics(SHARD, command));
    let get = |name: &str| TopicCommand::Get {
        name: name.parse().unwrap(),
    };
    let create = TopicCommand::Create {
        name: "live.made".parse().unwrap(),
        rules: RuleLayer::default(),
    };
    topics(create).await.unwrap();
    // A topic that was only read, and never published to, does not exist.
    resume(peer, "live.read", Since::Latest).await;
    let mut alice = Publisher::of(peer);
    let mut seen = Vec::new();
    for name in ["live.made", "live.used"] {
        alice.commit(name, "x").await;
        let head = alice.commit(name, "y").await;
        let info = topics(get(name)).await.unwrap().remove(0);
        assert_eq!((info.head, info.epoch), (head, head.epoch), "{name}");
        assert_eq!(info.start, Position::new(head.epoch.0, 1));
        assert_eq!(info.class, Class::Ephemeral);
        assert!(info.bytes > 0);
        seen.push(info);
    }
    let unused = topics(get("live.read")).await.unwrap_err();
    assert_eq!(code(unused), Code::TopicNotFound);
    let list = |after: Option<&str>, limit| TopicCommand::List {
        pattern: Some("live.*".parse().unwrap()),
        after: after.map(|name| name.parse().unwrap()),
        limit,
    };
    assert_eq!(topics(list(None, 10)).await.unwrap(), seen);
    // The shard's first files do not hide the topics that have no row.
    assert_eq!(world.nodes[&N1].broker.scrub().await, []);
    assert_eq!(topics(list(None, 1)).await.unwrap(), seen[..1]);
    assert_eq!(
        topics(list(Some("live.made"), 10)).await.unwrap(),
        seen[1..]
    );

    for info in seen {
        let delete = |epoch: Epoch| TopicCommand::Delete {
            name: info.name.clone(),
            epoch: Some(epoch),
        };
        let other = topics(delete(Epoch(info.epoch.0 - 1))).await.unwrap_err();
        assert_eq!(code(other), Code::ExpectationFailed);
        assert_eq!(topics(get(info.name.as_str())).await.unwrap()[0], info);
        topics(delete(info.epoch)).await.unwrap();
        let gone = topics(get(info.name.as_str())).await.unwrap_err();
        assert_eq!(code(gone), Code::TopicNotFound);
    }
}

/// Each deletion ends the block of epochs, so the first drafts of each round wait for a new block,
/// while later drafts find it ready.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drafts_that_wait_for_an_epoch_are_not_overtaken() {
    let world = World::on_threads(|_| {}).await;
    let mut alice = world.publisher(N1);
    for round in 0..20 {
        let mut sent = Vec::new();
        for n in 0..64 {
            sent.push(alice.send(draft("live.a", format!("{round}.{n}"))).await);
        }
        let mut places = BTreeMap::new();
        for _ in &sent {
            let response = alice.next_response().await.expect("the link is open");
            places.insert(response.seq, placed(response.verdict).position);
        }
        assert!(places.keys().eq(&sent) && places.values().is_sorted());
        delete(world.peer(N1), "live.a").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_edge_catches_up_from_the_streams_beginning() {
    let (world, mut alice) = World::single().await;
    let first = alice.commit("live.a", "a").await;
    alice.commit("live.a", "b").await;
    let mut edge = Edge::of(world.peer(N1));
    let begin = Position::new(first.epoch.0, 0);
    let Live::Yes(run) = edge.attach("live.a", Some(begin)).await.live else {
        panic!("two messages are close enough to catch up");
    };
    assert_eq!(texts(&run), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn rules_that_make_a_topic_durable_end_its_stream() {
    let (world, mut alice) = World::single().await;
    let mut edge = Edge::of(world.peer(N1));
    let attached = edge.attach("live.a", None).await;
    let old = alice.commit("live.a", "x").await;
    world.change(|view| {
        view.rules.version += 1;
        assert!(view.rules.remove(&"live.*".parse().unwrap()));
    });
    assert_eq!(edge.ended().await, (attached.id, Ended::StreamEnded));
    let receipt = alice.publish_committed(draft("live.a", "y")).await;
    assert_eq!(receipt.reached, Reached::Durable);
    assert!(receipt.position.unwrap().epoch > old.epoch);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_accepts_and_serves_nothing() {
    let world = World::new(3).await;
    let leader = world.leader().await;
    let peer = world.peer(leader);
    let mut alice = Publisher::of(peer);
    alice.commit("live.a", "x").await;
    world.net.cut(leader);
    // The leader may keep accepting drafts until an election timeout has passed.
    let refused = loop {
        match alice.publish(draft("live.a", "y")).await {
            Verdict::Placed(_) => let_time_pass().await,
            Verdict::Refused(refusal) => break Some(refusal.code),
            Verdict::Reroute(_) => break None,
        }
    };
    assert!(matches!(refused, None | Some(Code::NoQuorum)));
    let resumed = resume_from(peer, request("live.a", Since::Latest), 0).await;
    assert!(resumed.is_err());
    let mut edge = Edge::of(peer);
    edge.request("live.a", None).await;
    assert!(matches!(edge.ended().await.1, Ended::NotLeader(_)));
}

#[tokio::test(start_paused = true)]
async fn an_idle_topic_uses_no_resources_and_its_stream_continues() {
    let tune = retention(Duration::from_millis(100), Duration::from_secs(1));
    let world = World::tuned(1, tune).await;
    let peer = world.peer(N1);
    let mut alice = Publisher::of(peer);
    let mut edge = Edge::of(peer);
    let attached = edge.attach("live.a", None).await;
    let first = alice.commit("live.a", "x").await;
    let last = alice.commit("live.a", "y").await;
    let metrics = world.metrics(N1);
    assert_eq!(metrics.topics.get(), 1);
    edge.message(EdgeMessage::Detach(vec![attached.id])).await;
    let quiet = || metrics.topics.get() == 0;
    eventually("the stream is idle", quiet).await;
    // An infrequent poll learns either that it is up to date or what it has missed.
    let poll = async |after| {
        let resumed = resume(peer, "live.a", Since::After(after)).await;
        eventually("the stream is idle again", quiet).await;
        resumed.answer
    };
    assert_eq!(poll(last).await, Answer::Recovered(last));
    let Answer::Gap(gap) = poll(first).await else {
        panic!("a message has grown too old");
    };
    assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Age)));
    assert_eq!((gap.to, gap.missed), (last, Some(1)));
    let next = alice.commit("live.a", "z").await;
    assert_eq!(next, last.next());
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_was_ended_while_idle_does_not_resume() {
    let world = World::new(1).await;
    let peer = world.peer(N1);
    let head = resume(peer, "live.a", Since::Latest).await.head;
    let metrics = world.metrics(N1);
    tokio::time::sleep(2 * world.options.linger).await;
    eventually("the stream is idle", || metrics.topics.get() == 0).await;
    delete(peer, "live.a").await;
    let resumed = resume(peer, "live.a", Since::After(head)).await;
    assert!(resumed.head.epoch > head.epoch);
    assert!(matches!(resumed.answer, Answer::Gap(gap) if gap.reason == GapReason::EpochChanged));
}

#[tokio::test(start_paused = true)]
async fn a_publisher_on_the_leaders_node_uses_the_fast_path() {
    let world = World::new(1).await;
    let peer = world.peer(N1);
    let place = |topic: &str| peer.place(SHARD, &draft(topic, "at once"));
    assert_eq!(place("live.a"), None, "the topic is idle");
    let mut edge = Edge::of(peer);
    let attached = edge.attach("live.a", None).await;
    let mut alice = Publisher::of(peer);
    let over_link = draft("live.a", "over a link");
    let first = alice.publish_committed(over_link).await;
    let second = place("live.a").unwrap();
    let next = first.position.map(Position::next);
    assert_eq!((second.position, second.reached), (next, first.reached));
    let (_, payloads) = edge.payloads(attached.head, 2).await;
    assert_eq!(payloads, ["over a link", "at once"]);
    let keyed = keyed("live.a", "x", "k");
    let placed = peer.place(SHARD, &keyed).unwrap();
    let repeat = alice.publish_committed(keyed).await;
    assert_eq!((repeat.position, repeat.duplicate), (placed.position, true));
    Edge::of(peer).attach("news", None).await;
    assert_eq!(place("news"), None, "it is on disk");
    delete(peer, "live.a").await;
    assert_eq!(place("live.a"), None, "its stream has ended");
    let restarted = alice.commit("live.a", "x").await;
    assert!(restarted.epoch > attached.head.epoch);
}

#[tokio::test(start_paused = true)]
async fn a_topic_whose_last_edge_lags_too_far_becomes_quiet() {
    let moment = Duration::from_millis(1);
    let world = World::tuned(1, retention(moment, moment)).await;
    let peer = world.peer(N1);
    let mut edge = Edge::of(peer);
    edge.attach("live.a", None).await;
    // Let the initial idle timer expire, so that only losing the last edge can start another.
    tokio::time::sleep(50 * moment).await;
    let large = draft("live.a", "x".repeat(60_000));
    // This is more than a link may have in flight and queued.
    for _ in 0..200 {
        peer.place(SHARD, &large).expect("the topic is in use");
    }
    drop(edge);
    let metrics = world.metrics(N1);
    eventually("the stream is idle", || metrics.topics.get() == 0).await;
}

/// Makes ephemeral topics keep messages for `retain_age`, and stay for `linger` when unused.
fn retention(linger: Duration, retain_age: Duration) -> impl FnOnce(&mut World) {
    let short = RuleLayer {
        retain_age: Some(retain_age),
        ..fanfare_core::testing::ephemeral()
    };
    move |world| {
        world.options.linger = linger;
        world.put_rule("live.*", short);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_goes_idle_keeps_its_fast_path_messages() {
    let moment = Duration::from_millis(1);
    let world = World::on_threads(retention(moment, moment)).await;
    let peer = world.peer(N1);
    let mut alice = Publisher::of(peer);
    let mut last = alice.commit("live.a", "x").await;
    let (mut at_once, mut over_link) = (0, 0);
    // Pause for both less and more than the linger time, so that some drafts arrive while the topic
    // is being retired.
    for pause in (0..3_000).step_by(15).map(Duration::from_micros) {
        let receipt = if let Some(receipt) = peer.place(SHARD, &draft("live.a", "x")) {
            at_once += 1;
            receipt
        } else {
            over_link += 1;
            alice.publish_committed(draft("live.a", "x")).await
        };
        assert_eq!(receipt.position, Some(last.next()), "one was lost");
        last = last.next();
        tokio::time::sleep(pause).await;
    }
    assert!(at_once > 0 && over_link > 0, "{at_once} {over_link}");
}
