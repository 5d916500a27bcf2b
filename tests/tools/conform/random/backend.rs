//! The three nodes that all runs share, used as an application's server and an operator would: without the library.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Position;
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http::{query, send};
use fanfare_tests::wire::session::Node;
use http::Method;
use serde_json::{Value, json};
use tokio::sync::{Mutex, broadcast};
use tokio::time::{Instant, sleep};

use super::issuer::{SECRET, sign};
use super::names::{PUBLIC, ROOMS, TRIMMED};
use super::payload;
use crate::application::Stored;

/// A request is repeated for this long, which is less than the time for which the nodes remember a key.
const RETRY_TIMEOUT: Duration = Duration::from_secs(100);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// A killed node stays down for this long.
const DOWNTIME: Duration = Duration::from_secs(2);
/// All nodes run for at least this long between two kills.
const MIN_TIME_BETWEEN_KILLS: Duration = Duration::from_secs(20);

/// The running cluster.
pub(super) struct Backend {
    pub(super) nodes: Vec<Node>,
    /// The processes, and the time from which one may be killed.
    processes: Mutex<(Processes, Instant)>,
    /// Notifies all runs of kills and restarts.
    pub(super) notes: broadcast::Sender<String>,
    authorization: String,
    turn: AtomicUsize,
}

impl Backend {
    pub(super) async fn start(dir: &Path) -> Result<Self> {
        let readable = format!("{PUBLIC},{TRIMMED}");
        let processes = Processes::start_with(3, dir, 2, |node| {
            node.open_to_all(false);
            node.env("FANFARE_AUTH__SECRET", SECRET);
            node.env("FANFARE_AUTH__ANONYMOUS__SUBSCRIBE", &readable);
            node.env("FANFARE_AUTH__ANONYMOUS__PUBLISH", PUBLIC);
        })
        .await?;
        let rights = json!({"admin": true, "subscribe": [">"], "publish": [">"]});
        let token = sign("backend", &rights, Duration::from_secs(7 * 86_400))?;
        let backend = Self {
            nodes: processes.endpoints(),
            processes: Mutex::new((processes, Instant::now())),
            notes: broadcast::Sender::new(16),
            authorization: format!("Bearer {token}"),
            turn: AtomicUsize::new(0),
        };
        for (pattern, count) in [(PUBLIC, 100_000), (ROOMS, 100_000), (TRIMMED, 4)] {
            backend.retain(pattern, count).await?;
        }
        Ok(backend)
    }

    async fn retain(&self, pattern: &str, count: u64) -> Result<()> {
        self.request_with_retries("a rule", |node| async move {
            let rules = pb::Rules {
                retain_count: Some(count),
                retain_bytes: Some(64 << 20),
                ..pb::Rules::default()
            };
            let request = pb::PutRuleRequest {
                pattern: pattern.to_owned(),
                rules: Some(rules),
                ..Default::default()
            };
            let mut admin = grpc::topic_admin(&node.grpc).await?;
            admin.put_rule(self.authorized(request)?).await?;
            Ok(())
        })
        .await
    }

    /// Revokes all tokens of a user.
    pub(super) async fn revoke(&self, user: &str) -> Result<()> {
        self.request_with_retries("a revocation", |node| async move {
            let request = pb::RevokeSubjectRequest {
                subject: user.to_owned(),
                ..pb::RevokeSubjectRequest::default()
            };
            let mut admin = grpc::cluster_admin(&node.grpc).await?;
            admin.revoke_subject(self.authorized(request)?).await?;
            Ok(())
        })
        .await
    }

    /// Publishes the lines of a batch, which have keys, and returns their positions.
    pub(super) async fn publish(&self, lines: &[Value]) -> Result<Vec<Position>> {
        let body: &String = &lines.iter().map(|line| format!("{line}\n")).collect();
        self.request_with_retries("the acks of a batch", |node| async move {
            let headers = [
                ("authorization", self.authorization.as_str()),
                ("content-type", "application/x-ndjson"),
            ];
            let response = send(
                &node.edge,
                Method::POST,
                "/v1/publish/batch",
                &headers,
                body.clone(),
            )
            .await?;
            let position = |line: &str| {
                let result: Value = serde_json::from_str(line)?;
                payload::position(&result["ack"]["position"]).with_context(|| line.to_owned())
            };
            let positions = response
                .text()
                .lines()
                .map(position)
                .collect::<Result<Vec<_>>>()?;
            ensure!(
                positions.len() == lines.len(),
                "some lines have no response"
            );
            Ok(positions)
        })
        .await
    }

    /// Reads a topic from its first message up to `head`.
    pub(super) async fn read(&self, topic: &str, head: Position) -> Result<Vec<Stored>> {
        let mut messages: Vec<Stored> = Vec::new();
        let mut from = Position { offset: 0, ..head };
        while from < head {
            let parameters = query(&[
                ("topic", topic),
                ("from", &from.to_string()),
                ("limit", "1000"),
                ("wait", "5"),
            ]);
            let path = &format!("/v1/poll?{parameters}");
            let page = self.request_with_retries("a page", |node| async move {
                let headers = [("authorization", self.authorization.as_str())];
                let response = send(&node.edge, Method::GET, path, &headers, "").await?;
                let page = response.json()?;
                let items = page["items"].as_array().filter(|items| !items.is_empty());
                let items = items.with_context(|| response.text())?;
                items.iter().map(payload::read).collect::<Result<Vec<_>>>()
            });
            messages.extend(page.await?);
            from.offset = messages.last().map_or(0, |message| message.offset);
        }
        Ok(messages)
    }

    /// Kills a node and starts it again. Returns false if another run has just done that.
    pub(super) async fn kill(&self, index: usize) -> Result<bool> {
        let Ok(mut guard) = self.processes.try_lock() else {
            return Ok(false);
        };
        let (processes, allowed) = &mut *guard;
        if Instant::now() < *allowed {
            return Ok(false);
        }
        let node = &mut processes.nodes[index];
        node.kill()?;
        drop(self.notes.send(format!("{} is killed", node.name)));
        sleep(DOWNTIME).await;
        node.start_ready().await?;
        drop(self.notes.send(format!("{} is ready", node.name)));
        *allowed = Instant::now() + MIN_TIME_BETWEEN_KILLS;
        Ok(true)
    }

    fn authorized<T>(&self, message: T) -> Result<tonic::Request<T>> {
        let mut request = tonic::Request::new(message);
        request
            .metadata_mut()
            .insert("authorization", self.authorization.parse()?);
        Ok(request)
    }

    /// Sends a request to one node after the other, until it succeeds.
    async fn request_with_retries<T, F>(&self, what: &str, request: impl Fn(Node) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        wait::until_every(what, RETRY_TIMEOUT, RETRY_INTERVAL, || {
            let turn = self.turn.fetch_add(1, Ordering::Relaxed);
            let attempt = request(self.nodes[turn % self.nodes.len()].clone());
            async move { wait::within(what, ATTEMPT_TIMEOUT, attempt).await? }
        })
        .await
    }
}
