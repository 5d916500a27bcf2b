//! How connections and subscriptions outlive their first credential.

use serde_json::{Value, json};

use super::client::{Client, api, configure, sign};
use super::proxies::{granting, last, start};
use crate::testing::Fixture;

fn now(fixture: &Fixture) -> u64 {
    fixture.deps.clock.wall_ms() / 1_000
}

fn with_refresh() -> Value {
    json!({"refresh_url": null, "sub_refresh_url": null, "sub_refresh": ["chat.>"], "include_meta": true})
}

#[tokio::test(start_paused = true)]
async fn a_token_with_other_channels_makes_the_client_reconnect() {
    let fixture = configure(Fixture::start().await, json!({"personal_channel": true}));
    for (channels, is_same) in [
        (json!(["old"]), true),
        (json!(["old", "own"]), true),
        (json!(["old", "new"]), false),
        (json!([]), false),
    ] {
        let claims = json!({"sub": "anna", "channels": ["old", "#anna"]});
        let mut client = Client::connect(&fixture, claims).await;
        client.call("subscribe", json!({"channel": "own"})).await;
        api(
            &fixture,
            "subscribe",
            json!({"user": "anna", "channel": "x"}),
        )
        .await;
        assert_eq!(client.next().await["push"]["channel"], "x");
        let token = sign(&json!({"sub": "anna", "channels": channels}));
        let reply = client.call("refresh", json!({"token": token})).await;
        assert_eq!(
            (reply["client"].is_string(), reply == 3010),
            (is_same, !is_same)
        );
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_connection_lasts_until_the_refresh_proxy_stops_extending_it() {
    let (fixture, calls) = start(with_refresh()).await;
    for refusal in [
        json!({"result": {"expired": true, "expire_at": u32::MAX}}),
        json!({"result": {"expire_at": 1}}),
        json!({"result": {}}),
        json!({"error": "no"}),
        json!({}),
    ] {
        let (began, earlier) = (now(&fixture), calls.borrow().len());
        let result = json!({"Expire_At": began + 110, "meta": {"body": refusal}});
        let meta = json!({"body": {"result": result}});
        let token = sign(&json!({"sub": "anna", "exp": began + 5, "meta": meta}));
        let mut client = Client::dial(&fixture).await;
        let reply = client.call("connect", json!({"token": token})).await;
        assert!(reply["ping"] == 15 && reply["expires"].is_null());
        assert_eq!(client.next().await, 3005);
        assert_eq!(calls.borrow().len(), earlier + 2, "{refusal}");
        assert_eq!(last(&calls).1["user"], "anna");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_refresh_proxy_that_fails_is_asked_again_and_no_token_replaces_it() {
    let (fixture, calls) = start(with_refresh()).await;
    let result = json!({"expire_at": now(&fixture) + 5, "meta": {"status": 502}});
    let (mut client, mut seen) = (Client::dial(&fixture).await, calls.subscribe());
    client.call("connect", granting(&result)).await;
    tokio::select! {
        reply = client.next() => panic!("{reply}"),
        _ = seen.wait_for(|all| all.len() == 4) => {}
    }
    assert_eq!(
        client
            .call("refresh", json!({"token": sign(&json!({}))}))
            .await,
        3501
    );
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn each_subscription_lasts_until_its_proxy_stops_extending_it() {
    let (fixture, calls) = start(with_refresh()).await;
    let began = now(&fixture);
    let meta = json!({"body": {"result": {"expire_at": began + 110}}});
    let mut client = Client::connect(&fixture, json!({"meta": meta})).await;
    for channel in (0..10).map(|number| format!("chat.{number}")) {
        let token = sign(&json!({"channel": channel, "exp": began + 5}));
        let request = json!({"channel": channel, "token": token});
        let reply = client.call("subscribe", request).await;
        assert!(reply["positioned"] == true && reply["expires"].is_null());
    }
    client
        .call("unsubscribe", json!({"channel": "chat.0"}))
        .await;
    let reply = client
        .call("sub_refresh", json!({"channel": "chat.0"}))
        .await;
    assert_eq!(reply["error"]["code"], 103);
    for _ in 1..10 {
        assert_eq!(client.next().await["push"]["unsubscribe"]["code"], 2501);
    }
    assert_eq!(calls.borrow().len(), 2 * 9);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_limit_on_calls_extends_nothing_unasked() {
    let mut settings = with_refresh();
    settings["max_calls"] = 1.into();
    let (fixture, _) = start(settings).await;
    let claims = json!({"exp": now(&fixture) + 5, "meta": {"body": {}}});
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(Client::connect(&fixture, claims.clone()).await);
    }
    for mut client in clients {
        assert_eq!(client.next().await, 3005);
    }
    let counts = fixture.deps.metrics.proxy_calls.get().into_iter();
    assert_eq!(Vec::from_iter(counts.map(|(_, count)| count)), [0, 3, 0]);
    fixture.close().await;
}
