//! Publishes numbered messages to a set of topics, and verifies that they all come back.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::files;
use crate::support::{TIMEOUT, post_batch};

pub const TOPICS: usize = 32;
const PAYLOAD_BYTES: usize = 1_000;
/// With more rounds, the default `retain_bytes` would trim messages.
const MAX_ROUNDS: u64 = 800;
/// How long a node gets to delete unused files before the next round makes it flush.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);

pub fn topic(inbox: usize) -> String {
    format!("inbox.{inbox:02}")
}

/// Returns the text that only the payload of this message contains.
pub fn mark(inbox: usize, number: u64) -> String {
    format!("<message {number} of {inbox}>")
}

pub fn payload(inbox: usize, number: u64) -> String {
    format!("{:-<PAYLOAD_BYTES$}", mark(inbox, number))
}

/// Returns all items of a topic. Errors are retried only if they are `not_ready`.
pub async fn items(node: &Node, topic: &str, from: &str) -> Result<Vec<Value>> {
    let (mut items, mut from) = (Vec::new(), format!("from={from}"));
    loop {
        let path = format!("/v1/poll?topic={topic}&limit=1000&{from}");
        let page = until("a poll", TIMEOUT, || async {
            let page = http::get(&node.edge, &path).await?.json()?;
            ensure!(page["code"] != "not_ready", "{page}");
            Ok(page)
        });
        let page = page.await?;
        let found = page["items"].as_array();
        items.extend_from_slice(found.with_context(|| format!("{topic}: {page}"))?);
        if page["more"] != true {
            return Ok(items);
        }
        from = format!("cursor={}", page["cursor"].as_str().context("no cursor")?);
    }
}

/// Returns the marks of messages, and the reasons of gaps.
pub fn summary(items: &[Value]) -> Vec<String> {
    let short = |item: &Value| {
        let text = item["data"].as_str().or(item["reason"].as_str());
        text.unwrap_or_default().trim_end_matches('-').to_owned()
    };
    items.iter().map(short).collect()
}

/// Returns the topics that a node's own replica of the first shard has.
pub async fn dump(cluster: &Cluster, at: usize) -> Result<Vec<pb::TopicDump>> {
    let mut topics = grpc::dump_shard(&cluster.node(at).grpc, 0).await?;
    topics.iter_mut().for_each(|topic| topic.node = 0);
    Ok(topics)
}

/// The number of acknowledged messages of each topic.
#[derive(Default)]
pub struct Inboxes([u64; TOPICS]);

impl Inboxes {
    pub fn count(&self, inbox: usize) -> u64 {
        self.0[inbox]
    }

    /// Publishes the next message of each topic once. Returns the first error, if there is one.
    pub async fn try_round(&mut self, node: &Node) -> Result<Option<Value>> {
        ensure!(self.0.iter().all(|count| *count < MAX_ROUNDS), "too many");
        let line = |inbox: usize| {
            let number = self.0[inbox] + 1;
            let (topic, data) = (topic(inbox), payload(inbox, number));
            let line = json!({ "topic": topic, "data": data, "key": number.to_string() });
            format!("{line}\n")
        };
        let lines: String = (0..TOPICS).map(line).collect();
        let response = post_batch(&node.edge, None, &lines).await?.text();
        ensure!(response.lines().count() == TOPICS, "{response}");
        let mut error = None;
        for (count, line) in self.0.iter_mut().zip(response.lines()) {
            let mut line: Value = line.parse()?;
            match line.get_mut("error") {
                Some(own) => error = error.or(Some(own.take())),
                None => *count += 1,
            }
        }
        Ok(error)
    }

    /// Publishes to each topic. The keys make it safe to repeat what a leader change has refused.
    /// A leader is `not_ready` until it has handed over, however often it is asked meanwhile.
    pub async fn publish(&mut self, node: &Node, rounds: u64) -> Result<()> {
        let wanted = self.0.map(|count| count + rounds);
        let mut errors = 0;
        while self.0.iter().zip(wanted).any(|(count, end)| *count < end) {
            let inboxes = tokio::sync::Mutex::new(&mut *self);
            let round = until("a leader that is ready", TIMEOUT, || async {
                let result = inboxes.lock().await.try_round(node).await;
                match result {
                    Ok(Some(error)) if error["code"] == "not_ready" => Err(error),
                    result => Ok(result),
                }
            });
            if let Some(error) = round.await?? {
                errors += 1;
                ensure!(errors < 10, "{error}");
            }
        }
        Ok(())
    }

    /// Publishes rounds until `is_done`.
    pub async fn publish_until(
        &mut self,
        node: &Node,
        is_done: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        while !is_done()? {
            self.publish(node, 1).await?;
        }
        Ok(())
    }

    /// Waits until a node has deleted its unused files. The inputs of a merge stay until the next
    /// flush, which is minutes away if a part of a round is left in the write buffer.
    pub async fn publish_until_clean(&mut self, cluster: &Cluster, at: usize) -> Result<()> {
        loop {
            let cleanup = files::wait_for_cleanup(cluster, at);
            match tokio::time::timeout(CLEANUP_INTERVAL, cleanup).await {
                Ok(result) => return result,
                Err(_) => self.publish(cluster.node(at), 1).await?,
            }
        }
    }

    /// Verifies that a node returns every message of one topic, and no gap.
    pub async fn verify_one(&self, node: &Node, inbox: usize) -> Result<()> {
        let items = items(node, &topic(inbox), "first").await?;
        let expected = (1..=self.0[inbox]).map(|number| json!(payload(inbox, number)));
        if !items.iter().map(|item| item["data"].clone()).eq(expected) {
            let count = self.0[inbox];
            bail!(
                "inbox {inbox} has {:?}, not {count} messages",
                summary(&items)
            );
        }
        Ok(())
    }

    pub async fn verify(&self, node: &Node) -> Result<()> {
        for inbox in 0..TOPICS {
            self.verify_one(node, inbox).await?;
        }
        Ok(())
    }

    /// Waits until these nodes' own replicas have every message. A poll would not prove that,
    /// because another replica may serve it.
    pub async fn verify_replicas(&self, cluster: &Cluster, nodes: &[usize]) -> Result<()> {
        until("complete and equal replicas", TIMEOUT, || async {
            let first = dump(cluster, nodes[0]).await?;
            let counts: Vec<u64> = first.iter().map(|one| one.rows.len() as u64).collect();
            ensure!(counts == self.0, "{counts:?}, not {:?}", self.0);
            for at in &nodes[1..] {
                ensure!(dump(cluster, *at).await? == first, "node {at} differs");
            }
            Ok(())
        })
        .await
    }
}
