//! The connect, subscribe, publish and RPC proxies, with a backend on a simulated network.

use std::convert::Infallible;
use std::sync::Arc;

use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::client::{Client, api, configure};
use crate::centrifugo::Config;
use crate::testing::Fixture;

/// The headers and the body of each call so far.
type Calls = watch::Sender<Vec<(HeaderMap, Value)>>;

/// Responds with the `status` and the `body` in the call's `data` or else its `meta`, and never if
/// that is `"hang"`. With a `location`, it redirects a call to `/` there.
async fn respond(
    calls: Arc<Calls>,
    call: Request<Incoming>,
) -> Result<Response<String>, Infallible> {
    let (head, body) = call.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let body: Value = serde_json::from_slice(&body).unwrap();
    let data = body.get("data").unwrap_or(&body["meta"]).clone();
    calls.send_modify(|all| all.push((head.headers, body)));
    if data == "hang" {
        std::future::pending::<()>().await;
    }
    if let Some(location) = data["location"].as_str()
        && head.uri == "/"
    {
        let redirect = Response::builder().status(307).header("location", location);
        return Ok(redirect.body(String::new()).unwrap());
    }
    let text = data["body"]
        .as_str()
        .map_or_else(|| data["body"].to_string(), str::to_owned);
    let status = data["status"].as_u64().unwrap_or(200) as u16;
    Ok(Response::builder().status(status).body(text).unwrap())
}

/// Starts a node without any grants, whose proxies decide about the topics `chat.>`. A URL
/// that is null becomes that of the backend.
pub(super) async fn start(mut proxy: Value) -> (Fixture, Arc<Calls>) {
    let fixture = Fixture::with(|config| config.edge.auth.open = false).await;
    let listener = fixture.machine.listen(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let calls = Arc::new(Calls::new(Vec::new()));
    let recorded = Arc::clone(&calls);
    TaskTracker::new().spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let calls = Arc::clone(&recorded);
            let service = service_fn(move |call| respond(Arc::clone(&calls), call));
            let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
            TaskTracker::new().spawn(serving);
        }
    });
    for key in ["connect_url", "subscribe_url", "publish_url", "rpc_url"] {
        proxy
            .as_object_mut()
            .unwrap()
            .entry(key)
            .or_insert(Value::Null);
    }
    let values = proxy.as_object_mut().unwrap().values_mut();
    for value in values.filter(|value| value.is_null()) {
        *value = url.as_str().into();
    }
    (proxy["subscribe"], proxy["publish"]) = (json!(["chat.>"]), json!(["chat.>"]));
    (configure(fixture, json!({"proxy": proxy})), calls)
}

/// Returns a request for the channel `chat.a`, to which the backend responds with `result`.
pub(super) fn granting(result: &Value) -> Value {
    json!({"channel": "chat.a", "method": "sum", "data": {"body": {"result": result}}})
}

pub(super) fn last(calls: &Calls) -> (HeaderMap, Value) {
    calls.borrow().last().unwrap().clone()
}

#[test]
fn invalid_proxy_settings_are_reported_without_their_secrets() {
    let proxy = json!({
        "connect_url": "grpc://backend:10000",
        "subscribe": ["chat.>"],
        "publish_url": "http://backend/publish",
        "headers": ["Host", "X Y"],
        "static_headers": "hunter2",
        "timeout": "2m",
        "max_calls": 0,
    });
    let config: Config = serde_json::from_value(json!({"proxy": proxy})).unwrap();
    let mut keys = Vec::new();
    config.validate(&mut |key, why| {
        assert!(!why.contains("hunter2"));
        keys.push(key.replace("centrifugo.proxy.", ""));
    });
    let expected = "connect_url subscribe publish_url headers static_headers timeout max_calls";
    assert_eq!(keys.join(" "), expected);
}

#[tokio::test(start_paused = true)]
async fn the_connect_proxy_gets_the_listed_headers_and_names_the_user() {
    let (fixture, calls) = start(json!({
        "headers": ["Cookie", "X-Key", "Upgrade"],
        "emulated_headers": ["X-Device", "X-Key"],
        "static_headers": "X-Key: nôtre",
        "include_meta": true,
    }))
    .await;
    let sent = [("cookie", "id=7"), ("x-key", "theirs"), ("x-other", "1")];
    let mut client = Client::dial_with(&fixture, &sent).await;
    let mut request = granting(
        &json!({"user": "anna", "data": 1, "meta": 2, "channels": ["news"], "info": null}),
    );
    request["headers"] = json!({"X-Device": "téléphone", "x-key": "theirs", "Cookie": "id=8"});
    let reply = client.call("connect", request).await;
    assert_eq!(reply["data"], 1);
    assert_eq!(reply["subs"]["news"]["recoverable"], true);
    let (headers, body) = last(&calls);
    for (name, value) in [
        ("cookie", "id=7"),
        ("x-key", "nôtre"),
        ("x-device", "téléphone"),
    ] {
        assert_eq!(Vec::from_iter(headers.get_all(name)), [value]);
    }
    assert!(!headers.contains_key("x-other") && !headers.contains_key("upgrade"));
    assert_eq!(body["client"], reply["client"]);
    let how = [&body["transport"], &body["protocol"], &body["encoding"]];
    assert_eq!(how, ["websocket", "json", "json"]);

    let reply = client.call("rpc", granting(&json!({"data": [3]}))).await;
    assert_eq!(reply, json!({"data": [3]}));
    let (headers, body) = last(&calls);
    assert_eq!([&body["user"], &body["method"]], ["anna", "sum"]);
    assert!(body["meta"] == 2 && headers["cookie"] == "id=7");
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_refusal_or_a_wrong_response_gives_no_access() {
    let (fixture, _) = start(json!({})).await;
    let mut user = Client::connect(&fixture, json!({"sub": "anna"})).await;
    for (data, code, temporary) in [
        (
            json!({"body": {"error": {"code": 403, "message": "no"}}}),
            403,
            false,
        ),
        (
            json!({"body": {"error": {"code": 429, "temporary": true}}}),
            429,
            true,
        ),
        (
            json!({"body": {"Error": {"CODE": 403}, "error": null}}),
            403,
            false,
        ),
        (json!({"body": {"error": {"code": 0}}}), 100, true),
        (json!({"body": {"disconnect": {"code": 1000}}}), 100, true),
        (json!({"body": {"result": []}}), 100, true),
        (json!({"body": {"result": {"b64data": "?"}}}), 100, true),
        (json!({"body": "<html>"}), 100, true),
        (json!({"body": ""}), 100, true),
        (json!({"body": {"result": {}}, "status": 302}), 100, true),
        (json!("hang"), 100, true),
    ] {
        let request = json!({"channel": "chat.a", "data": data});
        let mut replies = vec![
            Client::dial(&fixture)
                .await
                .call("connect", request.clone())
                .await,
        ];
        for method in ["subscribe", "publish", "rpc"] {
            replies.push(user.call(method, request.clone()).await);
        }
        for reply in replies {
            assert_eq!(reply["error"]["code"], code, "{data}");
            assert_eq!(reply["error"]["temporary"] == true, temporary, "{data}");
        }
    }
    let filter = json!({"server_tags_filter": {"key": "role"}});
    assert_eq!(
        user.call("subscribe", granting(&filter)).await["error"]["code"],
        100
    );
    let history = api(&fixture, "history", json!({"channel": "chat.a"})).await;
    assert_eq!(history["result"]["offset"], 0);

    let close = json!({"data": {"body": {"disconnect": {"code": 4501, "reason": "unauthorized"}}}});
    assert_eq!(user.call("rpc", close.clone()).await, 4501);
    for (request, code) in [(close, 4501), (json!({"data": {"body": {}}}), 3501)] {
        assert_eq!(
            Client::dial(&fixture).await.call("connect", request).await,
            code
        );
    }
    drop(user);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_proxy_that_is_down_is_a_temporary_error() {
    let (fixture, _) = start(json!({"connect_url": "http://127.0.0.1:9/"})).await;
    let reply = Client::dial(&fixture)
        .await
        .call("connect", json!({}))
        .await;
    assert!(reply["error"]["code"] == 100 && reply["error"]["temporary"] == true);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn calls_that_hang_are_bounded_and_delay_nobody_else() {
    let (fixture, calls) = start(json!({"max_calls": 5, "timeout": "10s"})).await;
    let hanging = |channel: u32| {
        let request = json!({"channel": format!("chat.{channel}"), "data": "hang"});
        ("subscribe", request)
    };
    let mut greedy = Client::connect(&fixture, json!({"sub": "anna"})).await;
    let mut other = Client::connect(&fixture, json!({"sub": "ben"})).await;
    let mut late = Client::connect(&fixture, json!({"sub": "cleo"})).await;
    let (mut seen, began) = (calls.subscribe(), fixture.now());
    greedy.send(&Vec::from_iter((0..20).map(hanging))).await;
    seen.wait_for(|all| all.len() == 4).await.unwrap();
    let reply = other.call("subscribe", granting(&json!({}))).await;
    assert_eq!(reply["positioned"], true);

    other.send(&[hanging(0)]).await;
    seen.wait_for(|all| all.len() == 6).await.unwrap();
    let reply = late.call("subscribe", granting(&json!({}))).await;
    assert_eq!(reply["error"]["code"], 100);
    assert_eq!(
        late.call("publish", granting(&json!({"data": 1}))).await,
        json!({})
    );
    assert_eq!(other.next().await["push"]["pub"]["data"], 1);
    assert!(
        (fixture.now() - began).as_secs() < 10,
        "nobody has waited for the timeout"
    );
    drop((greedy, other, late));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_publish_proxy_can_change_a_publication() {
    let (fixture, _) = start(json!({})).await;
    let mut client = Client::connect(&fixture, json!({"sub": "anna"})).await;
    let edit = json!({"data": "***", "b64data": "MQ==", "tags": {"wasEdited": "yes"}});
    let (hidden, kept) = (
        granting(&json!({"skip_history": true})),
        granting(&json!({})),
    );
    for request in [granting(&edit), hidden, kept.clone()] {
        assert_eq!(client.call("publish", request).await, json!({}));
    }
    let elsewhere = json!({"channel": "news", "data": 1});
    assert_eq!(
        client.call("publish", elsewhere).await["error"]["code"],
        103
    );
    let history = api(
        &fixture,
        "history",
        json!({"channel": "chat.a", "limit": -1}),
    )
    .await;
    let stored = history["result"]["publications"].as_array().unwrap();
    assert_eq!(stored[0]["tags"], edit["tags"]);
    let data = Vec::from_iter(stored.iter().map(|one| &one["data"]));
    assert_eq!(data, [&edit["data"], &kept["data"]]);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_command_with_two_requests_publishes_only_where_the_proxy_allowed_it() {
    let (fixture, _) = start(json!({})).await;
    let mut client = Client::connect(&fixture, json!({"sub": "anna"})).await;
    let other = json!({"channel": "chat.b"});
    let both = json!({"id": 1, "subscribe": other, "publish": granting(&json!({}))});
    client.send_text(both.to_string()).await;
    assert_eq!(client.next().await["publish"], json!({}));
    for (channel, count) in [("chat.a", 1), ("chat.b", 0)] {
        let history = api(
            &fixture,
            "history",
            json!({"channel": channel, "limit": -1}),
        )
        .await;
        let stored = history["result"]["publications"].as_array();
        assert_eq!(stored.map_or(0, Vec::len), count, "{channel}");
    }
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn what_a_proxy_allowed_ends_at_its_expiry_with_a_code_that_asks_again() {
    let (fixture, _) = start(json!({})).await;
    let now = fixture.deps.clock.wall_ms() / 1_000;
    let until = |end: u64| granting(&json!({"user": "anna", "expire_at": end}));
    let mut client = Client::dial(&fixture).await;
    for (method, seconds) in [("connect", 10), ("subscribe", 5)] {
        let reply = client.call(method, until(now + seconds)).await;
        assert!(
            reply["error"].is_null() && reply["expires"].is_null(),
            "{reply}"
        );
    }
    assert_eq!(client.next().await["push"]["unsubscribe"]["code"], 2501);
    assert_eq!(
        client.call("subscribe", until(now + 1)).await["error"]["code"],
        110
    );
    assert_eq!(client.next().await, 3005);
    assert!(
        fixture.deps.clock.wall_ms() / 1_000 < now + 20,
        "there is no grace period"
    );
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_credential_reaches_the_proxies_only_if_that_is_allowed() {
    for (anonymous, code) in [(false, json!(103)), (true, Value::Null)] {
        let (fixture, calls) = start(json!({"connect_url": "", "anonymous": anonymous})).await;
        let mut client = Client::dial(&fixture).await;
        client.call("connect", json!({})).await;
        for method in ["rpc", "publish", "subscribe"] {
            let reply = client.call(method, granting(&json!({}))).await;
            assert_eq!(reply["error"]["code"], code, "{method}");
        }
        assert_eq!(calls.borrow().is_empty(), !anonymous);
        drop(client);
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_has_names_in_any_case_but_channels_and_data_keep_theirs() {
    let (fixture, calls) = start(json!({})).await;
    let mut client = Client::dial(&fixture).await;
    let data = json!({"Error": {"Code": 1}});
    let result = json!({"User": "anna", "SUBS": {"News": {"Data": data}}});
    let reply = client.call("connect", granting(&result)).await;
    assert_eq!(reply["subs"]["News"]["data"], data);
    let reply = client
        .call("subscribe", granting(&json!({"Expire_At": 1})))
        .await;
    assert_eq!(reply["error"]["code"], 110);
    assert_eq!(last(&calls).1["user"], "anna");
    let close = json!({"data": {"body": {"Disconnect": {"Code": 4501}}}});
    assert_eq!(client.call("rpc", close).await, 4501);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_redirect_is_followed_only_within_the_server_and_each_call_is_counted() {
    let (fixture, calls) = start(json!({"static_headers": "X-Key: ours"})).await;
    let mut client = Client::connect(&fixture, json!({})).await;
    let mut ask = async |location: &str| {
        let data = json!({"location": location, "body": {"error": {"code": 403}}});
        client.call("rpc", json!({"data": data})).await["error"]["code"].take()
    };
    assert_eq!(ask("rpc/").await, 403);
    let headers = last(&calls).0;
    assert_eq!(headers["x-key"], "ours");
    let other = headers["host"]
        .to_str()
        .unwrap()
        .replace("127.0.0.1", "localhost");
    assert_eq!(ask(&format!("http://{other}/rpc/")).await, 100);
    assert_eq!(ask("/").await, 100);
    let counts = fixture.deps.metrics.proxy_calls.get().into_iter();
    assert_eq!(Vec::from_iter(counts.map(|(_, count)| count)), [0, 1, 2]);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_reconnects_if_only_other_nodes_can_store_what_the_proxy_allows() {
    let (fixture, _) = start(json!({})).await;
    let mut client = Client::connect(&fixture, json!({"sub": "anna"})).await;
    fixture.cut_off(&["chat.a"]);
    fixture.sleep_secs(9).await;
    let reply = client.call("publish", granting(&json!({}))).await;
    assert_eq!(reply["error"]["temporary"], true);
    assert_eq!(client.next().await, 3004);
    drop(client);
    fixture.close().await;
}
