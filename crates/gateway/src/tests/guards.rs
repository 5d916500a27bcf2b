//! The checks that come before any handler: credentials, paths, methods, origins, hosts and rates.

use std::net::SocketAddr;

use axum::extract::ConnectInfo;
use fanfare_edge::limits::Rate;

use super::*;
use crate::config::Origins;
use crate::testing::call;

const FOREIGN: &str = "403 origin_not_allowed not_placed give_up";

async fn publish_with(fixture: &Fixture, name: &str, value: &str) -> HttpResponse {
    fixture.send(post(NEWS).header(name, value), "x").await
}

#[tokio::test(start_paused = true)]
async fn an_open_node_refuses_credentials_it_cannot_check() {
    let fixture = Fixture::start().await;
    for value in ["Bearer eyJ", "Bearer ffk_1", "Bearer"] {
        let response = publish_with(&fixture, "Authorization", value).await;
        let problem = "401 unauthenticated not_placed reauthenticate";
        assert_eq!(response.problem(), problem);
        assert_eq!(response.header("www-authenticate"), "Bearer");
        assert!(!response.body.contains("eyJ"));
    }
    let both = Request::get("/v1/sse?topic=news&token=eyJ").header("Authorization", "Bearer eyJ");
    let response = fixture.send(both, "").await;
    assert_contains(&response.problem(), "400 ");
    assert_eq!(response.json()["field"], "token");
    // A password is meant for a proxy, and a cookie never applies to a publish.
    for (name, value) in [
        ("Authorization", "Basic YW5uYTpi"),
        ("Cookie", "fanfare_token=eyJ"),
    ] {
        assert_eq!(publish_with(&fixture, name, value).await.status, 200);
    }
    let misplaced = fixture
        .send(post("/v1/publish?topic=news&token=eyJ"), "x")
        .await;
    assert_eq!(misplaced.json()["field"], "token");
}

#[tokio::test(start_paused = true)]
async fn unknown_paths_and_methods_get_an_error() {
    let fixture = Fixture::start().await;
    let response = fixture.send(Request::get("/v1/nothing"), "").await;
    assert_eq!(response.problem(), "404 no_route none give_up");
    let response = fixture.send(post("/v1/nothing"), "").await;
    assert_contains(&response.problem(), " not_placed ");
    let response = fixture.send(Request::get(NEWS), "").await;
    assert_contains(&response.problem(), "405 ");
    assert_eq!(response.header("allow"), "POST, OPTIONS");
    let response = fixture.send(Request::head("/v1/sse?topic=news"), "").await;
    assert_eq!(
        (response.status, response.header("allow")),
        (405, "GET, OPTIONS")
    );
    let response = fixture.send(Request::get("/v1/errors/no_quorum"), "").await;
    assert!(response.status == 200 && response.body.starts_with("no_quorum: "));
    assert_eq!(response.header("content-type"), "text/plain; charset=utf-8");
    for path in ["/v1/errors/nonsense", "/v1/publish/"] {
        assert_eq!(get(&fixture, path).await.status, 404, "{path}");
    }
    assert_contains(&get(&fixture, "/").await.body, "fanfare");
}

#[tokio::test(start_paused = true)]
async fn pages_of_other_origins_neither_publish_nor_read() {
    let fixture = Fixture::start().await;
    let response = publish_with(&fixture, "Origin", "https://evil.example").await;
    assert_eq!(response.problem(), FOREIGN);
    assert!(response.body.contains("edge.allowed_origins"));
    assert_eq!(response.header("access-control-allow-origin"), "");
    let evil = [("origin", "https://evil.example")];
    for (uri, origin) in [
        ("/v1/ws", [("origin", "null")]),
        ("/v1/sse?topic=news", evil),
        ("/v1/tail?topic=news", evil),
    ] {
        let response = get_with(&fixture, uri, &origin).await;
        assert_contains(&response.problem(), "403 origin_not_allowed");
    }
    let response = get_with(&fixture, "/v1/errors/draining", &evil).await;
    assert_eq!(
        (
            response.status,
            response.header("access-control-allow-origin")
        ),
        (200, "")
    );
    assert_eq!(fixture.cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn allowed_origins_can_read_responses_and_errors() {
    const PAGE: &str = "https://app.example";
    let listed = Origins::Listed(vec![PAGE.to_owned()]);
    let fixture = Fixture::with(|config| config.http.origins = listed).await;
    for uri in [NEWS, "/v1/publish"] {
        let response = fixture.send(post(uri).header("Origin", PAGE), "x").await;
        assert_eq!(response.header("access-control-allow-origin"), PAGE);
        assert_eq!(response.header("access-control-allow-credentials"), "true");
        let exposed = response.header("access-control-expose-headers");
        assert!(exposed.contains("Fanfare-Request-Id, HX-Trigger,"));
        assert_eq!(response.header("vary"), "Origin");
    }
    let preflight = Request::options(NEWS)
        .header("Origin", PAGE)
        .header("Access-Control-Request-Method", "POST");
    let response = fixture.send(preflight, "").await;
    assert_eq!(response.status, 204);
    assert_eq!(
        response.header("access-control-allow-methods"),
        "GET, HEAD, POST"
    );
    let headers = response.header("access-control-allow-headers");
    for name in [
        "Idempotency-Key",
        "Last-Event-ID",
        "HX-Request",
        "HX-Source",
    ] {
        assert!(headers.contains(name), "{headers} lacks {name}");
    }
    assert_eq!(response.header("access-control-max-age"), "7200");
    let foreign = Request::options(NEWS).header("Origin", "https://evil.example");
    let response = fixture.send(foreign, "").await;
    assert_eq!(response.header("access-control-allow-methods"), "");
}

#[tokio::test(start_paused = true)]
async fn an_unknown_host_is_refused_as_dns_rebinding() {
    let fixture = Fixture::with(Config::list_host).await;
    let response = fixture.send(post(NEWS), "x").await;
    assert_eq!(response.problem(), FOREIGN);
    assert!(response.body.contains("allowed_hosts"));
    // HTTP/2 has the host in the URI.
    let http2 = post("http://push.example/v1/publish?topic=news");
    assert_eq!(fixture.send(http2, "x").await.status, 200);
    // Load balancers send their own Host header in health checks.
    assert_eq!(fixture.send(Request::get("/"), "").await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn requests_are_rate_limited_per_address() {
    let fixture = Fixture::with(|config| config.edge.requests = Rate::of(1)).await;
    let from = |address: &str| ConnectInfo(address.parse::<SocketAddr>().unwrap());
    let publish_from = |address| fixture.send(post(NEWS).extension(from(address)), "x");
    for _ in 0..2 {
        assert_eq!(publish_from("192.0.2.1:5").await.status, 200);
    }
    let response = publish_from("192.0.2.1:6").await;
    assert_eq!(
        response.problem(),
        "429 rate_limited not_placed retry_later"
    );
    assert_eq!(response.header("retry-after"), "1");
    assert_eq!(publish_from("192.0.2.2:5").await.status, 200);
    assert_eq!(publish_from("127.0.0.1:5").await.status, 200);
    let stream = Request::get("/v1/sse?topic=news").extension(from("192.0.2.1:7"));
    let response = fixture.send(stream, "").await;
    assert_eq!(
        response.status, 200,
        "an EventSource gives up on anything else"
    );
    assert_contains(&response.body, "rate_limited");
}

#[tokio::test]
async fn a_head_response_has_the_length_of_the_body_that_it_omits() {
    let fixture = Fixture::start().await;
    for path in ["/", "/nowhere", "/v1/poll?topic=no*such"] {
        let get = fixture.send(Request::get(path), "").await;
        let head = fixture.send(Request::head(path), "").await;
        assert_eq!(
            (head.status, head.body.as_str()),
            (get.status, ""),
            "{path}"
        );
        assert_eq!(head.header("content-length"), get.body.len().to_string());
    }
}

#[tokio::test]
async fn extra_pages_are_guarded_and_get_the_common_response_headers() {
    let fixture = Fixture::with(Config::list_host).await;
    let page = axum::Router::new().route("/", axum::routing::get(async || "hi"));
    let pages = fixture.gateway.pages(page);
    for (request, status) in [
        (Request::get("http://push.example/"), 200),
        (Request::options("http://push.example/"), 204),
        (Request::get("http://evil.example/"), 403),
    ] {
        let response = call(&pages, request, "").await;
        assert_eq!(response.status(), status);
        assert!(response.headers().contains_key("fanfare-request-id"));
        assert_eq!(response.headers()["vary"], "Origin");
    }
}
