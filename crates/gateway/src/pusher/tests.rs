//! Tests of the adapter against a fake cluster. Those with real clients are in `tests/dialects`.

mod client;
mod refusals;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::{Revocations, Revoked};
use fanfare_core::testing::{retain, retain_age};
use fanfare_edge::testing::NODES;
use serde_json::json;

use super::wire::PusherWire;
use crate::dialect::Dialect as _;
use crate::testing::{Fixture, remote_post};
use client::{Client, config, configure, sign, start, trigger};

const NEWS: &str = "pusher.7.news";

#[test]
fn an_incomplete_or_repeated_app_is_reported_by_its_key() {
    assert!(!config(json!({"watchlists": true})).is_enabled());
    let app = json!({"app_id": "b", "key": "b", "secret": "s"});
    let mut keys = Vec::new();
    config(json!({"app_id": "a.b", "client_event_rate": 201, "allowed_origins": ["a/b"], "apps": [app, app]}))
        .check(&mut |key, _| keys.push(key.replace("pusher.", "")));
    assert_eq!(
        keys.join(" "),
        "secret client_event_rate app_id key allowed_origins apps[1].app_id apps[1].key"
    );
}

#[test]
fn mistakes_in_the_webhook_settings_are_reported_by_their_keys() {
    let app = json!({"app_id": "b", "key": "b", "secret": "s", "webhook_url": "/hook", "webhook_events": ["joined"]});
    let mut keys = Vec::new();
    config(json!({"webhook_url": "http://127.0.0.1/", "apps": [app]}))
        .check(&mut |key, _| keys.push(key.replace("pusher.", "")));
    assert_eq!(
        keys.join(" "),
        "webhook_url apps[0].webhook_url apps[0].webhook_events"
    );
}

#[tokio::test(start_paused = true)]
async fn a_bad_handshake_is_refused_after_the_upgrade() {
    let fixture = start().await;
    for (path, code) in [
        ("/app/other?protocol=7", 4001),
        ("/app/key?protocol=4", 4007),
    ] {
        Client::dial(&fixture, path).await.expect_close(code).await;
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_serve_a_channel_makes_its_clients_reconnect() {
    let fixture = start().await;
    fixture.allow_waiting(15);
    let mut client = Client::connect(&fixture).await;
    client.subscribe(json!({"channel": "news"})).await;
    fixture.cut_off(&[NEWS]);
    client.expect_close(4100).await;
    // A client that comes back would not reconnect after an error of its subscription.
    let mut client = Client::connect(&fixture).await;
    client
        .send("pusher:subscribe", json!({"channel": "news"}))
        .await;
    client.expect_close(4100).await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_held_cluster_makes_clients_and_backends_try_again() {
    let fixture = start().await;
    fixture.hold();
    let client = Client::dial(&fixture, "/app/key?protocol=7").await;
    assert_eq!(client.close_code().await, 4100);
    let batch = json!([{"channel": "news", "name": "a", "data": "1"}]);
    assert_eq!(trigger(&fixture, batch).await, 503);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_signature_is_valid_for_one_connection_and_errors_leave_it_open() {
    let fixture = start().await;
    let (mut anna, mut ben) = (
        Client::connect(&fixture).await,
        Client::connect(&fixture).await,
    );
    let auth = format!("key:{}", sign(&format!("{}:private-a", anna.id)));
    let request = json!({"channel": "private-a", "auth": auth});
    anna.subscribe(request.clone()).await;
    ben.send("pusher:subscribe", request).await;
    assert_eq!(ben.expect("pusher:subscription_error").await["status"], 401);
    for data in [json!(7), json!("x".repeat(300_000))] {
        ben.send("pusher:subscribe", data).await;
        assert!(ben.expect("pusher:error").await["code"].is_null());
    }
    ben.subscribe(json!({"channel": "news"})).await;
    drop((anna, ben));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_waits_for_a_leader_and_then_makes_the_client_reconnect() {
    let fixture = start().await;
    fixture.allow_waiting(20);
    let mut client = Client::connect(&fixture).await;
    fixture.cluster.elect(None);
    client
        .send("pusher:subscribe", json!({"channel": "news"}))
        .await;
    fixture.sleep_secs(7).await;
    fixture.cluster.elect(Some(NODES[0]));
    client
        .expect("pusher_internal:subscription_succeeded")
        .await;
    fixture.cluster.elect(None);
    client
        .send("pusher:subscribe", json!({"channel": "sports"}))
        .await;
    client.expect_close(4100).await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_position_is_sent_only_where_counting_would_be_wrong() {
    let fixture = start().await;
    let from = fixture.cluster.publish(NEWS, "0");
    let events = [
        ("a", ""),
        ("own", "1.2"),
        ("client-b", ""),
        ("c", "1.3"),
        ("d", ""),
    ];
    let batch = events
        .map(|(name, id)| json!({"channel": "news", "name": name, "data": "1", "socket_id": id}));
    assert_eq!(trigger(&fixture, json!(batch)).await, 200);
    let mut client = Client::connect(&fixture).await;
    let resume = json!({"from": from.to_string(), "was": ["1.2"]});
    client
        .subscribe(json!({"channel": "news", "fanfare": resume}))
        .await;
    assert_eq!(client.position().await, from);
    client.expect("a").await;
    assert_eq!(client.position().await.offset.0, 3);
    client.expect("client-b").await;
    assert_eq!(client.position().await.offset.0, 4);
    client.expect("c").await;
    client.expect("d").await;
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_position_passes_a_gap_only_after_the_gap_was_sent() {
    let fixture = start().await;
    fixture.cluster.set_rules(NEWS, retain(1));
    let from = fixture.cluster.publish(NEWS, "1");
    let head = fixture.cluster.publish_numbers(NEWS, 2..=4);
    let mut client = Client::connect(&fixture).await;
    client
        .subscribe(json!({"channel": "news", "fanfare": {"from": from.to_string()}}))
        .await;
    assert_eq!(client.position().await, from);
    assert_eq!(client.expect("pusher:gap").await["topic"], "news");
    assert_eq!(client.position().await, head.before());
    assert_eq!(client.expect("message").await, 4);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_repeated_subscribe_succeeds_without_repeating_the_cached_event() {
    let fixture = start().await;
    let head = fixture.cluster.publish_numbers("pusher.7.cache-a", 1..=2);
    let mut client = Client::connect(&fixture).await;
    let request = json!({"channel": "cache-a", "fanfare": {}});
    client.subscribe(request.clone()).await;
    assert_eq!(client.position().await, head.before());
    assert_eq!(client.expect("message").await, 2);
    client.subscribe(request).await;
    assert_eq!(client.position().await, head);
    fixture.cluster.publish("pusher.7.cache-a", "3");
    assert_eq!(client.expect("message").await, 3);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_cache_channel_whose_event_has_expired_reports_a_miss() {
    let fixture = start().await;
    fixture.cluster.set_rules(">", retain_age(60));
    fixture.cluster.publish("pusher.7.cache-a", "1");
    fixture.cluster.pass_an_hour();
    let mut client = Client::connect(&fixture).await;
    client.subscribe(json!({"channel": "cache-a"})).await;
    client.expect("pusher:cache_miss").await;
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn one_invalid_event_refuses_its_whole_batch() {
    let fixture = start().await;
    let batch =
        ["valid", "pusher:error"].map(|name| json!({"channel": "news", "name": name, "data": ""}));
    assert_eq!(trigger(&fixture, json!(batch)).await, 400);
    assert_eq!(fixture.cluster.received(), 0);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_internal_error_or_an_expired_session_lets_the_client_reconnect() {
    let fixture = start().await;
    for (code, close_code) in [(Code::Internal, 4100), (Code::SessionExpired, 4200)] {
        let client = Client::connect(&fixture).await;
        fixture.disconnect_all::<PusherWire>(code).await;
        client.expect_close(close_code).await;
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_gets_4100() {
    let fixture = start().await;
    let mut client = Client::connect(&fixture).await;
    client.subscribe(json!({"channel": "news"})).await;
    fixture.overwhelm(NEWS).await;
    assert_eq!(client.close_code().await, 4100);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_requests_without_a_valid_signature_count_against_their_address() {
    let fixture = configure(Fixture::with_low_rate().await, json!({}));
    let batch = json!([{"channel": "news", "name": "n", "data": "1"}]);
    for status in [401, 401, 429] {
        assert_eq!(trigger(&fixture, batch.clone()).await, 200);
        let unsigned = fixture.send(remote_post("/apps/7/events"), "{}").await;
        assert_eq!(unsigned.status, status);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn max_payload_applies_to_each_channel_and_one_excess_refuses_the_request() {
    let fixture = start().await;
    fixture.allow_large_payloads(NEWS);
    let event = |channel| json!({"channel": channel, "name": "n", "data": "x".repeat(1 << 20)});
    assert_eq!(
        trigger(&fixture, json!([event("news"), event("other")])).await,
        413
    );
    assert_eq!(trigger(&fixture, json!([event("news")])).await, 200);
    assert_eq!(fixture.cluster.placed(NEWS).len(), 1);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_signature_that_may_predate_a_revocation_needs_a_new_connection() {
    let fixture = start().await;
    let sign_in = async |client: &mut Client<'_>| {
        let user = r#"{"id":"anna"}"#;
        let auth = format!("key:{}", sign(&format!("{}::user::{user}", client.id)));
        client
            .send("pusher:signin", json!({"auth": auth, "user_data": user}))
            .await;
    };
    let mut old = Client::connect(&fixture).await;
    let revoked = Revoked::new(fixture.deps.clock.wall_ms(), u64::MAX);
    fixture.view.send_modify(|view| {
        let credentials = Arc::make_mut(&mut Arc::make_mut(view).credentials);
        credentials.version += 1;
        credentials.revoked = Revocations::from_iter([("anna".into(), revoked)]);
    });
    // A revocation covers its whole second.
    tokio::time::advance(Duration::from_secs(2)).await;
    sign_in(&mut old).await;
    assert_eq!(old.close_code().await, 4200);
    let mut new = Client::connect(&fixture).await;
    sign_in(&mut new).await;
    new.expect("pusher:signin_success").await;
    drop(new);
    fixture.close().await;
}
