//! Tests of a token function against a fake node that reports when tokens expire.

use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::testing::{FakeSocket, ack_frame, items_json, replies, subscribed_json, welcome_json};

/// Starts a fake node on which the first token is valid for four seconds. Once the next one has
/// arrived, the first connection gets a message.
fn edge() -> FakeSocket {
    FakeSocket::start(|number, frame| {
        let refreshed = json!({"type": "refreshed", "id": frame["id"]});
        match frame["type"].as_str().unwrap() {
            "hello" => {
                let mut welcome = welcome_json(&[]);
                welcome["expires_in_ms"] = json!(4_000);
                replies(&[welcome])
            }
            "subscribe" => replies(&[subscribed_json("news", "C41")]),
            "publish" => replies(&[ack_frame(frame, 42)]),
            "refresh" if number == 0 => replies(&[refreshed, items_json(42)]),
            "refresh" => replies(&[refreshed]),
            "ping" => replies(&[json!({"type": "pong"})]),
            other => panic!("what is `{other}`?"),
        }
    })
}

#[tokio::test(start_paused = true)]
async fn all_connections_switch_to_one_new_token_before_the_old_one_expires() {
    let edge = edge();
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let client = Client::with(machine(), edge.server.endpoints()).token_from(move || {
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
    assert_eq!(item.to_string(), "7-42 news m42");
    edge.received(&["refresh"], 2).await;
    assert_eq!(calls.load(Ordering::Relaxed), 3);
    client.publish("news", "hi").await.unwrap();
    let frames = edge.received(&["upgrade", "refresh"], 4).await;
    let tokens: Vec<_> = frames.iter().map(|frame| &frame["token"]).collect();
    assert_eq!(
        tokens,
        ["Bearer t1", "Bearer t1", "t2", "t2"],
        "on the same connections"
    );
}

#[tokio::test(start_paused = true)]
async fn calls_time_out_if_there_is_never_a_token() {
    let edge = edge();
    let none = || ready(Err::<String, _>("the login service is down"));
    let client = Client::with(machine(), edge.server.endpoints())
        .timeout(Duration::from_secs(3))
        .token_from(none);
    for error in errors_of_all_calls(&client).await {
        let expected =
            "no node could be reached: the function that fetches the token has not returned one";
        assert_eq!(error.code(), "unreachable");
        assert!(error.to_string().starts_with(expected), "{error}");
    }
    let failed = client.refresh_token().await.unwrap_err();
    assert_eq!(
        failed.to_string(),
        "token_failed: the token function failed: the login service is down"
    );
}

#[tokio::test(start_paused = true)]
async fn a_function_without_a_token_has_signed_out() {
    let edge = edge();
    let none = || ready(Ok::<Option<String>, String>(None));
    let client = Client::with(machine(), edge.server.endpoints()).token_from(none);
    let error = client.subscribe("news").await.err().unwrap();
    assert_eq!(error.code(), "signed_out");
}

#[tokio::test(start_paused = true)]
async fn retry_checks_the_connection() {
    let edge = edge();
    let client = Client::with(machine(), edge.server.endpoints()).token("t1");
    let mut news = client.subscribe("news").await.unwrap();
    client.retry();
    tokio::select! { biased;
        _ = edge.received(&["ping"], 1) => assert_eq!(edge.received(&["upgrade"], 1).await.len(), 1),
        item = news.next() => panic!("{item:?}"),
    }
}
