//! Tests of the adapter against a fake cluster. Those with real clients are in `tests/dialects`.

use std::time::Duration;

use axum::body::Body;
use fanfare_core::code::Code;
use fanfare_core::position::Position;
use fanfare_host::within;
use http::Request;
use http_body_util::BodyExt as _;
use serde_json::json;

use super::log::TOPIC;
use super::update::META;
use super::wire::MercureWire;
use super::{Config, HUB_PATH};
use crate::config::{Hidden, Origins};
use crate::testing::{Fixture, assert_contains, call, dialect_router, remote_post, sign_jwt};

async fn start() -> Fixture {
    let mut fixture = Fixture::start().await;
    let config = Config {
        anonymous: true,
        ..Config::default()
    };
    fixture.router = dialect_router(&fixture.gateway, &config);
    fixture
}

/// Gives a fixture a hub that accepts publishers.
fn with_publishers(mut fixture: Fixture, deduplicate: bool) -> Fixture {
    let config = Config {
        publisher_secret: Hidden("secret".to_owned()),
        deduplicate,
        ..Config::default()
    };
    fixture.router = dialect_router(&fixture.gateway, &config);
    fixture
}

/// Returns a POST whose token allows `action` on all topics.
fn signed(action: &str) -> http::request::Builder {
    let token = sign_jwt(&json!({"mercure": {action: ["*"]}}));
    remote_post(HUB_PATH).header("Authorization", format!("Bearer {token}"))
}

/// Gives a fixture a hub at which these pages may publish.
fn with_publish_origins(mut fixture: Fixture, entries: &str) -> Fixture {
    let config = Config {
        publisher_secret: Hidden("secret".to_owned()),
        publish_origins: entries.split_whitespace().map(str::to_owned).collect(),
        ..Config::default()
    };
    fixture.router = dialect_router(&fixture.gateway, &config);
    fixture
}

/// Returns a POST whose cookie allows publishing to all topics.
fn with_cookie() -> http::request::Builder {
    let token = sign_jwt(&json!({"mercure": {"publish": ["*"]}}));
    remote_post(HUB_PATH).header("Cookie", format!("mercureAuthorization={token}"))
}

/// Publishes stored updates as one run.
fn publish(fixture: &Fixture, updates: &[&str]) -> Position {
    fixture
        .cluster
        .publish_as(TOPIC, META.content_type.as_str(), updates)
}

async fn subscribe(fixture: &Fixture, query: &str, last_id: &[u8]) -> Body {
    let request = Request::get(format!("{HUB_PATH}?{query}")).header("Last-Event-ID", last_id);
    call(&fixture.router, request, "").await.into_body()
}

async fn read_through(fixture: &Fixture, stream: &mut Body, wanted: &str) -> String {
    let mut text = String::new();
    let read = async {
        while !text.contains(wanted)
            && let Some(frame) = stream.frame().await
        {
            text += str::from_utf8(frame.unwrap().data_ref().unwrap()).unwrap();
        }
    };
    within(&*fixture.deps.clock, Duration::from_secs(60), read).await;
    assert_contains(&text, wanted);
    text
}

fn data(text: &str) -> String {
    Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix("data: "))).join(" ")
}

#[test]
fn an_invalid_setting_is_reported_by_its_key() {
    let config = Config {
        cookie_name: "a, b".into(),
        publish_origins: vec!["https://app.example/chat".into()],
        issuer: "app\r".into(),
        ..Config::default()
    };
    let mut keys = Vec::new();
    config.validate(&mut |key, _| keys.push(key.to_owned()));
    assert_eq!(
        keys,
        [
            "mercure.cookie_name",
            "mercure.publish_origins",
            "mercure.issuer"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_gets_its_part_of_a_run_and_then_a_cursor_for_the_rest() {
    let fixture = start().await;
    let mut live = subscribe(&fixture, "match_urlpattern=/a/*", b"").await;
    let head = publish(
        &fixture,
        &[
            "topic: /a/1\n\n1",
            "topic: /a/1\n\n2",
            "topic: /a/1\nprivate: on\n\n3",
            "not an update",
            "topic: /b\ntopic: /a/2\n\n5",
            "topic: /b\n\n6",
        ],
    );
    let first = format!("#{}", head.stream_start().next());
    let mut resumed = subscribe(&fixture, "topic=*", first.as_bytes()).await;
    let last = format!("id: #{head}\n");
    assert_eq!(
        data(&read_through(&fixture, &mut resumed, &last).await),
        "2 5 6"
    );
    assert_eq!(
        data(&read_through(&fixture, &mut live, &last).await),
        "{} 1 2 5 {}"
    );
    drop((live, resumed));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_publishers_id_is_found_beyond_the_first_page_in_either_encoding() {
    let fixture = start().await;
    let mut early = subscribe(&fixture, "topic=a", "é".as_bytes()).await;
    read_through(&fixture, &mut early, "unknown_id").await;
    drop(early);
    publish(&fixture, &["topic: a\nid: other\n\nold"; 1_100]);
    publish(&fixture, &["topic: a\nid: é\n\nseen", "topic: a\n\nmissed"]);
    for id in ["é".as_bytes(), b"\xE9"] {
        let mut stream = subscribe(&fixture, "topic=a", id).await;
        assert_eq!(
            data(&read_through(&fixture, &mut stream, "missed").await),
            "missed"
        );
    }
    let request = Request::get(format!("{HUB_PATH}?topic=a&lastEventID=%C3%A9"));
    let response = call(&fixture.router, request, "").await;
    assert_eq!(response.headers()["last-event-id"], "é");
    drop(response);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_with_a_delay_only_after_a_failure() {
    let fixture = start().await;
    for (code, has_delay) in [
        (Code::Internal, true),
        (Code::SlowConsumer, true),
        (Code::SessionExpired, false),
    ] {
        let mut stream = subscribe(&fixture, "topic=a", b"").await;
        read_through(&fixture, &mut stream, "$cursor").await;
        fixture.disconnect_all::<MercureWire>(code).await;
        let rest = stream.collect().await.unwrap().to_bytes();
        assert_eq!(str::from_utf8(&rest).unwrap().contains("retry:"), has_delay);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_equal_update_is_a_retry_only_by_its_key_or_by_the_setting() {
    for (deduplicate, key, stored) in [(false, None, 2), (false, Some("k"), 1), (true, None, 1)] {
        let fixture = with_publishers(Fixture::start().await, deduplicate);
        for _ in 0..2 {
            let mut request = signed("publish");
            if let Some(key) = key {
                request = request.header("Idempotency-Key", key);
            }
            assert_eq!(
                fixture.send(request, "topic=a&id=lamp&data=on").await.body,
                "lamp"
            );
        }
        assert_eq!(fixture.cluster.placed(TOPIC).len(), stored);
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_requests_but_those_of_publishers_count_against_their_address() {
    let fixture = with_publishers(Fixture::with_low_rate().await, false);
    for status in [401, 401, 429] {
        assert_eq!(fixture.send(signed("publish"), "topic=a").await.status, 200);
        assert_eq!(fixture.send(signed("subscribe"), "").await.status, status);
    }
    assert_eq!(fixture.send(remote_post(HUB_PATH), "").await.status, 429);
    let subscriber = fixture.send(signed("publish").method("GET"), "").await;
    assert_contains(&subscriber.body, "rate_limited");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_cookie_publishes_only_from_a_page_that_both_lists_have() {
    const CHAT: &str = "https://chat.example";
    const SHOP: &str = "https://shop.example";
    const OTHER: &str = "https://other.example";
    let origins = Origins::Listed([CHAT, SHOP, "*"].map(str::to_owned).to_vec());
    let mut fixture = Fixture::with(|config| config.http.origins = origins).await;
    let mut published = 0;
    for (entries, origin, referer, status) in [
        ("", Some(CHAT), None, 401),
        (CHAT, Some(CHAT), None, 200),
        (CHAT, None, Some("https://chat.example/rooms?id=1"), 200),
        (CHAT, None, None, 401),
        (CHAT, Some(SHOP), Some(CHAT), 401),
        (CHAT, Some("null"), Some(CHAT), 401),
        (CHAT, None, Some("https://chat.example@other.example/"), 401),
        (OTHER, Some(OTHER), None, 401),
        ("*", Some(SHOP), None, 200),
        ("*", Some(OTHER), None, 401),
        ("*", None, Some(OTHER), 401),
        ("*", None, None, 401),
    ] {
        fixture = with_publish_origins(fixture, entries);
        let mut request = with_cookie();
        for (name, value) in [("Origin", origin), ("Referer", referer)] {
            if let Some(value) = value {
                request = request.header(name, value);
            }
        }
        let response = fixture.send(request, "topic=a").await;
        assert_eq!(response.status, status, "{entries} {origin:?} {referer:?}");
        published += usize::from(status == 200);
    }
    assert_eq!(fixture.cluster.placed(TOPIC).len(), published);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_page_that_publishes_counts_against_its_address() {
    let fixture = with_publish_origins(Fixture::with_low_rate().await, "*");
    for status in [200, 200, 429] {
        let request = with_cookie().header("Origin", "https://edge.example");
        assert_eq!(fixture.send(request, "topic=a").await.status, status);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_update_may_be_as_large_as_max_payload_allows() {
    let fixture = with_publishers(Fixture::start().await, false);
    let send = async |bytes| {
        let form = format!("topic=a&data={}", "%22".repeat(bytes));
        fixture.send(signed("publish"), form).await.status
    };
    assert_eq!(send(70_000).await, 413);
    fixture.allow_large_payloads(TOPIC);
    assert_eq!([send(1_000_000).await, send(1 << 20).await], [200, 413]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_held_cluster_makes_subscribers_and_publishers_try_again() {
    let fixture = start().await;
    fixture.hold();
    let mut stream = subscribe(&fixture, "topic=a", b"earliest").await;
    read_through(&fixture, &mut stream, ": not_ready: the cluster is held").await;
    drop(stream);
    let fixture = with_publishers(fixture, false);
    let response = fixture.send(signed("publish"), "topic=a&data=1").await;
    assert_eq!(response.status, 503, "{}", response.body);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_token_expires_whatever_the_letter_case_of_its_claim() {
    let fixture = with_publishers(Fixture::start().await, false);
    let token = sign_jwt(&json!({"mercure": {"publish": ["*"]}, "Exp": 1}));
    let request = remote_post(HUB_PATH).header("Authorization", format!("Bearer {token}"));
    assert_eq!(fixture.send(request, "topic=a").await.status, 401);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_an_update_that_was_not_stored_gets_503() {
    let fixture = with_publishers(Fixture::start().await, false);
    assert_eq!(fixture.send(signed("publish"), "topic=a").await.status, 200);
    for (code, status) in [
        (Code::Overloaded, 503),
        (Code::OutcomeUnknown, 504),
        (Code::Internal, 500),
    ] {
        fixture.refuse_with(code);
        let response = fixture.send(signed("publish"), "topic=a&topic=b").await;
        assert_eq!(response.status, status);
    }
    fixture.close().await;
}
