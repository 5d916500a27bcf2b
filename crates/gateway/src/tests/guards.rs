//! The checks that come before any handler: credentials, paths, methods, origins, hosts and rates.

use std::net::SocketAddr;

use crate::config::{GatewayConfig, Hosts, Origins};
use crate::testing::Fixture;
use axum::extract::ConnectInfo;
use fanfare_edge::config::EdgeConfig;
use http::Request;

const NEWS: &str = "/v1/publish?topic=news";

fn post(uri: &str) -> http::request::Builder {
    Request::post(uri)
}

#[tokio::test(start_paused = true)]
async fn an_open_node_refuses_credentials_it_cannot_check() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    for value in ["Bearer eyJ", "Bearer ffk_1", "Bearer"] {
        let answer = fixture
            .send(post(NEWS).header("Authorization", value), "x")
            .await;
        assert_eq!(
            answer.problem(),
            (
                401,
                "unauthenticated".into(),
                "not_placed".into(),
                "reauthenticate".into()
            )
        );
        assert_eq!(answer.header("www-authenticate"), "Bearer");
        assert!(!answer.body.contains("eyJ"));
    }
    let both = Request::get("/v1/sse?topic=news&token=eyJ").header("Authorization", "Bearer eyJ");
    let answer = fixture.send(both, "").await;
    assert_eq!(
        (answer.problem().0, answer.json()["field"].as_str()),
        (400, Some("token"))
    );
    let password = post(NEWS).header("Authorization", "Basic YW5uYTpi");
    assert_eq!(
        fixture.send(password, "x").await.status,
        200,
        "it is for a proxy on the way"
    );
    let cookie = post(NEWS).header("Cookie", "fanfare_token=eyJ");
    assert_eq!(
        fixture.send(cookie, "x").await.status,
        200,
        "a cookie never publishes"
    );
    let misplaced = fixture
        .send(post("/v1/publish?topic=news&token=eyJ"), "x")
        .await;
    assert_eq!(misplaced.json()["field"], "token");
}

#[tokio::test(start_paused = true)]
async fn unknown_paths_and_methods_get_an_error() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let answer = fixture.send(Request::get("/v1/nothing"), "").await;
    assert_eq!(
        answer.problem(),
        (404, "no_route".into(), "none".into(), "give_up".into())
    );
    let answer = fixture.send(post("/v1/nothing"), "").await;
    assert_eq!(answer.problem().2, "not_placed");
    let answer = fixture.send(Request::get(NEWS), "").await;
    assert_eq!(
        (answer.problem().0, answer.header("allow")),
        (405, "POST, OPTIONS")
    );
    let answer = fixture.send(Request::head("/v1/sse?topic=news"), "").await;
    assert_eq!(
        (answer.status, answer.header("allow")),
        (405, "GET, OPTIONS")
    );
    let answer = fixture.send(Request::get("/v1/errors/no_quorum"), "").await;
    assert!(answer.status == 200 && answer.body.starts_with("no_quorum: "));
    assert_eq!(answer.header("content-type"), "text/plain; charset=utf-8");
    assert_eq!(
        fixture
            .send(Request::get("/v1/errors/nonsense"), "")
            .await
            .status,
        404
    );
    assert!(
        fixture
            .send(Request::get("/"), "")
            .await
            .body
            .contains("fanfare")
    );
}

#[tokio::test(start_paused = true)]
async fn pages_of_other_origins_neither_publish_nor_read() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let foreign = || post(NEWS).header("Origin", "https://evil.example");
    let answer = fixture.send(foreign(), "x").await;
    assert_eq!(
        answer.problem(),
        (
            403,
            "origin_not_allowed".into(),
            "not_placed".into(),
            "give_up".into()
        )
    );
    assert!(answer.body.contains("edge.allowed_origins"));
    assert_eq!(answer.header("access-control-allow-origin"), "");
    let answer = fixture
        .send(Request::get("/v1/ws").header("Origin", "null"), "")
        .await;
    assert_eq!(answer.problem().0, 403);
    let answer = fixture
        .send(
            Request::get("/v1/errors/draining").header("Origin", "https://evil.example"),
            "",
        )
        .await;
    assert_eq!(
        (answer.status, answer.header("access-control-allow-origin")),
        (200, "")
    );
    assert_eq!(fixture.cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn allowed_origins_can_read_responses_and_errors() {
    let listed = vec!["https://app.example".to_owned()];
    let config = GatewayConfig {
        origins: Origins::Listed(listed),
        ..GatewayConfig::default()
    };
    let fixture = Fixture::open_with(config, EdgeConfig::default()).await;
    for uri in [NEWS, "/v1/publish"] {
        let answer = fixture
            .send(post(uri).header("Origin", "https://app.example"), "x")
            .await;
        assert_eq!(
            answer.header("access-control-allow-origin"),
            "https://app.example"
        );
        assert_eq!(answer.header("access-control-allow-credentials"), "true");
        let exposed = answer.header("access-control-expose-headers");
        assert!(exposed.contains("Fanfare-Request-Id, HX-Trigger,"));
        assert_eq!(answer.header("vary"), "Origin");
    }
    let preflight = Request::options(NEWS)
        .header("Origin", "https://app.example")
        .header("Access-Control-Request-Method", "POST");
    let answer = fixture.send(preflight, "").await;
    assert_eq!(answer.status, 204);
    assert_eq!(
        answer.header("access-control-allow-methods"),
        "GET, HEAD, POST"
    );
    let headers = answer.header("access-control-allow-headers");
    for name in [
        "Idempotency-Key",
        "Last-Event-ID",
        "HX-Request",
        "HX-Source",
    ] {
        assert!(headers.contains(name), "{headers} lacks {name}");
    }
    assert_eq!(answer.header("access-control-max-age"), "7200");
    let foreign = Request::options(NEWS).header("Origin", "https://evil.example");
    assert_eq!(
        fixture
            .send(foreign, "")
            .await
            .header("access-control-allow-methods"),
        ""
    );
}

#[tokio::test(start_paused = true)]
async fn an_unknown_host_is_refused_as_dns_rebinding() {
    let config = GatewayConfig {
        hosts: Hosts::Listed(vec!["push.example".to_owned()]),
        ..GatewayConfig::default()
    };
    let fixture = Fixture::open_with(config, EdgeConfig::default()).await;
    let answer = fixture.send(post(NEWS), "x").await;
    assert_eq!(
        (answer.problem().0, answer.problem().1),
        (403, "origin_not_allowed".to_owned())
    );
    assert!(answer.body.contains("allowed_hosts"));
    // Load balancers send their own Host header in health checks.
    assert_eq!(fixture.send(Request::get("/"), "").await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn requests_are_rate_limited_per_address() {
    let requests = Some(fanfare_edge::limits::Rate {
        per_second: 1,
        burst: 2,
    });
    let fixture = Fixture::open(EdgeConfig {
        requests,
        ..EdgeConfig::default()
    })
    .await;
    let from = |address: &str, uri: &str| {
        let address: SocketAddr = address.parse().unwrap();
        post(uri).extension(ConnectInfo(address))
    };
    for _ in 0..2 {
        assert_eq!(
            fixture.send(from("192.0.2.1:5", NEWS), "x").await.status,
            200
        );
    }
    let answer = fixture.send(from("192.0.2.1:6", NEWS), "x").await;
    assert_eq!(
        answer.problem(),
        (
            429,
            "rate_limited".into(),
            "not_placed".into(),
            "retry_later".into()
        )
    );
    assert_eq!(answer.header("retry-after"), "1");
    assert_eq!(
        fixture.send(from("192.0.2.2:5", NEWS), "x").await.status,
        200
    );
    assert_eq!(
        fixture.send(from("127.0.0.1:5", NEWS), "x").await.status,
        200
    );
    let stream = Request::get("/v1/sse?topic=news");
    let stream = stream.extension(ConnectInfo("192.0.2.1:7".parse::<SocketAddr>().unwrap()));
    let answer = fixture.send(stream, "").await;
    assert_eq!(
        answer.status, 200,
        "an EventSource gives up on anything else"
    );
    assert!(answer.body.contains("rate_limited"), "{}", answer.body);
}
