//! NDJSON tail.

use std::sync::Arc;

use axum::body::Body;
use fanfare_protocol::ndjson::Lines;
use http::Request;
use http_body_util::BodyExt as _;
use serde_json::Value;

use super::*;

struct Tail {
    body: Body,
    lines: Lines,
    ready: std::collections::VecDeque<Value>,
    wait_budget: Arc<WaitBudget>,
}

impl Tail {
    async fn open(fixture: &Fixture, uri: &str) -> Self {
        let response = answered(fixture, Request::get(uri)).await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "application/x-ndjson");
        assert_eq!(response.headers()["x-accel-buffering"], "no");
        let ready = std::collections::VecDeque::new();
        Self {
            body: response.into_body(),
            lines: Lines::new(1 << 20),
            ready,
            wait_budget: fixture.wait_budget.clone(),
        }
    }

    async fn line(&mut self) -> Option<Value> {
        while self.ready.is_empty() {
            let piece = self.wait_budget.soon("a line", self.body.frame());
            let piece = piece.await?.unwrap().into_data().unwrap();
            let ready = &mut self.ready;
            let take = |line: &[u8]| {
                // Every line is a frame of the protocol, or an item.
                ServerFrame::read(line).unwrap();
                ready.push_back(serde_json::from_slice(line).unwrap());
            };
            self.lines.push(&piece, take).unwrap();
        }
        self.ready.pop_front()
    }
}

#[tokio::test(start_paused = true)]
async fn each_line_of_a_single_topic_carries_its_cursor() {
    let fixture = Fixture::start().await;
    let first = fixture.cluster.publish("news", "1");
    let mut tail = Tail::open(&fixture, "/v1/tail?topic=news&from=earliest").await;
    let answer = tail.line().await.unwrap();
    assert_eq!(
        (answer["type"].as_str(), answer["answer"].as_str()),
        (Some("subscribed"), Some("recovered"))
    );
    assert!(answer["cursor"].is_string());
    let line = tail.line().await.unwrap();
    assert_eq!(line["position"], first.to_string());
    assert!(line["cursor"].is_string());
    fixture.cluster.publish("news", "2");
    let cursor = tail.line().await.unwrap()["cursor"]
        .as_str()
        .unwrap()
        .to_owned();
    drop(tail);
    let missed = fixture.cluster.publish("news", "3");
    let mut tail = Tail::open(&fixture, &format!("/v1/tail?topic=news&cursor={cursor}")).await;
    tail.line().await;
    assert_eq!(tail.line().await.unwrap()["position"], missed.to_string());
    drop(tail);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_tail_sends_heartbeats_and_a_leaving_node_ends_it() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(7);
    let mut tail = Tail::open(&fixture, "/v1/tail?topic=a&topic=b&heartbeat=5").await;
    tail.line().await;
    tail.line().await;
    assert_eq!(tail.line().await.unwrap()["type"], "heartbeat");
    let told = async {
        let end = tail.line().await.unwrap();
        assert_eq!(
            (end["type"].as_str(), end["code"].as_str()),
            (Some("disconnect"), Some("draining"))
        );
        assert!(end["cursor"].is_string());
        assert!(tail.line().await.is_none());
        drop(tail);
    };
    tokio::join!(fixture.edge.drain(Duration::from_secs(1)), told);
    fixture.close().await;
}
