//! What an app's settings change.

use http::Request;
use serde_json::json;

use super::NEWS;
use super::client::{Client, configure, sign};
use crate::testing::Fixture;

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
