//! What an app's settings change.

use std::sync::Arc;

use fanfare_core::level::LARGE_INFO;
use http::Request;
use serde_json::json;

use super::NEWS;
use super::client::{Client, config, configure, sign};
use crate::dialect::Dialect as _;
use crate::testing::{Fixture, assert_contains};

#[tokio::test(start_paused = true)]
async fn without_resume_a_client_gets_only_new_events_and_no_positions() {
    let fixture = configure(Fixture::start().await, json!({"resume": false}));
    let from = fixture.cluster.publish(NEWS, "1");
    fixture.cluster.publish(NEWS, "2");
    let mut client = Client::connect(&fixture).await;
    let request = json!({"channel": "news", "fanfare": {"from": from.to_string()}});
    client.subscribe(request).await;
    fixture.cluster.publish(NEWS, "3");
    assert_eq!(client.expect("message").await, 3);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_path_adds_routes_whose_signatures_may_leave_it_out() {
    let fixture = configure(Fixture::start().await, json!({"path": "ws/"}));
    for path in ["/ws/app/key", "/app/key"] {
        let mut client = Client::dial(&fixture, path).await;
        client.expect("pusher:connection_established").await;
    }
    assert_eq!(fixture.send(Request::get("/ws/up"), "").await.status, 200);
    // Only presence channels have users, so a valid signature gets as far as 400.
    let path = "/apps/7/channels/news/users";
    let now = fixture.deps.clock.wall_ms() / 1_000;
    let query = format!("auth_key=key&auth_timestamp={now}&auth_version=1.0");
    for (signed, status) in [("", 400), ("/ws", 400), ("/other", 401)] {
        let signature = sign(&format!("GET\n{signed}{path}\n{query}"));
        let request = Request::get(format!("/ws{path}?{query}&auth_signature={signature}"));
        assert_eq!(fixture.send(request, "").await.status, status, "{signed}");
    }
    fixture.close().await;
}

#[test]
fn a_path_under_the_native_api_is_refused() {
    for (path, is_refused) in [("/v1", true), ("v1/ws", true), ("/v10", false)] {
        let mut keys = Vec::new();
        config(json!({"path": path})).check(&mut |key, _| keys.push(key.to_owned()));
        assert_eq!(keys.iter().any(|key| key == "pusher.path"), is_refused);
    }
}

#[tokio::test(start_paused = true)]
async fn large_user_info_needs_the_setting_and_the_feature_level() {
    let fixture = Fixture::with(|config| config.edge.presence.max_info = 2_048).await;
    let fixture = configure(fixture, json!({}));
    fixture
        .view
        .send_modify(|view| Arc::make_mut(view).level = LARGE_INFO - 1);
    let mut client = Client::connect(&fixture).await;
    for (bytes, advice) in [
        (2_049, "presence.max_info"),
        (1_025, "fanfare cluster upgrade"),
    ] {
        let data = json!({"user_id": 1, "user_info": "x".repeat(bytes - 2)}).to_string();
        let auth = format!("key:{}", sign(&format!("{}:presence-a:{data}", client.id)));
        let request = json!({"channel": "presence-a", "auth": auth, "channel_data": data});
        client.send("pusher:subscribe", request).await;
        let error = client.expect("pusher:subscription_error").await;
        assert_contains(error["error"].as_str().unwrap(), advice);
    }
    drop(client);
    fixture.close().await;
}
