//! The checks that come before any handler: credentials, paths, methods, origins, hosts and rates.

use std::net::SocketAddr;

use crate::config::{GatewayConfig, Origins};
use axum::extract::ConnectInfo;
use fanfare_edge::limits::Rate;
use http::Request;

use super::*;

#[tokio::test(start_paused = true)]
async fn an_open_node_refuses_credentials_it_cannot_check() {
    let fixture = Fixture::start().await;
    for value in ["Bearer eyJ", "Bearer ffk_1", "Bearer"] {
        let answer = fixture
            .send(post(NEWS).header("Authorization", value), "x")
            .await;
        assert_eq!(
            answer.problem(),
            "401 unauthenticated not_placed reauthenticate"
        );
        assert_eq!(answer.header("www-authenticate"), "Bearer");
        assert!(!answer.body.contains("eyJ"));
    }
    let both = Request::get("/v1/sse?topic=news&token=eyJ").header("Authorization", "Bearer eyJ");
    let answer = fixture.send(both, "").await;
    assert_contains(&answer.problem(), "400 ");
    assert_eq!(answer.json()["field"], "token");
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
    let fixture = Fixture::start().await;
    let answer = fixture.send(Request::get("/v1/nothing"), "").await;
    assert_eq!(answer.problem(), "404 no_route none give_up");
    let answer = fixture.send(post("/v1/nothing"), "").await;
    assert_contains(&answer.problem(), " not_placed ");
    let answer = fixture.send(Request::get(NEWS), "").await;
    assert_contains(&answer.problem(), "405 ");
    assert_eq!(answer.header("allow"), "POST, OPTIONS");
    let answer = fixture.send(Request::head("/v1/sse?topic=news"), "").await;
    assert_eq!(
        (answer.status, answer.header("allow")),
        (405, "GET, OPTIONS")
    );
    let answer = fixture.send(Request::get("/v1/errors/no_quorum"), "").await;
    assert!(answer.status == 200 && answer.body.starts_with("no_quorum: "));
    assert_eq!(answer.header("content-type"), "text/plain; charset=utf-8");
    for path in ["/v1/errors/nonsense", "/v1/publish/"] {
        assert_eq!(get(&fixture, path).await.status, 404, "{path}");
    }
    assert_contains(&get(&fixture, "/").await.body, "fanfare");
}

#[tokio::test(start_paused = true)]
async fn pages_of_other_origins_neither_publish_nor_read() {
    let fixture = Fixture::start().await;
    let foreign = || post(NEWS).header("Origin", "https://evil.example");
    let answer = fixture.send(foreign(), "x").await;
    assert_eq!(
        answer.problem(),
        "403 origin_not_allowed not_placed give_up"
    );
    assert!(answer.body.contains("edge.allowed_origins"));
    assert_eq!(answer.header("access-control-allow-origin"), "");
    let evil = [("origin", "https://evil.example")];
    for (uri, origin) in [
        ("/v1/ws", [("origin", "null")]),
        ("/v1/sse?topic=news", evil),
        ("/v1/tail?topic=news", evil),
    ] {
        let answer = get_with(&fixture, uri, &origin).await;
        assert_contains(&answer.problem(), "403 origin_not_allowed");
    }
    let answer = get_with(&fixture, "/v1/errors/draining", &evil).await;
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
    let fixture = Fixture::with_listed_host(EdgeConfig::default()).await;
    let answer = fixture.send(post(NEWS), "x").await;
    assert_eq!(
        answer.problem(),
        "403 origin_not_allowed not_placed give_up"
    );
    assert!(answer.body.contains("allowed_hosts"));
    // Load balancers send their own Host header in health checks.
    assert_eq!(fixture.send(Request::get("/"), "").await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn requests_are_rate_limited_per_address() {
    let config = EdgeConfig {
        requests: Rate::of(1),
        ..EdgeConfig::default()
    };
    let fixture = Fixture::open(config).await;
    let publish_from = async |address: &str| {
        let address: SocketAddr = address.parse().unwrap();
        let request = post(NEWS).extension(ConnectInfo(address));
        fixture.send(request, "x").await
    };
    for _ in 0..2 {
        assert_eq!(publish_from("192.0.2.1:5").await.status, 200);
    }
    let answer = publish_from("192.0.2.1:6").await;
    assert_eq!(answer.problem(), "429 rate_limited not_placed retry_later");
    assert_eq!(answer.header("retry-after"), "1");
    assert_eq!(publish_from("192.0.2.2:5").await.status, 200);
    assert_eq!(publish_from("127.0.0.1:5").await.status, 200);
    let stream = Request::get("/v1/sse?topic=news");
    let stream = stream.extension(ConnectInfo("192.0.2.1:7".parse::<SocketAddr>().unwrap()));
    let answer = fixture.send(stream, "").await;
    assert_eq!(
        answer.status, 200,
        "an EventSource gives up on anything else"
    );
    assert_contains(&answer.body, "rate_limited");
}
