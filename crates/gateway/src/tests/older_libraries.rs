//! The end of a topic, for the libraries of version 0.1 and for clients that resemble them.

use fanfare_core::end::EndReason::Done;
use fanfare_protocol::sse::SseItem;
use fanfare_rpc::public::{Caller, Event, SubscribeRequest, Subscriber as _};

use super::*;

const UNUSED_ID: Option<u64> = Some(9_007_199_254_740_991);

/// Returns a fixture in which `run.1` has ended.
async fn ended() -> Fixture {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(60);
    fixture.cluster.allow_actions();
    fixture.cluster.end("run.1", Done, "bye");
    fixture
}

/// Returns the `id` of a frame that reports the end, or `None` for a heartbeat.
fn notice(frame: &ServerFrame) -> Option<Option<u64>> {
    let ServerFrame::Unsubscribed(frame) = frame else {
        assert_eq!(*frame, ServerFrame::Heartbeat);
        return None;
    };
    assert_eq!(frame.end, Some(Done));
    Some(frame.id)
}

#[tokio::test(start_paused = true)]
async fn a_socket_is_told_of_the_end_unless_it_names_an_older_library() {
    let fixture = ended().await;
    for (members, expected) in [
        (r#""cursors":true,"client":"fanfare-client/0.1.0""#, None),
        (
            r#""cursors":true,"client":"fanfare-client/0.10.0""#,
            Some(None),
        ),
        (r#""cursors":true,"client":"shop/0.1.0""#, Some(None)),
        (r#""client":"fanfare/0.1.0""#, Some(UNUSED_ID)),
        (r#""id":1"#, Some(UNUSED_ID)),
    ] {
        let hello = format!(r#"{{"type":"hello","heartbeat_ms":5000,{members}}}"#);
        let mut socket = Socket::greeted(&fixture, &hello).await;
        socket.request("subscribe", 2, "run.1").await;
        socket.subscribed().await;
        assert_eq!(notice(&socket.frame().await), expected, "{members}");
        socket.close().await;
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_told_of_the_end_unless_its_headers_are_those_of_an_older_library() {
    let fixture = ended().await;
    let [older, newer, curl] =
        ["fanfare-client/0.1.0", "fanfare-client/0.2.0", "curl/8.0"].map(|it| ("user-agent", it));
    let [lines, events] = ["application/x-ndjson", "text/event-stream"].map(|it| ("accept", it));
    for (route, headers, expected) in [
        ("tail?heartbeat=5&", &[older, lines][..], None),
        ("tail?heartbeat=5&", &[lines], None),
        ("tail?heartbeat=5&", &[newer, lines], Some(None)),
        ("tail?heartbeat=5&", &[curl, lines], Some(None)),
        ("tail?", &[lines], Some(None)),
        ("sse?heartbeat=5&", &[curl], Some(UNUSED_ID)),
        ("sse?heartbeat=5&", &[events], Some(None)),
        ("sse?", &[curl], Some(None)),
    ] {
        let mut stream = Events::open(&fixture, &format!("/v1/{route}topic=run.1"), headers).await;
        stream.subscribed().await;
        assert_eq!(
            notice(&stream.frame().await),
            expected,
            "{route} {headers:?}"
        );
    }
    let mut stream = Events::open(&fixture, "/v1/sse?heartbeat=5&topic=run.1", &[older]).await;
    stream.subscribed().await;
    assert!(matches!(stream.item().await, Some(SseItem::Comment)));
    drop(stream);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_call_that_may_be_from_an_older_library_stays_open() {
    let fixture = ended().await;
    for (agent, client, is_told, closes) in [
        ("fanfare/0.1.0 tonic/0.14.9", None, false, false),
        ("fanfare/0.2.0 tonic/0.14.9", None, true, true),
        ("tonic/0.14.9", None, true, false),
        ("tonic/0.14.9", Some("shop"), true, true),
    ] {
        let caller = Caller {
            agent: Some(agent.to_owned()),
            ..Caller::default()
        };
        let request = SubscribeRequest {
            topics: vec![grpc::start("run.1", None)],
            heartbeat: Some(Duration::from_secs(5)),
            cursors: true,
            client: client.map(str::to_owned),
            ..SubscribeRequest::default()
        };
        let mut events = fixture.grpc.subscribe(caller, request).await.unwrap();
        let mut next = async || fixture.wait_budget.soon("an event", events.recv()).await;
        assert!(matches!(next().await, Some(Event::Subscribed(_))));
        assert_eq!(
            matches!(next().await, Some(Event::Ended { .. })),
            is_told,
            "{agent}"
        );
        assert_eq!(
            matches!(next().await, Some(Event::Disconnect(_))),
            closes,
            "{agent}"
        );
    }
    fixture.close().await;
}
