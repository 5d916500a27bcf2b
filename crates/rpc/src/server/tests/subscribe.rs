//! Tests for the `Subscriber` and `History` services.

use fanfare_core::end::EndReason;
use fanfare_core::gap::Page;
use fanfare_core::state::{State, StateRequest};
use pb::history_client::HistoryClient;
use pb::start::At::{After, Last, Latest};
use pb::subscribe_response::Event;
use pb::subscriber_client::SubscriberClient;

use super::*;
use crate::public::{History, HistoryPage, HistoryRequest};

impl History for Arc<Script> {
    fn page(&self, _caller: Caller, request: HistoryRequest) -> Reply<HistoryPage> {
        assert_eq!(request.limit, 100);
        let page = Page {
            gap: Some(gap()),
            start: Position::new(7, 10),
            ..testing::page(vec![message(10)], Position::new(7, 12))
        };
        let page = HistoryPage {
            page,
            next: Position::new(7, 10),
            more: true,
        };
        std::future::ready(Ok(page)).boxed()
    }

    fn state(&self, _caller: Caller, request: StateRequest) -> Reply<State> {
        assert_eq!(request.prefix, "m");
        let state = State {
            resumed: testing::resumed(Answer::Latest, Position::new(7, 12)),
            values: vec![message(11), message(10)],
        };
        std::future::ready(Ok(state)).boxed()
    }
}

/// Returns the last events of a session whose only topic has ended.
pub(super) fn ended_session() -> mpsc::Receiver<crate::public::Event> {
    use crate::public::Event;
    let why = Refusal::topic_ended(EndReason::Stopped);
    let ended = Event::Ended {
        topic: topic("run"),
        end: EndReason::Stopped,
        cursor: "C12".to_owned(),
    };
    let disconnect = Event::Disconnect(Disconnect {
        code: why.code,
        advice: Advice::GiveUp,
        retry_after_ms: None,
        cursor: Some("C12".to_owned()),
        detail: why.detail,
        end: why.end,
    });
    let (tx, rx) = mpsc::channel(2);
    for event in [ended, disconnect] {
        tx.try_send(event).unwrap();
    }
    rx
}

fn start(name: &str) -> pb::Start {
    pb::Start {
        topic: name.to_owned(),
        ..Default::default()
    }
}

fn of(topics: Vec<pb::Start>) -> pb::SubscribeRequest {
    pb::SubscribeRequest {
        topics,
        ..Default::default()
    }
}

async fn subscribe(
    public: &Public,
    request: pb::SubscribeRequest,
) -> Result<tonic::Streaming<pb::SubscribeResponse>, tonic::Status> {
    let mut client = SubscriberClient::new(public.channel.clone());
    Ok(client.subscribe(request).await?.into_inner())
}

fn items(event: Option<Event>) -> pb::Items {
    match event {
        Some(Event::Items(items)) => items,
        other => panic!("not items: {other:?}"),
    }
}

fn offsets(items: &pb::Items) -> Vec<u64> {
    let offset = |item: &pb::Item| match &item.item {
        Some(pb::item::Item::Message(message)) => message.position.unwrap().offset,
        other => panic!("not a message: {other:?}"),
    };
    items.items.iter().map(offset).collect()
}

#[tokio::test(start_paused = true)]
async fn a_session_receives_subscribed_items_and_disconnect() {
    let public = public().await;
    let request = of(vec![start("news")]);
    let mut events = subscribe(&public, request).await.unwrap();
    let mut next = async || {
        events
            .message()
            .await
            .map(|response| response.unwrap().event)
    };
    let Some(Event::Subscribed(subscribed)) = next().await.unwrap() else {
        panic!("the subscribe result comes first");
    };
    assert_eq!(subscribed.answer(), pb::Answer::Gap);
    assert_eq!((subscribed.from, subscribed.head), (at(2), at(12)));
    assert_eq!(subscribed.cursor, "C2");

    let gap = items(next().await.unwrap());
    let Some(pb::item::Item::Gap(gap)) = &gap.items[0].item else {
        panic!("the gap comes before the messages");
    };
    assert_eq!(
        (gap.reason(), gap.by()),
        (pb::GapReason::Trimmed, pb::TrimmedBy::Age)
    );
    assert_eq!((gap.topic.as_str(), gap.missed), ("news", Some(7)));

    let cut = items(next().await.unwrap());
    assert_eq!((offsets(&cut), cut.cursor.as_str()), (vec![11], ""));
    let whole = items(next().await.unwrap());
    assert_eq!(
        (offsets(&whole), whole.cursor.as_str()),
        (vec![10, 11, 12], "C12")
    );
    let Some(pb::item::Item::Message(message)) = &whole.items[0].item else {
        panic!("not a message");
    };
    assert_eq!(message.payload, Bytes::from_static(b"m10"));
    assert_eq!(message.time.unwrap().seconds, 1);

    assert_eq!(
        next().await.unwrap(),
        Some(Event::Heartbeat(pb::Heartbeat::default()))
    );
    let Some(Event::Disconnect(end)) = next().await.unwrap() else {
        panic!("the stream ended without a disconnect event");
    };
    assert_eq!(
        (end.code.as_str(), end.advice.as_str()),
        ("draining", "reroute")
    );
    assert_eq!(
        (end.retry_after_ms, end.cursor.as_str()),
        (Some(400), "C12")
    );
    let status = next().await.unwrap_err();
    let refusal = refusal_in(&status);
    assert_eq!(status.code(), tonic::Code::Unavailable);
    assert_eq!(
        (refusal.code, refusal.outcome, refusal.retry_after_ms),
        (Code::Draining, Outcome::None, Some(400))
    );
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_are_refused_with_their_field() {
    let public = public().await;
    let since = |at| {
        of(vec![pb::Start {
            at: Some(at),
            ..start("news")
        }])
    };
    let min = pb::Start {
        min_position: at(1),
        ..start("b")
    };
    let (mut cursor, mut heartbeat) = (of(vec![start("news")]), of(vec![start("news")]));
    cursor.cursor = "AQHOpqnA".to_owned();
    heartbeat.heartbeat_ms = 4_999;
    let bad_name = of(vec![start("news"), start("a b")]);
    let invalid = Code::InvalidArgument;
    let cases = [
        (of(Vec::new()), invalid, "topics"),
        (bad_name, Code::InvalidTopic, "topics[1].topic"),
        (of(vec![start("a"), start("a")]), invalid, "topics[1].topic"),
        (since(Last(0)), invalid, "topics[0].last"),
        (since(Last(1_001)), invalid, "topics[0].last"),
        (
            since(After(Position::NONE.into())),
            invalid,
            "topics[0].after",
        ),
        (since(Latest(false)), invalid, "topics[0].latest"),
        (of(vec![start("a"), min]), invalid, "topics[1].min_position"),
        (cursor, Code::BadCursor, "cursor"),
        (heartbeat, invalid, "heartbeat_ms"),
    ];
    for (request, code, field) in cases {
        let status = subscribe(&public, request).await.unwrap_err();
        assert_invalid(&status, field, (code, Outcome::None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_session_says_which_topic() {
    let public = public().await;
    let request = of(vec![start("vault")]);
    let status = subscribe(&public, request).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::PermissionDenied);
    assert_eq!(refusal_in(&status).topic, Some(topic("vault")));
}

#[tokio::test(start_paused = true)]
async fn a_page_has_its_gap_first_and_a_cursor_to_continue_from() {
    let public = public().await;
    let mut client = HistoryClient::new(public.channel.clone());
    let request = pb::PageRequest {
        topic: "news".to_owned(),
        ..Default::default()
    };
    let page = client.page(request.clone()).await.unwrap().into_inner();
    assert!(matches!(page.items[0].item, Some(pb::item::Item::Gap(_))));
    assert!(matches!(
        page.items[1].item,
        Some(pb::item::Item::Message(_))
    ));
    assert_eq!(page.next, at(10));
    assert!(page.more);
    let with = |change: fn(&mut pb::PageRequest)| {
        let mut request = request.clone();
        change(&mut request);
        request
    };
    for (bad, field) in [
        (with(|bad| bad.limit = 1_001), "limit"),
        (with(|bad| bad.wait_ms = 50_001), "wait_ms"),
        (with(|bad| bad.topic.clear()), "topic"),
    ] {
        assert_eq!(bad_field(client.page(bad)).await, field);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_the_last_topic_is_followed_directly_by_the_status() {
    let public = public().await;
    let mut events = subscribe(&public, of(vec![start("run")])).await.unwrap();
    let Some(Event::Ended(ended)) = events.message().await.unwrap().unwrap().event else {
        panic!("the end is not reported");
    };
    assert_eq!(ended.end(), pb::EndReason::Stopped);
    let status = events.message().await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::FailedPrecondition);
    assert_eq!(refusal_in(&status).end, Some(EndReason::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_state_keeps_its_order_and_has_the_cursor_of_its_head() {
    let public = public().await;
    let mut client = HistoryClient::new(public.channel.clone());
    let mut request = pb::StateRequest {
        topic: "news".to_owned(),
        prefix: "m".to_owned(),
        ..Default::default()
    };
    let state = ok(client.state(request.clone())).await;
    let positions = Vec::from_iter(state.values.iter().map(|value| value.position));
    assert_eq!((positions, state.head), (vec![at(11), at(10)], at(12)));
    let cursor: fanfare_core::cursor::Cursor = state.cursor.parse().unwrap();
    assert_eq!(cursor.get(&topic("news")), Some(Position::new(7, 12)));
    request.name = "m1".to_owned();
    assert_eq!(bad_field(client.state(request)).await, "prefix");
}
