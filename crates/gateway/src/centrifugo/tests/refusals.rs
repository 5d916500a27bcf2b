//! A temporary refusal of the server API is visible, and safe to repeat.

use std::pin::pin;

use fanfare_core::code::Code;
use futures_util::FutureExt as _;
use serde_json::{Value, json};
use tokio::task::yield_now;

use super::client::start;
use crate::testing::{Fixture, HttpResponse, post};

async fn send(fixture: &Fixture, path: &str, body: impl ToString) -> HttpResponse {
    let request = post(path).header("X-API-Key", "key");
    fixture.send(request, body.to_string()).await
}

fn broadcast(channels: usize) -> Value {
    let channels = Vec::from_iter((0..channels).map(|number| format!("t.{number}")));
    json!({"channels": channels, "data": 1})
}

#[tokio::test(start_paused = true)]
async fn a_request_that_stored_nothing_gets_a_status_and_an_error() {
    let fixture = start().await;
    let publish = json!({"channel": "a", "data": 1});
    let command = json!({"method": "publish", "params": publish});
    let batch = json!({"commands": [{"history": {"channel": "a"}}, {"publish": publish}]});
    for (code, status) in [
        (Code::Overloaded, 503),
        (Code::NoQuorum, 503),
        (Code::NotReady, 503),
        (Code::Draining, 503),
        (Code::StorageFull, 507),
        (Code::RateLimited, 429),
    ] {
        fixture.refuse_with(code);
        for (path, body) in [
            ("/api/publish", publish.to_string()),
            ("/api/broadcast", broadcast(3).to_string()),
            ("/api/batch", batch.to_string()),
            ("/api", format!("{command}\n{command}")),
        ] {
            let response = send(&fixture, path, body).await;
            assert_eq!(response.status, status, "{path}: {}", response.body);
            assert_eq!(response.header("retry-after"), "1");
            assert_eq!(response.json()["error"]["temporary"], true);
            assert!(response.body.ends_with('\n'));
        }
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_permanent_error_or_a_possible_effect_keeps_the_status_200() {
    let fixture = start().await;
    for code in [Code::LimitExceeded, Code::OutcomeUnknown] {
        fixture.refuse_with(code);
        let response = send(&fixture, "/api/broadcast", broadcast(1)).await;
        assert_eq!(response.status, 200);
        assert!(response.json()["result"]["responses"][0]["error"].is_object());
    }
    fixture.refuse_with(Code::Overloaded);
    let commands = json!([{"disconnect": {"user": "anna"}}, {"broadcast": broadcast(1)}]);
    let response = send(&fixture, "/api/batch", json!({"commands": commands})).await;
    assert_eq!(response.status, 200);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_that_has_begun_is_completed_at_the_rate_of_its_tenant() {
    let fixture = start().await;
    fixture.limit_rate("t.>", 2);
    let response = send(&fixture, "/api/broadcast", broadcast(10)).await;
    assert_eq!(response.body.matches("offset").count(), 10);
    for number in 0..10 {
        assert_eq!(fixture.cluster.placed(&format!("t.{number}")), ["1"]);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_that_is_stored_in_part_invites_a_repeat_only_with_a_key() {
    for (key, status, delay) in [("", 200, ""), ("k", 429, "1")] {
        let fixture = start().await;
        fixture.limit_rate("t.>", 1);
        let mut request = broadcast(20);
        request["idempotency_key"] = key.into();
        let response = send(&fixture, "/api/broadcast", request).await;
        assert_eq!(response.status, status);
        assert_eq!(response.header("retry-after"), delay);
        assert_eq!(fixture.cluster.placed("t.0").len(), 1);
        assert!(fixture.cluster.placed("t.19").is_empty());
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_that_takes_long_is_not_cut_off_while_its_messages_are_stored() {
    let fixture = start().await;
    let mut sending = pin!(send(&fixture, "/api/broadcast", broadcast(10_000)));
    // The request is not polled for a while, as on a node that has little CPU time for it.
    while fixture.cluster.received() == 0 {
        assert!((&mut sending).now_or_never().is_none());
        yield_now().await;
    }
    fixture.sleep_secs(30).await;
    assert!(fixture.cluster.received() < 10_000);
    assert_eq!(sending.await.body.matches("offset").count(), 10_000);
}

#[tokio::test(start_paused = true)]
async fn the_time_of_earlier_commands_does_not_count_as_waiting() {
    let fixture = start().await;
    fixture.cluster.slow_down("slow");
    let mut commands = vec![json!({"history": {"channel": "slow"}}); 6];
    commands.push(json!({"publish": {"channel": "a", "data": 1}}));
    let began = fixture.now();
    send(&fixture, "/api/batch", json!({"commands": commands})).await;
    assert!((fixture.now() - began).as_secs() >= 6);
    assert_eq!(fixture.cluster.placed("a"), ["1"]);
    fixture.close().await;
}
