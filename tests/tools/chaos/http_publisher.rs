//! A hand-written HTTP publisher that sends one request per draft, many concurrently. Some drafts
//! have no key, some are deliberately sent twice, and some must be rejected.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use fanfare_checker::{AckLevel, Event, Reached, hash};
use fanfare_tests::wire::http;
use fanfare_workload::Environment;
use rand::RngExt as _;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The maximum number of concurrent requests. Further drafts wait.
const IN_FLIGHT: usize = 64;
/// The timeout of one request, and how long a draft is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout after publishing has ended, when every node should be healthy.
const FINAL_TIMEOUT: Duration = Duration::from_secs(20);

/// One publisher.
#[derive(Clone)]
pub(super) struct HttpPublisher {
    pub(super) name: String,
    pub(super) topics: Arc<Vec<String>>,
    /// The node that it tries first.
    pub(super) home: usize,
    /// Whether it never fails over to another node.
    pub(super) pinned: bool,
    pub(super) pace: Duration,
    pub(super) env: Environment,
    /// Cancelled when no new drafts should be published.
    pub(super) stop: CancellationToken,
    pub(super) stopped_at: Arc<OnceLock<Duration>>,
    /// The number of drafts that were accepted although they must be rejected.
    pub(super) accepted_invalid: Arc<AtomicU64>,
}

/// A draft, which is identical in every attempt.
struct Draft {
    name: String,
    topic: String,
    payload: Bytes,
    key: bool,
    ack: AckLevel,
    first_sent: Duration,
}

/// The outcome of one attempt.
enum Outcome {
    Acked,
    Refused,
    Unknown,
}

impl HttpPublisher {
    /// Publishes until it is stopped, then waits for all responses.
    pub(super) async fn run(self) -> Result<()> {
        let room = Arc::new(Semaphore::new(IN_FLIGHT));
        let mut in_flight = JoinSet::new();
        let mut pace = tokio::time::interval(self.pace);
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        for n in 1_u64.. {
            pace.tick().await;
            if self.stop.is_cancelled() {
                self.stopped_at.get_or_init(|| self.env.events.now());
                break;
            }
            let permit = room.clone().acquire_owned().await?;
            let publisher = self.clone();
            in_flight.spawn(async move {
                publisher.deliver(n).await;
                drop(permit);
            });
            while in_flight.try_join_next().is_some() {}
        }
        while let Some(ended) = in_flight.join_next().await {
            ended?;
        }
        Ok(())
    }

    /// Sends a draft. A draft with a key is retried until its outcome is known.
    async fn deliver(&self, n: u64) {
        let draft = self.draft(n);
        let mut endpoint = self.home;
        loop {
            match self.send(&draft, endpoint).await {
                Outcome::Unknown if draft.key => {}
                Outcome::Acked if draft.key && rand::rng().random_bool(0.05) => {
                    self.send(&draft, endpoint).await;
                    return;
                }
                Outcome::Acked | Outcome::Refused | Outcome::Unknown => return,
            }
            let now = self.env.events.now();
            let deadline_passed = self
                .stopped_at
                .get()
                .is_some_and(|at| now > *at + FINAL_TIMEOUT);
            if now > draft.first_sent + RETRY_TIMEOUT || deadline_passed {
                return;
            }
            endpoint += usize::from(!self.pinned);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    fn draft(&self, n: u64) -> Draft {
        let mut rng = rand::rng();
        let name = format!("{}-{n}", self.name);
        let topic = match rng.random_range(0..100) {
            // A pattern is not a valid topic.
            0 => "chaos.*".to_owned(),
            _ => self.topics[rng.random_range(0..self.topics.len())].clone(),
        };
        let ack = match rng.random_range(0..10) {
            0 => AckLevel::None,
            _ => AckLevel::Committed,
        };
        let mut text = format!("{name} {topic} ");
        let length = rng.random_range(64..=2_048);
        while text.len() < length {
            text.push(char::from(rng.random_range(b'a'..=b'z')));
        }
        Draft {
            name,
            topic,
            payload: text.into(),
            key: ack == AckLevel::Committed && rng.random_bool(0.5),
            ack,
            first_sent: self.env.events.now(),
        }
    }

    async fn send(&self, draft: &Draft, endpoint: usize) -> Outcome {
        let Some(node) = self.env.nodes.at(endpoint) else {
            return Outcome::Refused;
        };
        let op = self.env.events.op();
        let event = Event::Publish {
            op,
            draft: draft.name.clone(),
            topic: draft.topic.clone(),
            // Each request is a stream of its own.
            stream: format!("{}/{op}", self.name),
            key: draft.key.then(|| draft.name.clone()),
            ack: draft.ack,
            hash: hash(&draft.payload),
            node: node.edge.clone(),
        };
        self.env.events.record(&self.name, event);
        let result =
            tokio::time::timeout(REQUEST_TIMEOUT, self.send_draft(draft, &node.edge)).await;
        let response = result.context("the request timed out").flatten();
        let (event, outcome) =
            match response.and_then(|response| parse_response(op, draft, &response)) {
                Ok(parsed) => parsed,
                Err(why) => {
                    let why = format!("{why:#}");
                    (Event::Unknown { op, why }, Outcome::Unknown)
                }
            };
        if matches!(outcome, Outcome::Acked) && draft.topic.contains('*') {
            self.accepted_invalid.fetch_add(1, Ordering::Relaxed);
        }
        self.env.events.record(&self.name, event);
        outcome
    }

    async fn send_draft(&self, draft: &Draft, edge: &str) -> Result<http::HttpResponse> {
        let mut query = vec![("topic", draft.topic.as_str())];
        if draft.ack == AckLevel::None {
            query.push(("ack", "none"));
        }
        let path = format!("/v1/publish?{}", http::query(&query));
        let age = self.env.events.now().saturating_sub(draft.first_sent);
        let age = age.as_millis().to_string();
        let mut headers = vec![("content-type", "text/plain; charset=utf-8")];
        if draft.key {
            headers.push(("idempotency-key", &draft.name));
            headers.push(("idempotency-age", &age));
        }
        let body = draft.payload.clone();
        http::send(edge, ::http::Method::POST, &path, &headers, body).await
    }
}

/// Converts a response into the outcome of an attempt. Fails if the response is inconclusive.
fn parse_response(
    op: u64,
    draft: &Draft,
    response: &http::HttpResponse,
) -> Result<(Event, Outcome)> {
    let json = response.json()?;
    let text = |member: &str| json[member].as_str().unwrap_or_default().to_owned();
    if !response.status.is_success() {
        if text("outcome") != "not_placed" {
            anyhow::bail!("{} {}", response.status, text("code"));
        }
        let (code, outcome) = (text("code"), text("outcome"));
        return Ok((Event::Refused { op, code, outcome }, Outcome::Refused));
    }
    let reached = match text("reached").as_str() {
        "durable" => Reached::Durable,
        "ephemeral" => Reached::Ephemeral,
        "none" => Reached::None,
        other => anyhow::bail!("reached {other:?}"),
    };
    let position = match &json["position"] {
        Value::Null if reached == Reached::None => fanfare_core::position::Position::new(0, 0),
        position => position.as_str().context("no position")?.parse()?,
    };
    let event = Event::Acked {
        op,
        topic: draft.topic.clone(),
        epoch: position.epoch.0,
        offset: position.offset.0,
        class: text("class"),
        reached,
        duplicate: json["duplicate"].as_bool().unwrap_or(false),
    };
    Ok((event, Outcome::Acked))
}
