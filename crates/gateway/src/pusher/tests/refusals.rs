//! A request that has stored some of its events never asks for a repeat.

use fanfare_core::code::Code;
use fanfare_edge::testing::LeaderBehavior;
use serde_json::{Value, json};
use tokio::join;

use super::NEWS;
use super::client::{send_batch, start, trigger};
use crate::testing::{Fixture, assert_contains};

/// Returns events for the channel `news`, whose data are their indexes.
fn events(count: usize) -> Value {
    let event = |index: usize| json!({"channel": "news", "name": "n", "data": index.to_string()});
    (0..count).map(event).collect()
}

/// Starts an app that may publish two events at once, and then one a second.
async fn start_limited() -> Fixture {
    let fixture = start().await;
    fixture.limit_rate("pusher.7.>", 1);
    fixture
}

async fn until_stored(fixture: &Fixture, count: usize) {
    let is_stored = || fixture.cluster.placed(NEWS).len() == count;
    fixture.until("events are stored", is_stored).await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_has_begun_is_completed_in_order_and_the_next_is_refused_as_a_whole() {
    let fixture = start_limited().await;
    assert_eq!(trigger(&fixture, events(5)).await, 200);
    let next = send_batch(&fixture, events(2)).await;
    assert_eq!((next.status, next.header("retry-after")), (429, "1"));
    assert_eq!(fixture.cluster.placed(NEWS), ["0", "1", "2", "3", "4"]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_event_that_the_leader_refuses_is_sent_again() {
    let fixture = start_limited().await;
    let leader = async {
        until_stored(&fixture, 2).await;
        fixture.refuse_with(Code::Overloaded);
        let is_refused = || fixture.cluster.received() > 2;
        fixture.until("an event is refused", is_refused).await;
        fixture.cluster.set_behavior(LeaderBehavior::Serve);
    };
    assert_eq!(join!(trigger(&fixture, events(4)), leader).0, 200);
    assert_eq!(fixture.cluster.placed(NEWS), ["0", "1", "2", "3"]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_cannot_be_completed_gets_424_and_names_what_was_stored() {
    let fixture = start_limited().await;
    let response = send_batch(&fixture, events(20)).await;
    assert_eq!((response.status, response.header("retry-after")), (424, ""));
    let stored = Vec::from_iter(0..fixture.cluster.placed(NEWS).len());
    assert_eq!(response.json()["stored"], json!(stored));
    assert_eq!(response.json()["code"], "rate_limited");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_event_with_an_unknown_outcome_is_neither_repeated_nor_overtaken() {
    let fixture = start_limited().await;
    let leader = async {
        until_stored(&fixture, 2).await;
        fixture.refuse_with(Code::OutcomeUnknown);
    };
    let (response, ()) = join!(send_batch(&fixture, events(4)), leader);
    assert_eq!(response.status, 424);
    let named = "possibly stored: news (batch[2]); not stored: news (batch[3])";
    assert_contains(&response.body, named);
    assert_eq!(fixture.cluster.received(), 3);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_an_ack_gets_503_or_504() {
    let fixture = start().await;
    for (code, status, delay) in [(Code::NoQuorum, 503, "1"), (Code::OutcomeUnknown, 504, "")] {
        fixture.refuse_with(code);
        let response = send_batch(&fixture, events(3)).await;
        assert_eq!(response.status, status);
        assert_eq!(response.header("retry-after"), delay);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_waits_for_most_of_its_timeout() {
    let fixture = start().await;
    let request = trigger(&fixture, events(100));
    assert_eq!(fixture.after_waiting(3_900, request).await, 200);
    fixture.close().await;
}
