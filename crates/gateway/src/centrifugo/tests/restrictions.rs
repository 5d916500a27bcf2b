//! Claims, parameters and settings that keep something from a client.

use serde_json::{Value, json};

use super::client::{Client, api, configure, sign, start};
use crate::testing::Fixture;

/// Returns the reply to `connect`, or the close code.
async fn connect(fixture: &Fixture, claims: Value) -> Value {
    let mut client = Client::dial(fixture).await;
    client
        .call("connect", json!({"token": sign(&claims)}))
        .await
}

#[tokio::test(start_paused = true)]
async fn a_publication_that_skips_history_reaches_only_the_current_subscribers() {
    let fixture = start().await;
    let publish = async |data: u32, skips: bool| {
        let request = json!({"channel": "a", "data": data, "skip_history": skips});
        assert!(api(&fixture, "publish", request).await["result"].is_object());
    };
    let mut early = Client::connect(&fixture, json!({"channels": ["a"]})).await;
    for data in 1..=4 {
        publish(data, data % 2 == 0).await;
        let push = early.next().await["push"]["pub"].take();
        assert_eq!(push, json!({"data": data, "offset": data}));
    }
    let mut late = Client::connect(&fixture, json!({})).await;
    let history = late
        .call("history", json!({"channel": "a", "limit": -1}))
        .await;
    let stored = json!([{"data": 1, "offset": 1}, {"data": 3, "offset": 3}]);
    assert_eq!(history["publications"], stored);
    let request = json!({"channel": "a", "recover": true, "epoch": history["epoch"]});
    assert_eq!(late.call("subscribe", request).await["recovered"], true);
    publish(5, true).await;
    for data in [1, 3, 5] {
        assert_eq!(late.next().await["push"]["pub"]["data"], data);
    }
    drop((early, late));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_token_that_names_a_client_serves_no_other() {
    let fixture = start().await;
    let mut own = Client::dial(&fixture).await;
    let id = own.call("connect", json!({})).await["client"].take();
    let token = sign(&json!({"channel": "$a", "client": id}));
    let request = json!({"channel": "$a", "token": token});
    let mut other = Client::connect(&fixture, json!({})).await;
    assert_eq!(other.call("subscribe", request.clone()).await, 3500);
    assert_eq!(own.call("subscribe", request).await["positioned"], true);
    drop((own, other));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn both_kinds_of_token_need_the_configured_issuer_and_audience() {
    let settings = json!({"issuer": "shop", "audience": "chat"});
    let fixture = configure(Fixture::start().await, settings);
    for claims in [
        json!({"iss": "shop"}),
        json!({"iss": "shop", "aud": "password-reset"}),
        json!({"iss": "other", "aud": "chat"}),
    ] {
        assert_eq!(connect(&fixture, claims).await, 3500);
    }
    let mut client = Client::connect(&fixture, json!({"iss": "shop", "aud": ["x", "chat"]})).await;
    for (audience, code) in [("x", json!(103)), ("chat", Value::Null)] {
        let token = sign(&json!({"channel": "$a", "iss": "shop", "aud": audience}));
        let request = json!({"channel": "$a", "token": token});
        assert_eq!(
            client.call("subscribe", request).await["error"]["code"],
            code
        );
    }
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_filter_that_would_hide_publications_is_refused_and_not_ignored() {
    let fixture = start().await;
    let filter = json!({"key": "role", "cmp": "eq", "val": "guest"});
    let options = json!({"user": "u", "channel": "a", "server_tags_filter": filter});
    assert_eq!(
        connect(&fixture, json!({"subs": {"a": options}})).await,
        3500
    );
    let mut client = Client::connect(&fixture, json!({})).await;
    let request = json!({"channel": "a", "token": sign(&options)});
    assert_eq!(
        client.call("subscribe", request).await["error"]["code"],
        103
    );
    assert_eq!(
        api(&fixture, "subscribe", options).await["error"]["code"],
        108
    );
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_name_admits_its_users_only_in_the_listed_patterns() {
    let closed = Fixture::with(|config| config.edge.auth.open = false).await;
    let settings =
        json!({"separator": ":", "user_channels": true, "user_channel_patterns": ["dialog.>"]});
    let fixture = configure(closed, settings);
    let mut client = Client::connect(&fixture, json!({"sub": "1"})).await;
    for (channel, code) in [
        ("admin:secret#1", json!(103)),
        ("dialog:a#2", json!(103)),
        ("dialog:a#1,2", Value::Null),
    ] {
        let reply = client.call("subscribe", json!({"channel": channel})).await;
        assert_eq!(reply["error"]["code"], code, "{channel}");
    }
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn claims_and_parameters_restrict_in_any_letter_case() {
    let fixture = start().await;
    for claims in [json!({"Exp": 1}), json!({"Expire_At": 1})] {
        assert_eq!(connect(&fixture, claims).await["error"]["code"], 109);
    }
    let filtered = json!({"Subs": {"a": {"Server_Tags_Filter": {"key": "role"}}}});
    assert_eq!(connect(&fixture, filtered).await, 3500);
    let mut client = Client::connect(&fixture, json!({})).await;
    let token = sign(&json!({"channel": "a", "Client": "other"}));
    assert_eq!(
        client
            .call("subscribe", json!({"channel": "a", "token": token}))
            .await,
        3500
    );

    let publish =
        |skips| json!({"Publish": {"Channel": "A", "Data": {"B": 1}, "Skip_History": skips}});
    api(
        &fixture,
        "batch",
        json!({"Commands": [publish(false), publish(true), publish(false)]}),
    )
    .await;
    let request = json!({"Channel": "A", "Limit": -1, "Since": {"Offset": 1}});
    let history = api(&fixture, "history", request).await;
    assert_eq!(
        history["result"]["publications"],
        json!([{"data": {"B": 1}, "offset": 3}])
    );
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_guest_can_be_kept_from_the_history_and_the_members() {
    let closed = Fixture::with(|config| config.edge.auth.open = false).await;
    let settings = json!({
        "presence": ["room"], "recovery": ["forced"],
        "anonymous_subscriber_history": [], "anonymous_subscriber_presence": [],
    });
    let fixture = configure(closed, settings);
    for (user, channel, recovers) in [
        ("anna", "news", true),
        ("", "forced", true),
        ("", "room", false),
    ] {
        let mut client = Client::connect(&fixture, json!({"sub": user})).await;
        let token = sign(&json!({"sub": user, "channel": channel}));
        let request = json!({"channel": channel, "token": token, "recover": true});
        let reply = client.call("subscribe", request.clone()).await;
        assert!(reply["error"].is_null(), "{reply}");
        assert_eq!(reply["recovered"] == true, recovers);
        let reply = client.call("history", request.clone()).await;
        assert_eq!(reply["error"]["code"] == 103, user.is_empty());
        assert_eq!(client.call("presence", request).await["error"]["code"], 103);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_history_can_be_shorter_than_what_is_retained() {
    let fixture = configure(Fixture::start().await, json!({"history_size": ["*=2"]}));
    fixture.cluster.publish_numbers("a", 1..=5);
    for (reverse, offsets) in [(false, [4, 5]), (true, [5, 4])] {
        let request = json!({"channel": "a", "limit": -1, "reverse": reverse});
        let reply = api(&fixture, "history", request).await;
        let all = reply["result"]["publications"].as_array().unwrap().iter();
        assert_eq!(Vec::from_iter(all.map(|one| &one["offset"])), offsets);
    }
    for (offset, start) in [(2, 5), (3, 3)] {
        let mut client = Client::connect(&fixture, json!({})).await;
        let request = json!({"channel": "a", "recover": true, "offset": offset});
        let reply = client.call("subscribe", request).await;
        assert_eq!(reply["offset"], start);
        assert_eq!(reply["recovered"] == true, offset == start);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_time_may_be_in_quotes() {
    let fixture = start().await;
    let later = fixture.deps.clock.wall_ms() / 1_000 + 3_600;
    assert_eq!(
        connect(&fixture, json!({"exp": later.to_string()})).await["expires"],
        true
    );
    assert_eq!(
        connect(&fixture, json!({"exp": "1"})).await["error"]["code"],
        109
    );
    fixture.close().await;
}
