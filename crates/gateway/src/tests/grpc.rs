//! Tests of the services behind the public gRPC API, called directly.

use fanfare_core::gap::{Answer, Since};
use fanfare_core::presence::Join;
use fanfare_rpc::items;
use fanfare_rpc::public::{
    Caller, Event, History as _, HistoryPage, HistoryRange, HistoryRequest, Start,
    SubscribeRequest, Subscriber as _,
};
use tokio::sync::mpsc;

use super::signed_in::SignedIn;
use super::*;

pub(super) fn start(topic: &str, since: Option<Since>) -> Start {
    Start {
        topic: topic.parse().unwrap(),
        since: since.map(Into::into),
        min_position: None,
    }
}

pub(super) async fn subscribe(fixture: &Fixture, topics: Vec<Start>) -> mpsc::Receiver<Event> {
    let request = SubscribeRequest {
        topics,
        ..SubscribeRequest::default()
    };
    let service = &fixture.grpc;
    let response = service.subscribe(Caller::default(), request);
    fixture
        .wait_budget
        .soon("an answer", response)
        .await
        .unwrap()
}

pub(super) async fn page(fixture: &Fixture, request: HistoryRequest) -> HistoryPage {
    fixture.grpc.page(Caller::default(), request).await.unwrap()
}

async fn next(fixture: &Fixture, events: &mut mpsc::Receiver<Event>) -> Option<Event> {
    fixture.wait_budget.soon("an event", events.recv()).await
}

pub(super) fn request(topic: &str, after: Option<Position>) -> HistoryRequest {
    let topic = topic.parse().unwrap();
    HistoryRequest {
        topic,
        range: after.map_or(HistoryRange::Earliest, HistoryRange::After),
        limit: 10,
        min_position: None,
        wait: Duration::ZERO,
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_receives_responses_items_and_the_end() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish("news", "1");
    let mut events = subscribe(&fixture, vec![start("news", None)]).await;
    let Some(Event::Subscribed(response)) = next(&fixture, &mut events).await else {
        panic!()
    };
    assert_eq!((response.answer, response.head), (Answer::Latest, head));
    let at = fixture.cluster.publish("news", "2");
    let Some(Event::Items(items)) = next(&fixture, &mut events).await else {
        panic!()
    };
    assert!(items.cursor.is_some());
    let page = page(&fixture, request("news", Some(head))).await.page;
    let expected = items::encode_messages(&topic("news"), page.messages.iter().map(AsRef::as_ref));
    assert_eq!(items.encoded, *expected.bytes());
    assert_eq!(page.messages[0].position, at);
    assert_eq!(page.messages[0].content.payload, "2");

    let ended = async {
        let Some(Event::Disconnect(end)) = next(&fixture, &mut events).await else {
            panic!()
        };
        assert_eq!(end.code.as_str(), "draining");
        assert_eq!(next(&fixture, &mut events).await, None);
    };
    tokio::join!(fixture.edge.drain(Duration::from_secs(1)), ended);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_unread_call_loses_nothing_and_a_dropped_one_is_cleaned_up() {
    let fixture = Fixture::start().await;
    let mut events = subscribe(&fixture, vec![start("news", None)]).await;
    let mut cursors = Vec::new();
    for n in 0..500 {
        fixture.cluster.publish("news", &n.to_string());
        fixture.deps.clock.sleep(Duration::from_millis(1)).await;
    }
    let last = fixture.cluster.publish("news", "last");

    let mut at = Position::NONE;
    while at < last {
        match next(&fixture, &mut events).await.unwrap() {
            Event::Items(items) => {
                let cursor: fanfare_core::cursor::Cursor = items.cursor.unwrap().parse().unwrap();
                at = cursor.get(&topic("news")).unwrap();
                cursors.push(at);
            }
            Event::Subscribed(_)
            | Event::Heartbeat
            | Event::PatternSubscribed { .. }
            | Event::Ended { .. }
            | Event::Cursor(_) => {}
            Event::Disconnect(end) => panic!("{end:?}"),
        }
    }
    assert!(cursors.is_sorted());
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn history_comes_in_pages_and_waits_on_request() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish_numbers("news", 1..=25);
    let (mut after, mut sizes) = (None, Vec::new());
    loop {
        let response = page(&fixture, request("news", after)).await;
        sizes.push(response.page.messages.len());
        after = Some(response.next);
        if !response.more {
            break;
        }
    }
    assert_eq!((sizes, after), (vec![10, 10, 5], Some(head)));

    let waiting = HistoryRequest {
        wait: Duration::from_secs(30),
        ..request("news", Some(head))
    };
    let waited = page(&fixture, waiting);
    let published = async {
        fixture.sleep_secs(3).await;
        fixture.cluster.publish("news", "26")
    };
    let (response, at) = tokio::join!(waited, published);
    assert_eq!(response.next, at);

    fixture.cluster.delete("news");
    let gone = page(&fixture, request("news", Some(at))).await;
    assert_eq!(
        gone.page.gap.map(|gap| (gap.from, gap.to)),
        Some((at, gone.next))
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_waiting_page_reports_the_current_start_of_the_history() {
    let fixture = Fixture::start().await;
    fixture.cluster.set_rules("news", retain(3));
    fixture.cluster.publish("news", "1");
    // This node has had a reader of the topic since then.
    let mut events = subscribe(&fixture, vec![start("news", None)]).await;
    next(&fixture, &mut events).await.unwrap();
    let seen = fixture.cluster.publish_numbers("news", 2..=8);
    next(&fixture, &mut events).await.unwrap();
    let head = fixture.cluster.publish("news", "9");
    next(&fixture, &mut events).await.unwrap();
    for wait in [Duration::ZERO, Duration::from_secs(30)] {
        let request = HistoryRequest {
            wait,
            ..request("news", Some(seen))
        };
        let response = page(&fixture, request).await;
        assert_eq!((response.page.messages.len(), response.next), (1, head));
        assert_eq!(response.page.start.offset.0, 7, "{wait:?}");
    }
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_topic_is_refused_before_anything_is_attached() {
    let fixture = Fixture::start().await;
    let topics = vec![start("news", None), start("$vault", None)];
    let request = SubscribeRequest {
        topics,
        ..SubscribeRequest::default()
    };
    let refused = fixture.grpc.subscribe(Caller::default(), request).await;
    assert_eq!(refused.unwrap_err().code.as_str(), "invalid_topic");
    assert_eq!(fixture.cluster.attach_requests().len(), 0);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_topic_is_reported_before_invalid_join_data() {
    let user = SignedIn::start().await;
    for (topic, code) in [("secrets", "forbidden"), ("news", "invalid_argument")] {
        let join = Join {
            topic: topic.parse().unwrap(),
            data: Some("{bad".to_owned()),
            member: None,
            guest: false,
            data_age_ms: 0,
            data_set_ms: None,
        };
        let request = SubscribeRequest {
            topics: vec![start(topic, None)],
            joins: vec![join],
            ..SubscribeRequest::default()
        };
        let refused = user.fixture.grpc.subscribe(user.caller(), request).await;
        assert_eq!(refused.unwrap_err().code.as_str(), code);
    }
    user.fixture.close().await;
}
