//! Responses to caches, monitors and clients that break the rules.

use std::collections::BTreeMap;

use fanfare_core::code::Outcome;

use super::*;
use crate::config::Origins;

/// Returns everything that a cache would store of a response.
fn kept(response: &HttpResponse) -> (BTreeMap<String, String>, &str) {
    let headers = response.headers.iter();
    let headers = headers
        .filter(|(name, _)| *name != "fanfare-request-id")
        .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
    (headers.collect(), &response.body)
}

#[tokio::test(start_paused = true)]
async fn a_public_poll_is_the_same_for_every_client() {
    let page = "https://app.example";
    let listed = |origins: &[&str]| {
        Origins::Listed(origins.iter().map(|origin| (*origin).to_owned()).collect())
    };
    for (origins, allowed) in [
        (Origins::SameHost, ""),
        (listed(&[page]), page),
        (listed(&[page, "https://b.example"]), "*"),
    ] {
        let fixture = Fixture::with(|config| {
            config.http.public_polls = Some(5);
            config.http.origins = origins;
        })
        .await;
        fixture.cluster.publish("news", "1");
        let url = "/v1/poll?topic=news";
        let first = get(&fixture, url).await;
        assert_eq!(first.header("cache-control"), "public, max-age=5");
        assert_eq!(
            first.header("vary"),
            "",
            "many caches do not store responses with Vary"
        );
        assert_eq!(first.header("access-control-allow-origin"), allowed);
        for headers in [
            [("origin", page), ("accept", "*/*")],
            [
                ("origin", "https://evil.example"),
                ("accept", "application/json"),
            ],
        ] {
            let other = get_with(&fixture, url, &headers).await;
            assert_eq!(kept(&other), kept(&first), "{headers:?}");
        }
        let visitor = get_with(&fixture, url, &[("accept", "text/html")]).await;
        assert!(visitor.body.starts_with("<article"));
        assert_eq!(visitor.header("cache-control"), "private, no-cache");
        let fragment = format!("{url}&format=html");
        let fragment = get_with(&fixture, &fragment, &[("accept", "text/html")]).await;
        assert_eq!(fragment.header("cache-control"), "public, max-age=5");
        let nothing = get(&fixture, "/v1/poll?topic=news&wait=1").await;
        assert_eq!(nothing.header("cache-control"), "no-store");
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn head_has_the_headers_of_get_and_content_length_is_exact_or_absent() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish("news", "1");
    for url in [
        "/v1/poll?topic=news",
        "/v1/poll?topic=news&format=html",
        "/v1/poll?topic=news&from=earliest&wait=50",
        "/",
    ] {
        let full = get(&fixture, url).await;
        let head = fixture.send(Request::head(url), "").await;
        assert_eq!((head.status, head.body.as_str()), (200, ""), "{url}");
        assert_eq!(head.header("content-length"), full.body.len().to_string());
        assert_eq!(head.header("etag"), full.header("etag"), "{url}");
    }
    let full = get(&fixture, "/v1/poll?topic=news").await;
    let seen = [("if-none-match", full.header("etag"))];
    let same = get_with(&fixture, "/v1/poll?topic=news", &seen).await;
    assert_eq!((same.status, same.header("content-length")), (304, ""));
    let preflight = fixture.send(Request::options("/v1/sse"), "").await;
    assert_eq!(
        (preflight.status, preflight.header("content-length")),
        (204, "")
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_handshake_with_another_version_gets_the_supported_version() {
    let fixture = Fixture::start().await;
    let old = [
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "8"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];
    let response = get_with(&fixture, "/v1/ws", &old).await;
    assert_eq!(
        (response.status, response.header("sec-websocket-version")),
        (400, "13")
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_oversized_frame_is_refused_and_the_session_continues() {
    let fixture = Fixture::start().await;
    let mut socket = Socket::greeted(&fixture, HELLO).await;
    socket.request("subscribe", 2, "chat").await;
    assert!(matches!(socket.frame().await, ServerFrame::Subscribed(_)));
    let paste = "é".repeat(2 << 20);
    let publish = |id: u64, text: &str| {
        format!(r#"{{"type":"publish","id":{id},"topic":"chat","data":"{text}"}}"#)
    };
    socket.send_json(&publish(3, &paste)).await;
    let (id, problem) = socket.error().await;
    assert_eq!((id, problem.code.as_str()), (Some(3), "payload_too_large"));
    assert_eq!(problem.publish_outcome(), Outcome::NotPlaced);
    fixture.cluster.publish("chat", "still here");
    assert!(one(socket.frame().await).ends_with(" still here"));
    drop(socket);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_explanation_is_found_behind_a_base_path() {
    let fixture = Fixture::with(|config| config.http.base_path = "/push".to_owned()).await;
    let response = get(&fixture, "/v1/nothing").await;
    let begin = "{\"type\":\"/push/v1/errors/no_route\",";
    assert!(response.body.starts_with(begin), "{}", response.body);
    fixture.close().await;
}
