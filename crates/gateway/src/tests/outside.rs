//! Responses to caches, monitors and clients that break the rules.

use std::collections::BTreeMap;

use fanfare_core::code::Outcome;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use super::ws::open_with_hello;
use super::*;
use crate::config::{GatewayConfig, Origins};

/// Returns everything that a cache would store of a response.
fn kept(answer: &Answer) -> (BTreeMap<String, String>, &str) {
    let headers = answer.headers.iter();
    let headers = headers
        .filter(|(name, _)| *name != "fanfare-request-id")
        .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
    (headers.collect(), &answer.body)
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
        let http = GatewayConfig {
            public_polls: Some(5),
            origins,
            ..GatewayConfig::default()
        };
        let fixture = Fixture::open_with(http, EdgeConfig::default()).await;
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
async fn content_length_is_exact_or_absent() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish("news", "1");
    for url in [
        "/v1/poll?topic=news",
        "/v1/poll?topic=news&format=html",
        "/",
    ] {
        let full = get(&fixture, url).await;
        let head = send(&fixture, "HEAD", url, &[]).await;
        assert_eq!(head.body, "");
        assert_eq!(
            head.header("content-length"),
            full.body.len().to_string(),
            "{url}"
        );
    }
    let full = get(&fixture, "/v1/poll?topic=news").await;
    let seen = [("if-none-match", full.header("etag"))];
    let same = get_with(&fixture, "/v1/poll?topic=news", &seen).await;
    assert_eq!((same.status, same.header("content-length")), (304, ""));
    let preflight = send(&fixture, "OPTIONS", "/v1/sse", &[]).await;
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
    let answer = get_with(&fixture, "/v1/ws", &old).await;
    assert_eq!(
        (answer.status, answer.header("sec-websocket-version")),
        (400, "13")
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_oversized_frame_is_refused_and_the_session_continues() {
    let fixture = Fixture::start().await;
    let mut socket = open_with_hello(&fixture).await;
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
async fn a_websocket_violation_is_named_in_the_close() {
    let fixture = Fixture::start().await;
    let text = OpCode::Data(Data::Text);
    let mut reserved = Frame::message("{}", text, true);
    reserved.header_mut().rsv1 = true;
    let continued = Frame::message("{}", OpCode::Data(Data::Continue), true);
    for (frame, code) in [
        (Frame::message(vec![b'{', 0xff], text, true), 1007),
        (reserved, 1002),
        (continued, 1002),
    ] {
        let mut socket = Socket::open(&fixture, "/v1/ws").await;
        socket.message(Message::Frame(frame)).await;
        let Some(Message::Close(Some(close))) = socket.next().await else {
            panic!("no Close with {code}")
        };
        assert_eq!(u16::from(close.code), code);
        assert!(!close.reason.is_empty());
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_explanation_is_found_behind_a_base_path() {
    let http = GatewayConfig {
        base_path: "/push".to_owned(),
        ..GatewayConfig::default()
    };
    let fixture = Fixture::open_with(http, EdgeConfig::default()).await;
    let answer = get(&fixture, "/v1/nothing").await;
    let begin = "{\"type\":\"/push/v1/errors/no_route\",";
    assert!(answer.body.starts_with(begin), "{}", answer.body);
    fixture.close().await;
}
