//! How each transport reports the end of a topic (E1).

use fanfare_core::cursor::Cursor;
use fanfare_core::end::EndReason::{self, Done, Failed};
use fanfare_core::receipt::Refusal;
use fanfare_edge::testing::LeaderBehavior;
use fanfare_protocol::sse::SseItem;
use fanfare_rpc::public::Event;

use super::*;

const RUN: &str = "run.1";

/// Returns a fixture in which `run.1` is open, and the position of its only message.
async fn running() -> (Fixture, Position) {
    let fixture = Fixture::start().await;
    fixture.cluster.allow_actions();
    let first = fixture.cluster.publish(RUN, "1");
    (fixture, first)
}

#[track_caller]
fn assert_ended(frame: ServerFrame, name: &str, end: EndReason) {
    let ServerFrame::Unsubscribed(frame) = frame else {
        panic!("not the end of a topic: {frame:?}")
    };
    assert_eq!((frame.topic.as_str(), frame.end), (name, Some(end)));
    assert_eq!(frame.code.unwrap().as_str(), "topic_ended");
}

#[tokio::test(start_paused = true)]
async fn a_stream_closes_after_the_last_message_for_live_and_late_readers() {
    for route in ["sse", "tail"] {
        let (fixture, first) = running().await;
        let uri = format!("/v1/{route}?topic={RUN}&from={first}");
        let live = Events::listen(&fixture, &uri).await;
        fixture.until_attached(1).await;
        let last = fixture.cluster.end(RUN, Failed, "bye");
        let late = Events::listen(&fixture, &uri).await;
        for mut events in [live, late] {
            assert_eq!(events.one_item().await, format!("{last} bye"));
            assert_ended(events.frame().await, RUN, Failed);
            if route == "tail" {
                let end = disconnect(events.frame().await);
                assert_eq!(end.code.as_str(), "topic_ended");
            }
            assert!(events.item().await.is_none(), "{route}");
        }
        let refusals = fixture.deps.metrics.refusals.get();
        assert!(refusals.iter().all(|(_, count)| *count == 0));
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_continues_with_its_other_topics_and_keeps_the_ended_one_in_its_cursor() {
    let (fixture, _) = running().await;
    let uri = "/v1/sse?topic=run.1&topic=news";
    let mut events = Events::listen(&fixture, uri).await;
    let last = fixture.cluster.end(RUN, Done, "bye");
    assert_eq!(events.one_item().await, format!("{last} bye"));
    assert_ended(events.frame().await, RUN, Done);
    events.assert_delivers(&fixture, "more").await;
    let cursor: Cursor = events.last_id().parse().unwrap();
    assert_eq!(cursor.get(&topic(RUN)), Some(last));

    let again = Events::open(&fixture, uri, &[("last-event-id", events.last_id())]).await;
    drop((events, again));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_an_event_source_that_has_read_everything_gets_204() {
    let (fixture, first) = running().await;
    let last = fixture.cluster.end(RUN, Done, "bye");
    let [behind, complete] = [first, last].map(|at| cursor_of(&[(RUN, at)]).to_string());
    let uri = "/v1/sse?topic=run.1";
    let browser = get_with(&fixture, uri, &[("last-event-id", &complete)]).await;
    let polyfill = get(&fixture, &format!("{uri}&lastEventId={complete}")).await;
    for response in [browser, polyfill] {
        assert_eq!((response.status, &*response.body), (204, ""));
    }
    let resumed = get_with(&fixture, uri, &[("last-event-id", &behind)]).await;
    assert_contains(&resumed.body, r#""end":"done","content_type""#);
    let by_cursor = get(&fixture, &format!("{uri}&cursor={complete}")).await;
    for response in [resumed, by_cursor, get(&fixture, uri).await] {
        let event = format!("id: {complete}\nevent: $unsubscribed\n");
        assert_contains(&response.body, &event);
        assert!(!response.body.contains("$disconnect"));
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_library_that_resumes_at_the_end_is_not_made_to_reconnect_again() {
    let (fixture, _) = running().await;
    fixture.allow_waiting(7);
    let cursor = cursor_of(&[(RUN, fixture.cluster.end(RUN, Done, "bye"))]);
    let uri = format!("/v1/sse?topic=run.1&heartbeat=5&cursor={cursor}");
    let mut events = Events::listen(&fixture, &uri).await;
    assert_ended(events.frame().await, RUN, Done);
    assert!(matches!(events.item().await, Some(SseItem::Comment)));
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_socket_leaves_each_ended_topic_and_its_cursor_stays_small() {
    let (fixture, _) = running().await;
    let mut socket = Socket::greeted(&fixture, r#"{"type":"hello","cursors":true}"#).await;
    socket.request("subscribe", 1, RUN).await;
    socket.subscribed().await;
    let last = fixture.cluster.end(RUN, Done, "bye");
    assert_eq!(socket.one_item().await, format!("{last} bye"));
    assert_ended(socket.frame().await, RUN, Done);

    let mut cursor = Cursor::default();
    for number in 1..=10 {
        let name = format!("run.{number}");
        if name != RUN {
            fixture.cluster.end(&name, Done, "bye");
        }
        socket.request("subscribe", number + 1, &name).await;
        cursor = socket.subscribed().await.cursor.unwrap().parse().unwrap();
        assert_ended(socket.frame().await, &name, Done);
    }
    let has = |name| cursor.get(&topic(name)).is_some();
    assert_eq!([RUN, "run.2", "run.10"].map(has), [false, true, true]);
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_end_follows_the_gap_of_a_deleted_last_message() {
    let (fixture, first) = running().await;
    let last = fixture.cluster.end(RUN, Failed, "secret");
    fixture.cluster.delete_messages(RUN, [last]);
    let mut events = Events::listen(&fixture, &format!("/v1/sse?topic=run.1&from={first}")).await;
    assert_eq!(events.one_item().await, format!("deleted {first}..{last}"));
    assert_ended(events.frame().await, RUN, Failed);
    let poll = get(&fixture, &format!("/v1/poll?topic=run.1&from={first}")).await;
    assert_eq!(poll.poll().topics[0].end, Some(Failed));
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_poll_has_the_end_once_it_reaches_the_last_position() {
    let (fixture, first) = running().await;
    fixture.allow_waiting(15);
    let poll = async |query: String| {
        let response = get(&fixture, &format!("/v1/poll?topic=run.1&{query}")).await;
        let read = response.poll();
        (read.items.len(), read.topics[0].end)
    };
    let ends = async {
        fixture.until_attached(1).await;
        fixture.cluster.end(RUN, Done, "bye")
    };
    let (waited, last) = tokio::join!(poll(format!("from={first}&wait=25")), ends);
    assert_eq!(waited, (1, Some(Done)));
    assert_eq!(poll("from=earliest&limit=1".to_owned()).await, (1, None));
    assert_eq!(poll(format!("from={first}")).await, (1, Some(Done)));
    assert_eq!(poll(format!("from={last}")).await, (0, Some(Done)));

    // A client that does not know `end` must not poll in a tight loop.
    let begin = fixture.now();
    assert_eq!(poll(format!("from={last}&wait=10")).await, (0, Some(Done)));
    assert!(fixture.now() - begin >= Duration::from_secs(8));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_following_page_loses_its_poller_when_all_its_topics_have_ended() {
    let (fixture, _) = running().await;
    let cursor = cursor_of(&[(RUN, fixture.cluster.end(RUN, Done, "bye"))]);
    let uri = "/v1/poll?topic=run.1&format=html&follow=5";
    let page = get(&fixture, uri).await.body;
    assert!(page.contains(r#"data-end="done""#) && !page.contains("fanfare-poller"));
    // After a 204, htmx would keep the old poller.
    let empty = get(&fixture, &format!("{uri}&cursor={cursor}")).await;
    assert_eq!((empty.status, &*empty.body), (200, ""));
    let mixed = get(&fixture, &format!("{uri}&topic=news")).await;
    assert_contains(&mixed.body, "fanfare-poller");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_grpc_call_ends_with_its_last_topic() {
    let (fixture, _) = running().await;
    fixture.cluster.end(RUN, Done, "bye");
    let mut events = grpc::subscribe(&fixture, vec![grpc::start(RUN, None)]).await;
    let mut next = async || fixture.wait_budget.soon("an event", events.recv()).await;
    assert!(matches!(next().await, Some(Event::Subscribed(_))));
    assert!(matches!(next().await, Some(Event::Ended { end: Done, .. })));
    assert!(matches!(next().await, Some(Event::Disconnect(last)) if last.end == Some(Done)));
    assert_eq!(next().await, None);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_publish_after_the_end_is_a_conflict_and_is_counted_by_its_own_code() {
    let fixture = Fixture::start().await;
    let refusal = Refusal::topic_ended(Failed).as_publish();
    fixture
        .cluster
        .set_behavior(LeaderBehavior::Refuse(refusal));
    let response = fixture.send(post(NEWS), "late").await;
    assert_eq!(response.problem(), "409 topic_ended not_placed give_up");
    assert_eq!(response.json()["end"], "failed");
    let counts = fixture.deps.metrics.refusals.get();
    assert!(counts.contains(&("topic_ended", 1)) && counts.contains(&("expectation_failed", 0)));
    fixture.close().await;
}
