//! Tests of a token function against a fake node that reports when tokens expire.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fanfare_host::{Listener as _, TcpListener};
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::client::Client;
use crate::endpoint::Endpoints;
use crate::testing::{machine, real_time};

/// Returns the node's responses. The first token is valid for four seconds. Once the next one has
/// arrived, subscribers get a message.
fn answers(frame: &Value, subscribed: bool) -> Vec<Value> {
    let id = &frame["id"];
    let topic = &frame["topic"];
    match frame["type"].as_str().unwrap() {
        "hello" => vec![json!({
            "type": "welcome", "id": id, "session": "s", "node": "n1", "heartbeat_ms": 55_000,
            "expires_in_ms": 4_000, "limits": {},
        })],
        "subscribe" => vec![json!({
            "type": "subscribed", "id": id, "topic": topic, "class": "durable", "answer": "latest", "head": "7-41",
            "cursor": "C41",
        })],
        "publish" => vec![json!({
            "type": "ack", "id": id, "topic": topic, "position": "7-42", "class": "durable", "reached": "durable",
            "duplicate": false,
        })],
        "refresh" => {
            let item = json!({
                "type": "message", "topic": "news", "position": "7-42", "time": "2026-03-01T10:15:30.123Z",
                "content_type": "text/plain", "data": "hi",
            });
            let items = json!({"type": "items", "cursor": "C42", "items": [item]});
            let refreshed = json!({"type": "refreshed", "id": id});
            let mut said = vec![refreshed, items];
            said.truncate(1 + usize::from(subscribed));
            said
        }
        "ping" => vec![json!({"type": "pong"})],
        other => panic!("what is `{other}`?"),
    }
}

/// Starts a fake node that records the tokens in headers and frames.
async fn edge() -> (
    Endpoints,
    mpsc::Receiver<(&'static str, String)>,
    AbortOnDropHandle<()>,
) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (shown, rx) = mpsc::channel(16);
    let tasks = TaskTracker::new();
    let connections = tasks.clone();
    let serving = tasks.spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let shown = shown.clone();
            connections.spawn(async move {
                #[expect(
                    clippy::result_large_err,
                    reason = "the callback's type is tungstenite's"
                )]
                let answer = |request: &http::Request<()>, response: http::Response<()>| {
                    let token = request.headers()["authorization"].to_str().unwrap();
                    shown.try_send(("header", token.to_owned())).unwrap();
                    Ok(response)
                };
                let opened = tokio_tungstenite::accept_hdr_async(stream, answer).await;
                let mut socket = opened.unwrap();
                let mut subscribed = false;
                while let Some(Ok(Message::Text(text))) = socket.next().await {
                    let frame: Value = serde_json::from_str(&text).unwrap();
                    subscribed |= frame["type"] == "subscribe";
                    if frame["type"] == "refresh" || frame["type"] == "ping" {
                        let token = frame["token"].as_str().unwrap_or("ping");
                        shown.try_send(("frame", token.to_owned())).unwrap();
                    }
                    for said in answers(&frame, subscribed) {
                        socket.send(Message::text(said.to_string())).await.unwrap();
                    }
                }
            });
        }
    });
    let endpoints = Endpoints::read(&[url], &[]).unwrap();
    (endpoints, rx, AbortOnDropHandle::new(serving))
}

#[tokio::test]
async fn all_connections_switch_to_one_new_token_before_the_old_one_expires() {
    let (endpoints, mut shown, _serving) = edge().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let client = Client::with(real_time(), endpoints).token_from(move || {
        let call = counted.fetch_add(1, Ordering::Relaxed);
        // The first call fails, and the token of a file ends with a line feed.
        ready(match call {
            0 => Err("not yet"),
            call => Ok(format!("t{call}\n")),
        })
    });
    let mut news = client.subscribe("news").await.unwrap();
    client.publish("news", "hi").await.unwrap();
    // The message arrives once the new token was accepted.
    let item = news.next().await.unwrap();
    assert_eq!(item.to_string(), "7-42 news hi");
    let mut seen = Vec::new();
    while seen.len() < 4 {
        let (how, token) = shown.recv().await.unwrap();
        seen.push(format!("{how} {token}"));
    }
    assert_eq!(
        seen,
        [
            "header Bearer t1",
            "header Bearer t1",
            "frame t2",
            "frame t2"
        ]
    );
    assert_eq!(calls.load(Ordering::Relaxed), 3);
    client.publish("news", "hi").await.unwrap();
    assert!(shown.try_recv().is_err(), "on the same connection");
}

#[tokio::test]
async fn calls_time_out_if_there_is_never_a_token() {
    let (endpoints, _shown, _serving) = edge().await;
    let none = || ready(Err::<String, _>("the login service is down"));
    let client = Client::with(machine(), endpoints)
        .timeout(Duration::from_secs(3))
        .token_from(none);
    for error in [
        client.subscribe("news").await.err().unwrap(),
        client.publish("news", "hi").await.unwrap_err(),
        client.page("news").await.unwrap_err(),
    ] {
        let told =
            "no node could be reached: the function that fetches the token has not returned one";
        assert_eq!(error.code(), "unreachable");
        assert!(error.to_string().starts_with(told), "{error}");
    }
    let failed = client.refresh_token().await.unwrap_err();
    assert_eq!(
        failed.to_string(),
        "token_failed: the token function failed: the login service is down"
    );
}

#[tokio::test]
async fn a_function_without_a_token_has_signed_out() {
    let (endpoints, _shown, _serving) = edge().await;
    let none = || ready(Ok::<Option<String>, String>(None));
    let client = Client::with(machine(), endpoints).token_from(none);
    let error = client.subscribe("news").await.err().unwrap();
    assert_eq!(error.code(), "signed_out");
}

#[tokio::test]
async fn retry_checks_the_connection() {
    let (endpoints, mut shown, _serving) = edge().await;
    let client = Client::with(real_time(), endpoints).token("t1");
    let mut news = client.subscribe("news").await.unwrap();
    client.retry();
    let checked = async {
        let shown = [shown.recv().await.unwrap(), shown.recv().await.unwrap()];
        shown.map(|(how, token)| format!("{how} {token}"))
    };
    tokio::select! { biased;
        shown = checked => assert_eq!(shown, ["header Bearer t1", "frame ping"]),
        item = news.next() => panic!("{item:?}"),
    }
}
