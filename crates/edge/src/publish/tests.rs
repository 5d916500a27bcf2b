//! Tests of publish streams against a fake cluster whose leaders move, fail and stop responding.

use bytes::Bytes;
use fanfare_core::code::Outcome;
use fanfare_core::grant::Grants;
use fanfare_core::message::Key;
use fanfare_core::position::Position;
use fanfare_core::testing::{draft, keyed, topic};
use fanfare_core::view::View;
use futures_util::FutureExt as _;

use super::*;
use crate::config::EdgeConfig;
use crate::testing::{FakeCluster, Fixture, LeaderBehavior, NODES};

const SECONDS: fn(u64) -> Duration = Duration::from_secs;

fn news(text: &str) -> Draft {
    draft("news", text)
}

/// Starts an edge, and opens a publish stream on it.
async fn start() -> (Fixture, FakeCluster, PublishStream) {
    let fixture = Fixture::start().await;
    let (cluster, stream) = (fixture.cluster.clone(), fixture.edge.publisher().stream());
    (fixture, cluster, stream)
}

fn open() -> Rights {
    Rights::anonymous(Arc::new(Grants::open()))
}

/// Submits the draft immediately and returns a future for its result.
fn submit(stream: &PublishStream, draft: Draft) -> Published {
    submit_for(stream, draft, SECONDS(5))
}

fn submit_for(stream: &PublishStream, draft: Draft, time: Duration) -> Published {
    let room = Reservation::default();
    stream.submit(&open(), room, draft, time, false)
}

/// Submits the draft as the next one of the stream's sequence, and returns its result.
async fn submit_next(
    stream: &PublishStream,
    draft: Draft,
    in_order: bool,
) -> Result<Receipt, Refusal> {
    let room = stream.reserve_next(&draft, in_order).await?;
    stream
        .submit(&open(), room, draft, SECONDS(5), in_order)
        .await
}

fn offset(result: Result<Receipt, Refusal>) -> u64 {
    result.unwrap().position.unwrap().offset.0
}

fn code(result: Result<impl std::fmt::Debug, Refusal>) -> (Code, Outcome) {
    let refusal = result.unwrap_err();
    (refusal.code, refusal.outcome)
}

async fn refusal(stream: &PublishStream, draft: Draft) -> Code {
    submit(stream, draft).await.unwrap_err().code
}

/// Waits until the cluster has received the given number of drafts.
async fn reached(cluster: &FakeCluster, count: usize) {
    while cluster.received() < count {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn drafts_of_a_stream_are_placed_in_the_order_of_submission() {
    let (_fixture, cluster, stream) = start().await;
    let sent: Vec<Published> = (0..600)
        .map(|n| submit(&stream, news(&n.to_string())))
        .collect();
    drop(stream);
    for (n, published) in (1..).zip(sent) {
        assert_eq!(offset(published.await), n);
    }
    let order: Vec<String> = (0..600).map(|n| n.to_string()).collect();
    assert_eq!(cluster.placed("news"), order);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_low_on_memory_accepts_only_its_allowance() {
    let (fixture, cluster, stream) = start().await;
    let publish = |text| submit(&stream, news(text));
    fixture.deps.pressure.allow(Some(1));
    assert_eq!(offset(publish("a").await), 1);
    let refused = code(publish("b").await);
    assert_eq!(refused, (Code::Overloaded, Outcome::NotPlaced));
    fixture.deps.pressure.allow(None);
    assert_eq!(offset(publish("c").await), 2);
    assert_eq!(cluster.placed("news"), ["a", "c"]);
}

#[tokio::test(start_paused = true)]
async fn refusals_by_this_node_and_for_lack_of_a_leader_are_sampled_for_the_operator() {
    let (fixture, cluster, stream) = start().await;
    let sampled = || {
        let all = fixture.deps.metrics.recent_refusals.take();
        Vec::from_iter(all.iter().map(|(_, refusal)| refusal.code))
    };
    fixture.deps.pressure.allow(Some(0));
    refusal(&stream, news("a")).await;
    assert_eq!(sampled(), [Code::Overloaded]);
    fixture.deps.pressure.allow(None);
    cluster.elect(None);
    let code = refusal(&stream, news("b")).await;
    assert_eq!(sampled(), [code]);
}

#[tokio::test(start_paused = true)]
async fn a_moved_leader_is_followed_in_order() {
    let (fixture, cluster, stream) = start().await;
    assert_eq!(offset(submit(&stream, news("a")).await), 1);
    cluster.elect(Some(NODES[2]));
    let sent = ["b", "c", "d"].map(|text| submit(&stream, news(text)));
    for (n, published) in (2..).zip(sent) {
        assert_eq!(offset(published.await), n);
    }
    assert_eq!(cluster.placed("news"), ["a", "b", "c", "d"]);
    let directory = fixture.edge.directory();
    let shard = directory.shard_of(&topic("news")).unwrap();
    assert_eq!(directory.leader(shard), Some(NODES[2]), "it is cached");
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_resends_only_keyed_drafts() {
    let (_fixture, cluster, stream) = start().await;
    cluster.set_behavior(LeaderBehavior::ApplySilently);
    let keyed = submit(&stream, keyed("news", "keyed", "k"));
    let plain = submit(&stream, news("plain"));
    reached(&cluster, 2).await;
    cluster.set_behavior(LeaderBehavior::Serve);
    cluster.elect(Some(NODES[1]));
    cluster.cut();
    let receipt = keyed.await.unwrap();
    assert_eq!(receipt.position, Some(Position::new(101, 1)));
    assert!(receipt.duplicate, "the first attempt was placed");
    assert_eq!(code(plain.await), (Code::OutcomeUnknown, Outcome::Unknown));
    assert_eq!(
        cluster.placed("news"),
        ["keyed", "plain"],
        "and nothing twice"
    );
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_fell_silent_is_left_for_the_new_one() {
    let (fixture, cluster, stream) = start().await;
    cluster.set_behavior(LeaderBehavior::Ignore);
    let stuck = submit(&stream, keyed("news", "stuck", "k"));
    reached(&cluster, 1).await;
    cluster.set_behavior(LeaderBehavior::Serve);
    cluster.elect(Some(NODES[1]));
    let begin = fixture.now();
    assert_eq!(offset(stuck.await), 1);
    let took = fixture.now() - begin;
    assert!(took < SECONDS(2), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_silent_on_one_link_is_retried_on_another() {
    let (fixture, cluster, stream) = start().await;
    assert_eq!(offset(submit(&stream, news("first")).await), 1);
    cluster.hush();
    let begin = fixture.now();
    let keyed = submit_for(&stream, keyed("news", "keyed", "k"), SECONDS(30));
    let plain = submit_for(&stream, news("plain"), SECONDS(30));
    assert_eq!(code(plain.await), (Code::OutcomeUnknown, Outcome::Unknown));
    assert_eq!(offset(keyed.await), 2);
    let took = fixture.now() - begin;
    assert!(took < SECONDS(7), "{took:?}");
    assert_eq!(offset(submit(&stream, news("next")).await), 3);
}

#[tokio::test(start_paused = true)]
async fn sequential_drafts_with_short_deadlines_also_replace_a_silent_link() {
    let (fixture, cluster, stream) = start().await;
    assert_eq!(offset(submit(&stream, news("first")).await), 1);
    cluster.hush();
    let begin = fixture.now();
    while submit_for(&stream, news("again"), SECONDS(1) / 2)
        .await
        .is_err()
    {
        let took = fixture.now() - begin;
        assert!(took < SECONDS(9), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_with_other_responses_is_kept_while_one_draft_waits() {
    let (fixture, cluster, stream) = start().await;
    cluster.set_behavior(LeaderBehavior::Ignore);
    let other = fixture.edge.publisher().stream();
    let stuck = submit_for(&other, news("stuck"), SECONDS(20));
    reached(&cluster, 1).await;
    cluster.set_behavior(LeaderBehavior::Serve);
    for n in 1..15 {
        assert_eq!(offset(submit(&stream, news("others")).await), n);
        fixture.sleep_secs(1).await;
    }
    assert_eq!(fixture.deps.metrics.publish_links_lost.get(), 0);
    assert_eq!(code(stuck.await).0, Code::OutcomeUnknown);
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_a_draft_ends_in_a_definite_failure_at_its_deadline() {
    let (fixture, cluster, stream) = start().await;
    cluster.elect(None);
    let begin = fixture.now();
    let lost = submit(&stream, news("lost"));
    assert_eq!(code(lost.await), (Code::NoQuorum, Outcome::NotPlaced));
    assert_eq!(fixture.now() - begin, SECONDS(5));
    cluster.elect(Some(NODES[1]));
    assert_eq!(offset(submit(&stream, news("next")).await), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_elected_in_time_serves_the_waiting_drafts() {
    let (fixture, cluster, stream) = start().await;
    cluster.elect(None);
    cluster.mute(NODES[1]);
    let waits = submit(&stream, news("waits"));
    fixture.sleep_secs(2).await;
    cluster.elect(Some(NODES[2]));
    assert_eq!(offset(waits.await), 1);
}

#[tokio::test(start_paused = true)]
async fn a_draft_without_a_response_is_unknown_at_its_deadline() {
    let (_fixture, cluster, stream) = start().await;
    cluster.set_behavior(LeaderBehavior::Ignore);
    let lost = submit(&stream, keyed("news", "lost", "k"));
    assert_eq!(code(lost.await), (Code::OutcomeUnknown, Outcome::Unknown));
}

#[tokio::test(start_paused = true)]
async fn too_many_bytes_in_flight_cause_overload_until_they_are_released() {
    let mut config = EdgeConfig::default();
    config.publish.bytes = 1_000;
    let Fixture { cluster, edge, .. } = Fixture::open(config).await;
    cluster.set_behavior(LeaderBehavior::Ignore);
    let stream = edge.publisher().stream();
    let first = submit(&stream, news(&"x".repeat(700)));
    let second = submit(&stream, news("second"));
    assert_eq!(code(second.await), (Code::Overloaded, Outcome::NotPlaced));
    assert_eq!(code(first.await).0, Code::OutcomeUnknown);
    cluster.set_behavior(LeaderBehavior::default());
    let larger_than_the_limit = submit(&stream, news(&"x".repeat(2_000)));
    larger_than_the_limit.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_locally_refused_draft_never_reaches_a_leader() {
    let (fixture, cluster, stream) = start().await;
    let submit_as = async |rights: &Rights, draft| {
        let room = stream.reserve(&draft).await.unwrap();
        stream.submit(rights, room, draft, SECONDS(1), false).await
    };
    let ends = submit_as(&open(), draft("$sys.a", "x")).await;
    assert_eq!(code(ends), (Code::InvalidTopic, Outcome::NotPlaced));
    let no_rights = Rights {
        subject: Some(Arc::from("nobody")),
        ..Rights::default()
    };
    let ends = submit_as(&no_rights, news("x")).await;
    assert_eq!(code(ends), (Code::Forbidden, Outcome::NotPlaced));
    let large = news(&"x".repeat((64 << 10) + 1));
    assert_eq!(refusal(&stream, large).await, Code::PayloadTooLarge);
    fixture.view.send_replace(Arc::new(View::empty()));
    assert_eq!(refusal(&stream, news("x")).await, Code::NotReady);
    fixture.view.send_replace(Arc::new(crate::testing::view()));
    fixture.edge.drain(SECONDS(1)).await;
    assert_eq!(refusal(&stream, news("x")).await, Code::Draining);
    assert_eq!(cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_responds_to_drafts_in_flight() {
    let (fixture, cluster, stream) = start().await;
    cluster.set_behavior(LeaderBehavior::Ignore);
    let sent = submit(&stream, keyed("news", "sent", "k"));
    reached(&cluster, 1).await;
    fixture.deps.stop.cancel();
    assert_eq!(code(sent.await), (Code::OutcomeUnknown, Outcome::Unknown));
    let late = submit(&stream, news("late"));
    assert_eq!(code(late.await).1, Outcome::Unknown, "nothing hangs");
}

#[tokio::test(start_paused = true)]
async fn a_draft_does_not_retain_the_read_buffer() {
    let (_fixture, cluster, stream) = start().await;
    cluster.set_behavior(LeaderBehavior::ApplySilently);
    let read = Bytes::from(b"POST /v1/publish?topic=news k1 hello".to_vec());
    let mut sliced = news("");
    sliced.content.payload = read.slice(31..);
    sliced.key = Some(Key::new(read.slice(28..30)).unwrap());
    let waiting = submit(&stream, sliced);
    reached(&cluster, 1).await;
    assert!(read.is_unique(), "it lives as long as the draft");
    assert_eq!(cluster.placed("news"), ["hello"]);
    drop(waiting);
}

/// The publisher may have retried on another node long ago, and that deduplication key may have
/// expired.
#[tokio::test(start_paused = true)]
async fn a_process_pause_counts_towards_the_age_of_a_draft() {
    let (fixture, cluster, stream) = start().await;
    let expired = Refusal::for_publish(Code::IdempotencyExpired, "too old");
    cluster.set_behavior(LeaderBehavior::Refuse(expired));
    fixture.deps.backlog.record_tick(fixture.now() + SECONDS(1));
    let early = refusal(&stream, keyed("news", "x", "k")).await;
    assert_eq!(early, Code::IdempotencyExpired);
    fixture.sleep_secs(150).await;
    let late = submit(&stream, keyed("news", "x", "k")).await;
    assert_eq!(code(late), (Code::NotReady, Outcome::NotPlaced));
    assert!(cluster.key_age() >= SECONDS(149));
    assert_eq!(refusal(&stream, news("x")).await, Code::IdempotencyExpired);
}

#[tokio::test(start_paused = true)]
async fn nothing_overtakes_a_temporarily_refused_draft() {
    let (_fixture, cluster, stream) = start().await;
    let send = async |text: &str, in_order| submit_next(&stream, news(text), in_order).await;
    let full = Refusal::for_publish(Code::StorageFull, "no room");
    cluster.set_behavior(LeaderBehavior::Refuse(full));
    let first = send("1", true).await;
    assert_eq!(code(first).0, Code::StorageFull);
    cluster.set_behavior(LeaderBehavior::Serve);
    // These were sent before the publisher saw the refusal.
    for text in ["2", "3"] {
        let behind = send(text, true).await;
        assert_eq!(
            code(behind),
            (Code::StorageFull, Outcome::NotPlaced),
            "{text}"
        );
    }
    for (text, in_order) in [("1", false), ("2", true), ("3", true)] {
        assert!(send(text, in_order).await.is_ok(), "{text}");
    }
    assert_eq!(cluster.placed("news"), ["1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn the_fast_path_overtakes_nothing() {
    let (_fixture, cluster, stream) = start().await;
    let live = |text: &str| draft("live.a", text);
    assert_eq!(offset(submit(&stream, live("1")).await), 1);
    assert_eq!(cluster.received(), 0, "no link was used");
    cluster.elect(Some(NODES[1]));
    let second = submit(&stream, live("2"));
    // This node now leads again, and could append the next draft before the previous one.
    cluster.elect(Some(NODES[0]));
    let third = submit(&stream, live("3"));
    assert_eq!([offset(second.await), offset(third.await)], [2, 3]);
    assert_eq!(cluster.placed("live.a"), ["1", "2", "3"]);

    let in_order = async |text: &str, in_order| submit_next(&stream, live(text), in_order).await;
    let full = Refusal::for_publish(Code::Overloaded, "full");
    cluster.set_behavior(LeaderBehavior::Refuse(full));
    assert_eq!(code(in_order("4", true).await).0, Code::Overloaded);
    cluster.set_behavior(LeaderBehavior::Serve);
    assert_eq!(code(in_order("5", true).await).0, Code::Overloaded);
    let reached = cluster.received();
    assert_eq!(offset(in_order("4", false).await), 4);
    assert_eq!(offset(in_order("5", true).await), 5);
    assert_eq!(
        cluster.received(),
        reached + 1,
        "the last one at once again"
    );
}

/// Submits large messages that get no response, until the next one has to wait.
fn fill_window(fixture: &Fixture, topic: &str) -> Draft {
    fixture.cluster.set_behavior(LeaderBehavior::Ignore);
    let (stream, large) = (
        fixture.edge.publisher().stream(),
        draft(topic, "x".repeat(60_000)),
    );
    while let Some(room) = stream.reserve_next(&large, false).now_or_never() {
        drop(stream.submit(&open(), room.unwrap(), large.clone(), SECONDS(5), false));
    }
    large
}

#[tokio::test(start_paused = true)]
async fn a_message_that_has_waited_too_long_is_refused_with_those_that_must_follow_it() {
    let (fixture, cluster, stream) = start().await;
    let large = fill_window(&fixture, "news");
    stream.limit_wait(SECONDS(1));
    let overloaded = (Code::Overloaded, Outcome::NotPlaced);
    assert_eq!(code(submit_next(&stream, large, true).await), overloaded);

    fixture.edge.publisher().idle().await;
    cluster.set_behavior(LeaderBehavior::default());
    let result = submit_next(&stream, news("behind it"), true).await;
    assert_eq!(code(result), overloaded);
    submit_next(&stream, news("again"), false).await.unwrap();
    submit_next(&stream, news("next"), true).await.unwrap();
    assert_eq!(cluster.placed("news"), ["again", "next"]);
}

#[tokio::test(start_paused = true)]
async fn a_flood_under_one_prefix_does_not_delay_the_other_topics_of_its_credential() {
    let (fixture, _, stream) = start().await;
    fill_window(&fixture, "t.noisy.log");
    let is_admitted = |topic| stream.reserve(&draft(topic, "hi")).now_or_never().is_some();
    // The flood has become a flow of its own only with its last message.
    let noisy = draft("t.noisy.log", "hi");
    let _express = Vec::from_iter(std::iter::from_fn(|| stream.reserve(&noisy).now_or_never()));
    assert!(is_admitted("t.quiet.chat"));
    assert!(!is_admitted("t.noisy.log"));
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_first_message_is_refused_stores_none() {
    let (fixture, _, request) = start().await;
    let large = fill_window(&fixture, "t.noisy.log");
    request.limit_wait(SECONDS(1));
    request.begin(2, 0, None).await.unwrap();
    for message in [large, draft("t.quiet.chat", "hi")] {
        let result = submit_next(&request, message, true).await;
        assert_eq!(code(result), (Code::Overloaded, Outcome::NotPlaced));
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_message_keeps_its_timeout_after_its_request_has_begun() {
    let (fixture, _, request) = start().await;
    let large = fill_window(&fixture, "news");
    let _begun = request.begin(1, 60_000, None).await.unwrap();
    let refusal = request.submit_only(&open(), large, SECONDS(1)).await.err();
    assert_eq!(refusal.map(|why| why.code), Some(Code::Overloaded));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_upload_gives_its_place_to_the_next_request() {
    let (fixture, _, next) = start().await;
    let begin = || {
        fixture
            .edge
            .publisher()
            .stream()
            .begin(1_000, 0, None)
            .now_or_never()
    };
    let mut uploads = Vec::from_iter(std::iter::from_fn(begin).map(Result::unwrap));
    tokio::select! {
        () = uploads[0].receive(std::future::pending()) => unreachable!(),
        begun = next.begin(1_000, 0, None) => assert!(begun.is_ok()),
    }
}
