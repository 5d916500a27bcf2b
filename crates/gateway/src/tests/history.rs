//! `GET /v1/history`, and starting at a time.

use fanfare_core::seek::Before;
use fanfare_rpc::public::{HistoryRange, HistoryRequest};
use serde_json::json;

use super::grpc::{page, request};
use super::*;

/// Publishes the numbers 1 to 5. The first has the time 10:15:30.123, and they are a second apart.
async fn five_seconds(retained: u64) -> (Fixture, impl Fn(u64) -> Position) {
    let fixture = Fixture::start().await;
    fixture.cluster.set_rules("news", retain(retained));
    let mut head = Position::NONE;
    for n in 1..=5 {
        head = fixture.cluster.publish("news", &n.to_string());
        fixture.cluster.advance_wall_clock(1_000);
    }
    (fixture, move |offset| Position::new(head.epoch.0, offset))
}

/// Returns the payloads of a page, `more` and `before`.
async fn history(fixture: &Fixture, query: &str) -> (String, bool, Position) {
    let response = get(fixture, &format!("/v1/history?{query}")).await;
    assert_eq!(response.header("cache-control"), "no-store");
    let page = response.json();
    let items = page["items"].as_array().unwrap().iter();
    (
        items.map(|item| item["data"].as_str().unwrap()).collect(),
        page["more"].as_bool().unwrap(),
        page["before"].as_str().unwrap().parse().unwrap(),
    )
}

#[tokio::test(start_paused = true)]
async fn pages_go_backwards_and_end_without_a_gap() {
    let (fixture, at) = five_seconds(4).await;
    let newest = get(&fixture, "/v1/history?topic=news&limit=1").await.json();
    let polled = get(&fixture, "/v1/poll?topic=news&from=last:1")
        .await
        .json();
    let expected = json!({
        "topic": "news", "items": polled["items"], "more": true, "before": at(5).to_string(),
    });
    assert_eq!(newest, expected);
    let older = history(&fixture, &format!("topic=news&limit=3&before={}", at(5))).await;
    assert_eq!(older, ("432".to_owned(), false, at(2)));

    fixture.cluster.delete_messages("news", [at(5), at(3)]);
    let rest = history(&fixture, "topic=news&limit=2").await;
    assert_eq!(rest, ("42".to_owned(), false, at(2)));
    let (none, more, _) = history(&fixture, "topic=none").await;
    assert_eq!((&*none, more), ("", false));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_time_divides_the_history_in_both_directions() {
    let (fixture, at) = five_seconds(5).await;
    for (time, older) in [
        ("2026-03-01T10:15:00Z", 0),
        ("2026-03-01T10:15:32.123Z", 2),
        ("2026-03-01T11:15:32.124+01:00", 3),
        ("2026-03-01T11:15:33.5%2B01:00", 4),
        ("2030-01-01T00:00:00Z", 5),
    ] {
        let before = history(&fixture, &format!("topic=news&before=time:{time}")).await;
        assert_eq!(before.0, "54321"[5 - older..], "{time}");
        let from = get(&fixture, &format!("/v1/poll?topic=news&from=time:{time}")).await;
        let start = &from.poll().topics[0];
        assert_eq!(start.answer.as_str(), "recovered", "{time}");
        assert_eq!(start.from, Some(at(older as u64)), "{time}");
        assert_eq!(from.items().len(), 5 - older, "{time}");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_time_gives_a_gap_only_if_its_messages_may_be_trimmed() {
    let (fixture, at) = five_seconds(3).await;
    let poll = |time| format!("/v1/poll?topic=news&topic=none&from=time:2026-03-01T10:15:{time}Z");
    let early = get(&fixture, &poll("30")).await;
    assert_eq!(early.items()[0], format!("trimmed {}..{}", at(0), at(2)));
    assert_eq!(early.json()["items"][0]["missed"], json!(null));
    assert_eq!(early.json()["topics"]["none"]["answer"], "latest");
    let late = get(&fixture, &poll("33")).await;
    assert_eq!(
        late.items(),
        [format!("{} 4", at(4)), format!("{} 5", at(5))]
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscribe_frame_starts_at_a_time() {
    let (fixture, at) = five_seconds(5).await;
    let mut socket = Socket::greeted(&fixture, HELLO).await;
    let frame = r#"{"type":"subscribe","id":2,"topic":"news","from":"time:2026-03-01T10:15:34Z"}"#;
    socket.send_json(frame).await;
    assert_eq!(
        subscribed(socket.frame().await),
        ("recovered", Some(at(4)), at(5))
    );
    assert_eq!(socket.one_item().await, format!("{} 5", at(5)));
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn grpc_pages_go_backwards_and_start_at_a_time() {
    let (fixture, at) = five_seconds(4).await;
    for (range, offsets, next) in [
        (HistoryRange::Before(Before::End), [5, 4], 4),
        (HistoryRange::Before(Before::Position(at(4))), [3, 2], 2),
        (HistoryRange::Time(1_772_360_132_000), [3, 4], 4),
    ] {
        let request = HistoryRequest {
            range,
            limit: 2,
            ..request("news", None)
        };
        let response = page(&fixture, request).await;
        let positions = response.page.messages.iter().map(|it| it.position);
        assert_eq!(Vec::from_iter(positions), offsets.map(&at), "{range:?}");
        assert_eq!((response.next, response.page.start), (at(next), at(2)));
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_parameter_is_named() {
    let fixture = Fixture::start().await;
    for (uri, field) in [
        ("history", "topic"),
        ("history?topic=a&topic=b", "topic"),
        ("history?topic=a&limit=0", "limit"),
        ("history?topic=a&limit=1001", "limit"),
        ("history?topic=a&before=latest", "before"),
        ("history?topic=a&before=time:2026-03-01", "before"),
        ("history?topic=a&from=7-1", "from"),
        ("poll?topic=a&from=time:2026-03-01T10:15:30", "from"),
    ] {
        let problem = get(&fixture, &format!("/v1/{uri}")).await.json();
        assert_eq!(problem["code"], "invalid_argument", "{uri}");
        assert_eq!(problem["field"], field, "{uri}");
    }
    fixture.close().await;
}
