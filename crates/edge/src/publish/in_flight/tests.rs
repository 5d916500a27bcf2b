use fanfare_core::testing::topic;

use super::*;

#[test]
fn nothing_overtakes_a_draft_in_flight() {
    let (stream, news) = (InFlight::default(), topic("news"));
    assert!(stream.is_clear(&news));
    let (first, second) = (stream.sent(&news), stream.sent(&news));
    stream.on_response(&news, second, true, true);
    assert!(!stream.is_clear(&news));
    stream.on_response(&news, first, true, true);
    assert!(stream.is_clear(&news));
}

#[test]
fn after_a_refusal_drafts_go_through_the_leader_until_a_later_one_is_placed() {
    let (stream, news) = (InFlight::default(), topic("news"));
    let (first, second) = (stream.sent(&news), stream.sent(&news));
    stream.on_response(&news, second, false, true);
    stream.on_response(&news, first, true, true);
    assert!(!stream.is_clear(&news), "the second may hold others");
    assert!(stream.is_clear(&topic("chat")));
    let unacked = stream.sent(&news);
    stream.on_response(&news, unacked, true, false);
    assert!(!stream.is_clear(&news), "it was not held itself");
    let next = stream.sent(&news);
    stream.on_response(&news, next, true, true);
    assert!(stream.is_clear(&news));
}

#[test]
fn refusals_are_remembered_within_a_bound() {
    let stream = InFlight::default();
    for n in 0..=MAX_REFUSED + 5 {
        let topic = topic(&format!("t{n}"));
        let number = stream.sent(&topic);
        stream.on_response(&topic, number, false, true);
    }
    assert!(stream.refused.lock().topics.is_empty());
    assert!(!stream.is_clear(&topic("t0")));
}
