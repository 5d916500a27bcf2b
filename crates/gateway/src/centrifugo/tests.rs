//! Tests of the adapter against a fake cluster. Those with real clients are in `tests/dialects`.

mod backend;
mod channels;
mod client;
mod proxies;
mod refresh;
mod refusals;
mod restrictions;
mod single_connection;
mod uni_sse;
mod uni_websocket;

use fanfare_core::code::Code;
use fanfare_core::end::EndReason;
use fanfare_core::receipt::Refusal;
use fanfare_core::testing::retain;
use fanfare_edge::testing::LeaderBehavior;
use serde_json::{Value, json};

use super::Config;
use super::wire::CentrifugoWire;
use client::{Client, api, sign, start};

#[test]
fn an_invalid_setting_is_reported_by_its_key() {
    let config = json!({"separator": "/", "member": "client", "presence": ["chat:*"]});
    let mut keys = Vec::new();
    serde_json::from_value::<Config>(config)
        .unwrap()
        .validate(&mut |key, _| keys.push(key.replace("centrifugo.", "")));
    assert_eq!(keys, ["separator", "member", "presence"]);
}

#[tokio::test(start_paused = true)]
async fn the_commands_for_one_channel_run_in_order() {
    let fixture = start().await;
    let mut client = Client::dial(&fixture).await;
    let methods = [
        "connect",
        "subscribe",
        "unsubscribe",
        "subscribe",
        "subscribe",
    ];
    client
        .send(&methods.map(|method| (method, json!({"channel": "a"}))))
        .await;
    for method in &methods[..4] {
        assert!(client.next().await[method].is_object(), "{method}");
    }
    assert_eq!(client.next().await["error"]["code"], 105);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_commands_after_an_expired_token_get_no_reply() {
    let fixture = start().await;
    let mut client = Client::dial(&fixture).await;
    let connect = json!({"token": sign(&json!({"exp": 1}))});
    client
        .send(&[("connect", connect), ("subscribe", json!({"channel": "a"}))])
        .await;
    assert_eq!(client.next().await["error"]["code"], 109);
    assert_eq!(client.next().await, 3004);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_connection_cannot_become_a_user() {
    let fixture = start().await;
    let token = sign(&json!({"sub": "anna"}));
    assert_eq!(
        Client::connect(&fixture, json!({}))
            .await
            .call("refresh", json!({"token": token}))
            .await,
        3500
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_token_in_a_refresh_does_not_stop_the_client() {
    let fixture = start().await;
    let mut client = Client::connect(&fixture, json!({})).await;
    let request = |claims| json!({"channel": "$a", "token": sign(&claims)});
    assert_eq!(
        client
            .call("subscribe", request(json!({"channel": "$a"})))
            .await["positioned"],
        true
    );
    let reply = client
        .call("sub_refresh", request(json!({"channel": "$a", "exp": 1})))
        .await;
    assert_eq!(reply["error"]["temporary"], true);
    assert_eq!(
        client
            .call("refresh", request(json!({"expire_at": 1})))
            .await,
        3005
    );
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_recovers_everything_or_nothing() {
    let fixture = start().await;
    fixture.cluster.set_rules("a", retain(2));
    let mut client = Client::connect(&fixture, json!({})).await;
    let epoch = client.call("history", json!({"channel": "a"})).await["epoch"].take();
    fixture.cluster.publish_numbers("a", 1..=4);
    for (epoch, offset, recovers) in [
        (&epoch, 1, false),
        (&epoch, 2, true),
        (&json!(""), 3, true),
        (&json!("xyz"), 3, false),
    ] {
        let reply = client
            .call(
                "subscribe",
                json!({"channel": "a", "recover": true, "epoch": epoch, "offset": offset}),
            )
            .await;
        let start = if recovers { offset } else { 4 };
        assert_eq!(
            (reply["recovered"] == true, &reply["offset"]),
            (recovers, &json!(start))
        );
        for missed in start + 1..=4 {
            assert_eq!(client.next().await["push"]["pub"]["offset"], missed);
        }
        assert_eq!(
            client.call("unsubscribe", json!({"channel": "a"})).await,
            json!({})
        );
    }
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn history_returns_what_is_retained_from_any_offset() {
    let fixture = start().await;
    fixture.cluster.set_rules("a", retain(3));
    let epoch = fixture
        .cluster
        .publish_numbers("a", 1..=5)
        .epoch
        .0
        .to_string();
    for (offset, reverse, expected) in [
        (0, false, json!([3, 4])),
        (u64::MAX, false, json!([])),
        (0, true, json!([])),
        (4, true, json!([3])),
        (u64::MAX, true, json!([5, 4])),
    ] {
        let since = json!({"epoch": epoch, "offset": offset});
        let reply = api(
            &fixture,
            "history",
            json!({"channel": "a", "limit": 2, "reverse": reverse, "since": since}),
        )
        .await;
        let publications = reply["result"]["publications"].as_array().unwrap().iter();
        assert_eq!(
            Value::from_iter(publications.map(|one| one["offset"].clone())),
            expected,
            "{since}"
        );
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_accepts_unset_parameters_and_fails_one_command_at_a_time() {
    let fixture = start().await;
    let commands = json!([
        {"history": null, "publish": {"channel": "a", "data": [], "tags": [], "b64data": null}},
        {"rpc": {}},
        {"history": {"channel": "a", "limit": -1, "since": null}},
        {"info": Value::from_iter((0..101).map(|n| (n.to_string(), n)))},
    ]);
    let replies = &api(&fixture, "batch", json!({"commands": commands})).await["replies"];
    assert_eq!(replies[1]["error"]["code"], 104);
    assert_eq!(replies[3]["error"]["code"], 107);
    assert_eq!(
        replies[2]["history"]["publications"],
        json!([{"data": [], "offset": 1}])
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_internal_error_or_an_expired_session_lets_the_client_reconnect() {
    let fixture = start().await;
    for (code, close_code) in [(Code::Internal, 3004), (Code::SessionExpired, 3001)] {
        let mut client = Client::connect(&fixture, json!({})).await;
        fixture.disconnect_all::<CentrifugoWire>(code).await;
        assert_eq!(client.next().await, close_code);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_gets_3008() {
    let fixture = start().await;
    let mut client = Client::connect(&fixture, json!({"channels": ["a"]})).await;
    fixture.overwhelm("a").await;
    let mut last = client.next().await;
    while last["push"].is_object() {
        last = client.next().await;
    }
    assert_eq!(last, 3008);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_has_ended_stays_subscribed_and_refuses_publications_for_good() {
    let fixture = start().await;
    fixture.cluster.allow_actions();
    let mut client = Client::connect(&fixture, json!({})).await;
    let channel = json!({"channel": "run.1"});
    client.call("subscribe", channel.clone()).await;
    fixture.cluster.end("run.1", EndReason::Done, "1");
    assert_eq!(client.next().await["push"]["pub"]["offset"], 1);
    assert_eq!(
        client.call("subscribe", channel).await["error"]["code"],
        105
    );

    let refusal = Refusal::topic_ended(EndReason::Done).as_publish();
    fixture
        .cluster
        .set_behavior(LeaderBehavior::Refuse(refusal));
    let reply = api(&fixture, "publish", json!({"channel": "run.1", "data": 2})).await;
    assert_eq!(reply["error"]["code"], 107);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_serve_a_channel_makes_its_clients_reconnect() {
    let fixture = start().await;
    let (claims, news) = (json!({}), json!({"channel": "news"}));
    let mut client = Client::connect(&fixture, claims.clone()).await;
    let reply = client.call("subscribe", news.clone()).await;
    assert_eq!(reply.get("error"), None);
    fixture.cut_off(&["news"]);
    assert_eq!(client.next().await, 3004);
    // A client that comes back would repeat its subscription on the same connection for ever.
    client = Client::connect(&fixture, claims).await;
    let reply = client.call("subscribe", news).await;
    assert_eq!(reply["error"]["temporary"], true);
    assert_eq!(client.next().await, 3004);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_reconnects_if_only_other_nodes_can_read_the_history_or_the_members() {
    for (method, topic) in [("history", "news"), ("presence", "$members.news")] {
        let fixture = start().await;
        let mut client = Client::connect(&fixture, json!({})).await;
        fixture.cut_off(&[topic]);
        fixture.sleep_secs(9).await;
        let mut last = client.call(method, json!({"channel": "news"})).await;
        // The connection may close before the read has failed.
        if last.get("error").is_some() {
            last = client.next().await;
        }
        assert_eq!(last, 3004, "{method}");
        drop(client);
        fixture.close().await;
    }
}
