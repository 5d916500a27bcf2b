use fanfare_core::code::Code;
use fanfare_core::testing::topic;

use super::*;

fn refusal(detail: &str) -> Refusal {
    Refusal::for_publish(Code::InvalidArgument, detail)
}

fn ids(responses: impl Iterator<Item = DraftResult>) -> Vec<u64> {
    responses.map(|response| response.0).collect()
}

#[test]
fn a_draft_refused_on_arrival_gets_its_response_after_earlier_ones() {
    let (news, chat) = (topic("news"), topic("chat"));
    let mut window = Window::default();
    let first = window.admit(10, news.clone(), 1);
    assert_eq!(window.refuse(11, Some(&news), refusal("bad tags")), None);
    let third = window.admit(12, news.clone(), 1);
    assert_eq!(
        window.refuse(13, Some(&chat), refusal("bad")).unwrap().0,
        13
    );
    assert_eq!(window.refuse(14, None, refusal("no topic")).unwrap().0, 14);
    assert_eq!(ids(window.respond(first, Err(refusal("")))), [10, 11]);
    assert_eq!(ids(window.respond(third, Err(refusal("")))), [12]);
    assert!(window.is_empty());
}

#[test]
fn reading_stops_at_a_thousand_drafts_or_eight_mebibytes() {
    let mut window = Window::default();
    for id in 0..MAX_STREAM_DRAFTS as u64 {
        assert!(window.has_room(), "{id}");
        window.admit(id, topic("news"), 1);
    }
    assert!(!window.has_room());
    assert_eq!(ids(window.respond(0, Err(refusal("")))), [0]);
    assert!(window.has_room());
    window.admit(7, topic("chat"), MAX_STREAM_BYTES);
    assert!(!window.has_room());
}

#[test]
fn ids_are_chosen_by_the_client_and_may_repeat() {
    let mut window = Window::default();
    let first = window.admit(5, topic("a"), 1);
    let second = window.admit(5, topic("a"), 1);
    assert_eq!(ids(window.respond(first, Err(refusal("")))), [5]);
    assert_eq!(ids(window.respond(second, Err(refusal("")))), [5]);
    assert_eq!(window.respond(second, Err(refusal(""))).count(), 0);
}
