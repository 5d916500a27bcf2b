//! The router behind real HTTP connections, without sockets.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};

use axum::body::Body;
use http::{Method, Request};

use super::*;

#[tokio::test]
async fn one_connection_serves_many_requests() {
    let fixture = Fixture::with_listed_host(EdgeConfig::default()).await;
    let io = TokioIo::new(fixture.connect(4 << 10));
    let (mut client, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
    fixture.deps.tracker.spawn(connection);
    let large = Bytes::from("x".repeat(60 << 10));
    for (method, uri, body, status) in [
        (Method::POST, NEWS, large.clone(), 200),
        (Method::HEAD, "/v1/errors/internal", Bytes::new(), 200),
        (Method::OPTIONS, "/v1/publish", Bytes::new(), 204),
        (Method::DELETE, "/v1/publish", Bytes::new(), 405),
        (Method::POST, NEWS, Bytes::from("last"), 200),
    ] {
        let request = Request::builder()
            .method(&method)
            .uri(uri)
            .header("host", "push.example");
        let answer = client
            .send_request(request.body(Full::new(body)).unwrap())
            .await
            .unwrap();
        assert_eq!(answer.status(), status, "{method} {uri}");
        assert!(answer.headers().contains_key("fanfare-request-id"));
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(
            body.is_empty(),
            matches!(method, Method::HEAD | Method::OPTIONS)
        );
    }
    assert_eq!(fixture.cluster.placed("news").last().unwrap(), "last");
}

#[tokio::test]
async fn http2_names_the_host_in_its_uri() {
    let fixture = Fixture::with_listed_host(EdgeConfig::default()).await;
    let io = TokioIo::new(fixture.connect(4 << 10));
    let executor = TokioExecutor::new();
    let (mut client, connection) = hyper::client::conn::http2::handshake(executor, io)
        .await
        .unwrap();
    fixture.deps.tracker.spawn(connection);
    for (host, status) in [("push.example", 200), ("evil.example", 403)] {
        let uri = format!("http://{host}/v1/publish?topic=news");
        let request = Request::post(uri)
            .body(Full::new(Bytes::from("hi")))
            .unwrap();
        assert_eq!(
            client.send_request(request).await.unwrap().status(),
            status,
            "{host}"
        );
    }
    assert_eq!(fixture.cluster.placed("news"), ["hi"]);
}

#[tokio::test]
async fn extra_pages_are_guarded_and_get_the_common_response_headers() {
    let fixture = Fixture::with_listed_host(EdgeConfig::default()).await;
    let page = axum::Router::new().route("/", axum::routing::get(async || "hi"));
    let pages = fixture.gateway.pages(page);
    for (method, host, status) in [
        (Method::GET, "push.example", 200),
        (Method::OPTIONS, "push.example", 204),
        (Method::GET, "evil.example", 403),
    ] {
        let request = Request::builder().method(&method).uri("/");
        let request = request.header("host", host).body(Body::empty()).unwrap();
        let answer = tower::ServiceExt::oneshot(pages.clone(), request)
            .await
            .unwrap();
        assert_eq!(answer.status(), status, "{method} {host}");
        assert!(answer.headers().contains_key("fanfare-request-id"));
        assert_eq!(answer.headers()["vary"], "Origin");
    }
}
