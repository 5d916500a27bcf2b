//! Topics that end: their writers, and what their readers skip.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::*;
use crate::testing::ended_json;
use crate::{EndReason, KEEPALIVE};

const SECOND: Duration = Duration::from_secs(1);

/// Returns an ack of a topic whose rule `end_after` is 3 s.
fn ack_with_rule() -> String {
    let mut ack: Value = ack_json("run", 1).parse().unwrap();
    ack["end_after_ms"] = json!(3_000);
    ack.to_string()
}

fn stopped() -> String {
    json!({"code": "topic_ended", "outcome": "not_placed", "advice": "give_up", "end": "stopped"})
        .to_string()
}

/// Starts a node that acks everything but the text `bad`, until the returned flag stops the topic.
fn node() -> (FakeEdge, Arc<AtomicBool>) {
    let is_stopped = Arc::<AtomicBool>::default();
    let flag = is_stopped.clone();
    let edge = FakeEdge::requests(move |_, request| {
        request.respond(|text| match text {
            _ if flag.load(Ordering::SeqCst) => Err(stopped()),
            "bad" => Err(problem("payload_too_large", "give_up")),
            _ => Ok(ack_with_rule()),
        })
    });
    (edge, is_stopped)
}

fn requests_with(edge: &FakeEdge, part: &str) -> usize {
    edge.uris().iter().filter(|uri| uri.contains(part)).count()
}

#[tokio::test(start_paused = true)]
async fn a_run_sends_keepalives_only_while_it_is_silent_and_open() {
    let (edge, _) = node();
    let client = over_http(machine(), &edge);
    let mut run = client.open("run").author("anna").await.unwrap();
    let first = "/v1/publish?topic=run&event=fanfare.keepalive&expect=0-0&author=anna&timeout=5";
    assert_eq!(edge.uris(), [first]);
    for _ in 0..6 {
        run.write("word").await.unwrap();
        sleep(SECOND / 2).await;
    }
    assert_eq!(requests_with(&edge, KEEPALIVE), 1);
    sleep(3 * SECOND).await;
    assert_eq!(
        requests_with(&edge, KEEPALIVE),
        4,
        "one in a third of the rule"
    );

    let signal = run.signal();
    assert_eq!(run.end("").event("usage").await, Ok(EndReason::Done));
    assert_eq!(run.fail("").await, Ok(EndReason::Done));
    assert_eq!(
        run.write("late").await.unwrap_err().code(),
        "invalid_argument"
    );
    sleep(10 * SECOND).await;
    let last = "/v1/publish?topic=run&event=usage&end=done&author=anna&timeout=5";
    assert_eq!(edge.uris().last().unwrap(), last);
    drop(run);
    assert!(!signal.is_cancelled());
}

#[tokio::test(start_paused = true)]
async fn a_stop_reaches_a_silent_run_and_is_no_failure_of_its_client() {
    let (edge, is_stopped) = node();
    let client = over_http(machine(), &edge);
    let mut run = client.open("run").await.unwrap();
    assert_eq!(client.stop("run").await, Ok(EndReason::Stopped));
    is_stopped.store(true, Ordering::SeqCst);
    timeout(2 * SECOND, run.signal().cancelled()).await.unwrap();
    let error = run.write("word").await.unwrap_err();
    assert_error(&error, "topic_ended", Outcome::NotPlaced);
    assert_eq!(error.end(), Some(EndReason::Stopped));
    assert_eq!(run.end("").await, Ok(EndReason::Stopped));
    assert_eq!(requests_with(&edge, "end=done"), 0);

    assert_eq!(client.stop("run").await, Ok(EndReason::Stopped));
    assert_eq!(
        client.open("run").await.err().unwrap().code(),
        "topic_ended"
    );
    assert_eq!(client.close().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_has_lost_a_message_can_only_fail() {
    let (edge, _) = node();
    let mut run = over_http(machine(), &edge).open("run").await.unwrap();
    run.write("bad").await.unwrap();
    run.signal().cancelled().await;
    assert_eq!(run.reason(), None);
    assert_eq!(run.end("").await.unwrap_err().code(), "payload_too_large");
    assert_eq!(run.fail("sorry").await, Ok(EndReason::Failed));
    assert_eq!(requests_with(&edge, "end="), 1);
}

#[tokio::test(start_paused = true)]
async fn a_run_is_aborted_when_it_is_dropped_or_its_client_closes() {
    let (edge, _) = node();
    let client = over_http(machine(), &edge);
    let dropped = client.open("run").await.unwrap().signal();
    assert!(dropped.is_cancelled());
    sleep(10 * SECOND).await;
    assert_eq!(edge.uris().len(), 1, "nothing keeps it open");

    let mut run = client.open("run").await.unwrap();
    client.close().await.unwrap();
    run.signal().cancelled().await;
    assert_eq!(run.write("word").await, Err(Error::Ended));
}

#[tokio::test(start_paused = true)]
async fn a_topic_without_the_rule_cannot_be_opened() {
    let edge = FakeEdge::requests(|_, request| request.ack_all());
    let error = over_http(machine(), &edge).open("run").await.err().unwrap();
    assert_eq!(error.code(), "unsupported");
    assert!(error.to_string().contains("--end-after"), "{error}");
}

fn keepalive(offset: u64) -> Value {
    let mut keepalive = message(offset);
    keepalive["event"] = json!(KEEPALIVE);
    keepalive
}

#[tokio::test(start_paused = true)]
async fn a_subscription_skips_keepalives_and_finishes_with_its_topic() {
    let events = format!(
        "{SUBSCRIBED}{}data: {}\n\nevent: $unsubscribed\ndata: {}\n\n",
        event(41),
        keepalive(42),
        ended_json("news", "abandoned"),
    );
    let edge = FakeEdge::start(move |_| silent_after(&[&events]));
    let client = over_http(machine(), &edge);
    let mut news = client.subscribe("news").await.unwrap();
    let first = news.try_next().await.unwrap().unwrap();
    assert_eq!((first.position(), news.end()), (Position::new(7, 41), None));
    assert_eq!(news.try_next().await, Ok(None));
    assert_eq!(news.end(), Some(EndReason::Abandoned));
    assert_eq!(news.position(), Position::new(7, 42));
    assert_error(
        &news.next().await.unwrap_err(),
        "topic_ended",
        Outcome::None,
    );

    let stream = client.subscribe("news").await.unwrap().into_stream();
    assert_eq!(stream.collect::<Vec<_>>().await, [Ok(first)]);
}

#[tokio::test(start_paused = true)]
async fn a_page_of_keepalives_is_replaced_by_the_messages_before_it() {
    let edge = FakeEdge::routes(|_, uri| {
        if uri.contains("from=last") {
            return poll(&[keepalive(5), keepalive(6)], false, "C");
        }
        poll(
            &[message(1), message(2), message(3), keepalive(4)],
            false,
            "C",
        )
    });
    let page = client(&[&edge]).page("news").last(2).await.unwrap();
    let offsets: Vec<u64> = page
        .items
        .iter()
        .map(|item| item.position().offset.0)
        .collect();
    assert_eq!((offsets, page.more), (vec![2, 3], true));
}
