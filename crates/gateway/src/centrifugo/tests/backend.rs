//! How the server API reports failures, and which limits apply to it.

use fanfare_core::readiness::Reason;
use fanfare_edge::config::EdgeConfig;
use serde_json::{Value, json};

use super::client::{Client, api, configure, start};
use crate::centrifugo::Config;
use crate::config::GatewayConfig;
use crate::testing::{Fixture, HttpResponse, call, dialect_router, gateway, post, remote_post};

const MODE: &str = "X-Centrifugo-Error-Mode";

#[tokio::test(start_paused = true)]
async fn only_wrong_keys_count_against_their_address_and_then_a_short_key_waits_too() {
    let fixture = configure(Fixture::with_low_rate().await, json!({}));
    let (mut statuses, body) = (Vec::new(), r#"{"channel":"a","data":1}"#);
    for key in ["key", "key", "key", "bad", "bad", "bad", "", "key"] {
        let request = remote_post("/api/publish").header("X-API-Key", key);
        statuses.push(fixture.send(request, body).await.status);
    }
    assert_eq!(statuses, [200, 200, 200, 401, 401, 429, 429, 429]);
    assert_eq!(fixture.cluster.placed("a").len(), 3);
    fixture.close().await;
}

/// This guards the limit on the version of serde_json in `Cargo.toml`.
#[tokio::test(start_paused = true)]
async fn data_may_have_the_member_name_that_serde_json_reserves() {
    let fixture = start().await;
    let data = json!({"$serde_json::private::RawValue": 1});
    api(&fixture, "publish", json!({"channel": "a", "data": data})).await;
    assert_eq!(fixture.cluster.placed("a"), [data.to_string()]);
    fixture.close().await;
}

#[tokio::test]
async fn a_node_that_is_starting_responds_with_503_in_either_error_mode() {
    let (config, edge) = (GatewayConfig::default(), EdgeConfig::default());
    let base = gateway(config, &edge, || Err(Reason::Recovering));
    let router = dialect_router(
        &base,
        &Config {
            enabled: true,
            ..Config::default()
        },
    );
    for (mode, code) in [("", "/error/code"), ("transport", "/code")] {
        let response = call(&router, post("/api/publish").header(MODE, mode), "{}").await;
        let response = HttpResponse::read(response).await;
        assert_eq!(response.status, 503);
        assert_eq!(response.json().pointer(code), Some(&json!(100)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_held_cluster_makes_clients_and_backends_try_again() {
    let fixture = start().await;
    fixture.hold();
    assert_eq!(Client::dial(&fixture).await.next().await, 3004);
    let reply = api(&fixture, "publish", json!({"channel": "a", "data": 1})).await;
    assert_eq!(reply["error"]["code"], 100, "{reply}");
    assert!(fixture.cluster.placed("a").is_empty());
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_transport_mode_gives_a_failed_command_a_status_and_no_envelope() {
    let fixture = start().await;
    let send = async |mode: &str, method: &str, body: &str| {
        let request = post(&format!("/api/{method}")).header("X-API-Key", "key");
        let response = fixture
            .send(request.header(MODE, mode), body.to_owned())
            .await;
        (response.status, response.json())
    };
    let lost = r#"{"channel":"a","since":{"epoch":"x"}}"#;
    for (method, body, usual, status, code) in [
        ("publish", "{", 400, 400, 107),
        ("publish", r#"{"channel":"a"}"#, 200, 400, 107),
        ("publish", r#"{"version":1}"#, 200, 400, 108),
        ("rpc", "{}", 200, 404, 104),
        ("history", lost, 200, 416, 112),
    ] {
        let (found, reply) = send("", method, body).await;
        assert_eq!((found, &reply["error"]["code"]), (usual, &json!(code)));
        let (found, reply) = send("transport", method, body).await;
        assert_eq!((found, &reply["code"]), (status, &json!(code)));
    }
    for (method, body, status) in [
        ("batch", r#"{"commands":[{"rpc":{}}]}"#, 200),
        ("broadcast", r#"{"channels":["a","*"],"data":1}"#, 200),
        ("broadcast", r#"{"channels":["*"],"data":1}"#, 400),
    ] {
        assert_eq!(send("transport", method, body).await.0, status, "{body}");
    }
    fixture.cluster.elect(None);
    let (status, reply) = send("transport", "publish", r#"{"channel":"a","data":1}"#).await;
    assert_eq!((status, &reply["code"]), (503, &json!(100)));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn backends_and_clients_may_publish_what_max_payload_allows_and_clients_can_receive() {
    let fixture = start().await;
    fixture.allow_large_payloads("large");
    let mut client = Client::connect(&fixture, json!({})).await;
    for (channel, size, code) in [
        ("large", 1_000_000, Value::Null),
        ("large", 1_040_000, json!(107)),
        ("small", 70_000, json!(107)),
    ] {
        let request = json!({"channel": channel, "data": "x".repeat(size)});
        let reply = api(&fixture, "publish", request.clone()).await;
        assert_eq!(reply["error"]["code"], code, "{reply}");
        let reply = client.call("publish", request).await;
        assert!(reply.is_object(), "{reply}");
        assert_eq!(reply["error"]["code"], code, "{reply}");
    }
    assert_eq!(fixture.cluster.placed("large").len(), 2);
    drop(client);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_configured_path_replaces_the_default() {
    for (api, method) in [
        ("/push/api/", "/push/api/publish"),
        ("/up/x", "/up/x/publish"),
    ] {
        let paths = json!({"api": api, "websocket": "/ws", "health": "/healthz"});
        let fixture = configure(Fixture::start().await, json!({"paths": paths}));
        for (path, status) in [
            (method, 200),
            ("/api/publish", 404),
            ("/ws", 405),
            ("/connection/websocket", 404),
        ] {
            let request = post(path).header("X-API-Key", "key");
            assert_eq!(fixture.send(request, "{}").await.status, status, "{path}");
        }
        fixture.close().await;
    }
}

#[test]
fn a_path_that_another_route_may_have_is_refused() {
    for path in [
        "api",
        "/",
        "/{x}",
        "/v1/ws",
        "/ws/up/",
        "/app",
        "/connection/websocket/",
    ] {
        let config: Config = serde_json::from_value(json!({"paths": {"api": path}})).unwrap();
        let mut is_refused = false;
        config.validate(&mut |key, _| is_refused |= key == "centrifugo.paths.api");
        assert!(is_refused, "{path}");
    }
}
