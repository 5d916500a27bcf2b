//! The settings that change how a channel is named, recovered and published to.

use std::sync::Arc;

use fanfare_core::rule::{Class, PatternRules, RuleLayer};
use serde_json::{Value, json};

use super::client::{Client, api, configure, sign, start};
use crate::centrifugo::Config;
use crate::testing::{Fixture, post};

async fn closed(settings: Value) -> Fixture {
    configure(
        Fixture::with(|config| config.edge.auth.open = false).await,
        settings,
    )
}

#[tokio::test(start_paused = true)]
async fn a_channel_without_history_replays_nothing() {
    let fixture = configure(Fixture::start().await, json!({"no_history": ["ring"]}));
    fixture.cluster.publish_numbers("ring", 1..=3);
    let mut client = Client::connect(&fixture, json!({})).await;
    let request = json!({"channel": "ring", "recover": true, "offset": 1, "flag": 2, "limit": -1});
    assert_eq!(
        client.call("subscribe", request.clone()).await,
        json!({"offset": 0})
    );
    assert_eq!(
        client.call("history", request.clone()).await["error"]["code"],
        108
    );
    assert_eq!(
        api(&fixture, "history", request).await["error"]["code"],
        108
    );
    let layer = RuleLayer {
        class: Some(Class::Ephemeral),
        ..RuleLayer::default()
    };
    fixture.view.send_modify(|view| {
        let table = &mut Arc::make_mut(view).rules;
        assert!(table.put("*".parse().unwrap(), PatternRules::new(layer, None)));
    });
    let removal = api(&fixture, "history_remove", json!({"channel": "ring"})).await;
    assert_eq!(removal["error"]["code"], 108);
    fixture.cluster.publish("ring", "4");
    assert_eq!(client.next().await["push"]["pub"]["offset"], 4);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_cache_recovery_returns_the_latest_publication_unless_the_client_has_it() {
    let fixture = configure(Fixture::start().await, json!({"cache_recovery": ["*"]}));
    let mut client = Client::connect(&fixture, json!({})).await;
    let empty = json!({"channel": "empty", "recover": true});
    let reply = client.call("subscribe", empty).await;
    assert!(reply["was_recovering"] == true && reply["recovered"].is_null());

    let of_empty = client.call("history", json!({"channel": "price"})).await["epoch"].take();
    fixture.cluster.publish_numbers("price", 1..=3);
    let hidden = json!({"channel": "price", "data": 4, "skip_history": true});
    let epoch = api(&fixture, "publish", hidden).await["result"]["epoch"].take();
    for (epoch, offset, is_sent) in [
        (&json!(""), 0, true),
        (&epoch, 1, true),
        (&epoch, 3, false),
        (&epoch, 4, false),
        (&of_empty, 3, false),
        (&epoch, 9, true),
        (&json!("xyz"), 3, true),
    ] {
        let request =
            json!({"channel": "price", "recover": true, "epoch": epoch, "offset": offset});
        assert_eq!(
            client.call("subscribe", request.clone()).await["recovered"],
            true
        );
        if is_sent {
            assert_eq!(client.next().await["push"]["pub"]["offset"], 3, "{request}");
        }
        assert_eq!(client.call("unsubscribe", request).await, json!({}));
    }
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_may_publish_only_while_it_is_subscribed() {
    let settings =
        json!({"subscriber_publish": ["room.>"], "anonymous_subscriber_publish": ["wall"]});
    let fixture = closed(settings).await;
    let channels = json!(["room.a", "wall"]);
    let mut user = Client::connect(&fixture, json!({"sub": "anna", "channels": channels})).await;
    let mut guest = Client::connect(&fixture, json!({"channels": channels})).await;
    let to = |channel: &str| json!({"channel": channel, "data": 1});
    for channel in ["room.b", "wall"] {
        assert_eq!(
            user.call("publish", to(channel)).await["error"]["code"],
            103
        );
    }
    assert_eq!(
        guest.call("publish", to("room.a")).await["error"]["code"],
        103
    );

    let numbers = (1..=3).map(|data| ("publish", json!({"channel": "room.a", "data": data})));
    user.send(&Vec::from_iter(numbers)).await;
    for data in 1..=3 {
        assert_eq!(guest.next().await["push"]["pub"]["data"], data);
    }
    user.send(&[("unsubscribe", to("room.a")), ("publish", to("room.a"))])
        .await;
    let mut reply = user.next().await;
    while reply["error"].is_null() {
        reply = user.next().await;
    }
    assert!(reply["id"] == 2 && reply["error"]["code"] == 103, "{reply}");

    guest.send(&[("publish", to("wall"))]).await;
    while user.next().await["push"]["channel"] != "wall" {}
    drop((user, guest));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_user_is_subscribed_to_a_personal_channel() {
    for (namespace, channel) in [("", "#anna b"), ("inbox", "inbox:#anna b")] {
        let fixture = closed(json!({
            "separator": ":",
            "escape_channels": true,
            "personal_channel": true,
            "personal_channel_namespace": namespace,
        }))
        .await;
        let mut client = Client::connect(&fixture, json!({"sub": "anna b"})).await;
        api(&fixture, "publish", json!({"channel": channel, "data": 1})).await;
        assert_eq!(client.next().await["push"]["channel"], channel);
        let anonymous = Client::dial(&fixture)
            .await
            .call("connect", json!({}))
            .await;
        assert!(anonymous["client"].is_string() && anonymous["subs"].is_null());
        drop(client);
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_tag_may_have_any_key() {
    let fixture = start().await;
    let tags = json!({"eventType": "a", "event_type": "b", "é _5f": "c", "centrifugo.tag.x": "d"});
    api(
        &fixture,
        "publish",
        json!({"channel": "a", "data": 1, "tags": tags}),
    )
    .await;
    let history = api(&fixture, "history", json!({"channel": "a", "limit": 1})).await;
    assert_eq!(history["result"]["publications"][0]["tags"], tags);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_api_key_may_be_a_parameter() {
    let fixture = start().await;
    for (key, status) in [("key", 200), ("wrong", 401), ("", 401)] {
        let request = post(&format!("/api/history?api_key={key}"));
        assert_eq!(
            fixture.send(request, r#"{"channel":"a"}"#).await.status,
            status
        );
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn channel_regex_limits_what_clients_name_but_not_what_the_backend_chooses() {
    let settings = json!({"separator": ":", "channel_regex": [r"chat:^\d+$", ":^news"]});
    let fixture = configure(Fixture::start().await, settings);
    let mut client = Client::connect(&fixture, json!({"channels": ["chat:own"]})).await;
    for channel in ["chat:12", "newsroom", "other:x"] {
        let reply = client.call("subscribe", json!({"channel": channel})).await;
        assert_eq!(reply["positioned"], true, "{channel}");
    }
    for channel in ["chat:x", "chat:1:2", "$chat:x", "sport", "$news"] {
        let token = sign(&json!({"channel": channel}));
        let request = json!({"channel": channel, "token": token, "data": 1});
        for method in [
            "subscribe",
            "publish",
            "history",
            "presence",
            "presence_stats",
        ] {
            let reply = client.call(method, request.clone()).await;
            assert_eq!(reply["error"]["code"], 107, "{method} {channel}");
        }
    }
    let own = json!({"channel": "chat:own", "data": 1});
    api(&fixture, "publish", own.clone()).await;
    assert_eq!(client.next().await["push"]["channel"], "chat:own");
    assert_eq!(client.call("unsubscribe", own).await, json!({}));
    drop(client);
    fixture.close().await;
}

#[test]
fn a_bad_channel_regex_is_reported_with_its_cause() {
    let long = format!("chat:{}", "a".repeat(5_000));
    for (entry, cause) in [
        ("^[0-9]+$", "must begin with a namespace"),
        ("chat:(", "unclosed group"),
        ("chat:(a{1000}){1000}", "limit"),
        (long.as_str(), "more than 4096 bytes"),
    ] {
        let config = json!({"separator": ":", "channel_regex": [entry]});
        let mut found = String::new();
        serde_json::from_value::<Config>(config)
            .unwrap()
            .validate(&mut |key, why| found = format!("{key}: {why}"));
        assert!(
            found.starts_with("centrifugo.channel_regex") && found.contains(cause),
            "{found}"
        );
    }
}
