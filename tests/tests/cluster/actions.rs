//! Requests that end topics, and that change and read their values. All of them outlast a failover.

use std::sync::atomic::{AtomicU64, Ordering};

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use serde_json::Value;

use crate::support::{TIMEOUT, succeeds};

/// Gives `run.*` the rule `end_after` of 30 s, and `board.*` a state and a history of two messages.
pub async fn set_rules(node: &Node) -> Result<()> {
    succeeds(node, &["topic", "set", "run.*", "--end-after", "30s"]).await?;
    let state = [
        "topic",
        "set",
        "board.*",
        "--state",
        "shared",
        "--retain-count",
        "2",
    ];
    succeeds(node, &state).await.map(drop)
}

/// Publishes a text once, and returns the ack or the definite refusal.
pub async fn attempt(node: &Node, query: &str, text: &str) -> Result<Value> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let key = format!("action-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let path = format!("/v1/publish?{query}");
    let headers = [
        ("content-type", "text/plain"),
        ("idempotency-key", key.as_str()),
    ];
    until("a result", TIMEOUT, || async {
        let response =
            http::send(&node.edge, Method::POST, &path, &headers, text.to_owned()).await?;
        ensure!(!response.status.is_server_error(), "{}", response.text());
        response.json()
    })
    .await
}

/// Like [`attempt`], for a publish that must be stored. Returns its position.
pub async fn publish(node: &Node, query: &str, text: &str) -> Result<String> {
    let ack = attempt(node, query, text).await?;
    let position = ack["position"].as_str().with_context(|| ack.to_string())?;
    Ok(position.to_owned())
}

/// Returns the `items` of a response.
async fn items(node: &Node, path: &str) -> Result<Vec<Value>> {
    until("a response", TIMEOUT, || async {
        let body = http::get(&node.edge, path).await?.json()?;
        let items = body["items"].as_array().cloned();
        items.with_context(|| body.to_string())
    })
    .await
}

/// Returns the messages that are a topic's values.
pub async fn state(node: &Node, topic: &str) -> Result<Vec<Value>> {
    items(node, &format!("/v1/state?topic={topic}")).await
}

/// Returns a topic's values as `name=text`.
pub async fn values(node: &Node, topic: &str) -> Result<Vec<String>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let pair = |item: &Value| format!("{}={}", text(&item["set"]), text(&item["data"]));
    Ok(state(node, topic).await?.iter().map(pair).collect())
}

/// Waits until a topic has ended, and verifies that nothing follows its one last message (E1).
pub async fn ends_as(node: &Node, topic: &str, end: &str) -> Result<()> {
    let path = format!("/v1/poll?topic={topic}&from=earliest");
    let ends = until("the end", TIMEOUT, || async {
        let items = items(node, &path).await?;
        let ends = items.into_iter().map(|mut item| item["end"].take());
        let ends: Vec<Value> = ends.skip_while(Value::is_null).collect();
        ensure!(!ends.is_empty(), "{topic} is open");
        anyhow::Ok(ends)
    });
    assert_eq!(ends.await?, [end], "{topic}");
    let refusal = attempt(node, &format!("topic={topic}"), "late").await?;
    ensure!(
        refusal["code"] == "topic_ended" && refusal["end"] == end,
        "{refusal}"
    );
    Ok(())
}
