//! A quiet tenant, which uses a little of everything that the floods use up.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait::within;
use fanfare_tests::wire::http;
use fanfare_tests::wire::refused::Refused;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::client::Client;

const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// One in this many rounds also has a visit.
const VISIT_EVERY: u64 = 5;
/// A request that has not succeeded after this long counts as refused for good.
const PATIENCE: Duration = Duration::from_secs(30);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The errors after which the libraries try again at once.
const TRANSIENT: [&str; 6] = [
    "overloaded",
    "rate_limited",
    "not_ready",
    "no_quorum",
    "deadline_exceeded",
    "outcome_unknown",
];

#[derive(Clone, Copy, Debug)]
enum Request<'a> {
    /// Publishes the number of the round to this topic.
    Publish(&'a str),
    Register,
    /// Receives a message through a pattern and one of an ephemeral topic, and joins a room.
    Visit,
    /// Reads this topic from its beginning.
    Read(&'a str),
}

pub struct Quiet {
    client: Client,
    rounds: u64,
    visits: u64,
    /// The texts of the acked messages, by topic.
    acked: BTreeMap<String, Vec<String>>,
    pub retries: u64,
    /// The longest time that a request has taken, including its retries.
    pub slowest: Duration,
}

impl Quiet {
    pub fn new(client: Client) -> Self {
        Self {
            client,
            rounds: 0,
            visits: 0,
            acked: BTreeMap::new(),
            retries: 0,
            slowest: Duration::ZERO,
        }
    }

    pub async fn run_until(&mut self, end: Instant) -> Result<()> {
        while Instant::now() < end {
            sleep(ROUND_PAUSE).await;
            self.round().await?;
        }
        Ok(())
    }

    pub async fn round(&mut self) -> Result<()> {
        let prefix = self.client.prefix.clone();
        let chat = format!("{prefix}.chat");
        self.insist(Request::Publish(&chat)).await?;
        if self.rounds.is_multiple_of(VISIT_EVERY) {
            let last = format!("{prefix}.last.{}", self.rounds);
            for request in [Request::Publish(&last), Request::Visit, Request::Register] {
                self.insist(request).await?;
            }
        }
        self.rounds += 1;
        Ok(())
    }

    /// Checks that every topic has exactly its acked messages, and returns their number.
    pub async fn verify(&mut self) -> Result<usize> {
        let acked = std::mem::take(&mut self.acked);
        for (topic, texts) in &acked {
            let read = self.insist(Request::Read(topic)).await?;
            ensure!(read == *texts, "{topic} has {read:?} instead of {texts:?}");
        }
        Ok(acked.values().map(Vec::len).sum())
    }

    /// Repeats a request until it succeeds. Returns what it has read.
    async fn insist(&mut self, request: Request<'_>) -> Result<Vec<String>> {
        let began = Instant::now();
        loop {
            let attempt = within(
                "an attempt",
                ATTEMPT_TIMEOUT,
                Box::pin(self.attempt(request)),
            );
            let error = match attempt.await {
                Ok(Ok(read)) => {
                    self.slowest = self.slowest.max(began.elapsed());
                    return Ok(read);
                }
                Ok(Err(error)) | Err(error) => error,
            };
            let refused = error.downcast_ref::<Refused>();
            let is_final = refused.is_some_and(|why| !TRANSIENT.contains(&why.code.as_str()));
            if is_final || began.elapsed() > PATIENCE {
                let (prefix, took) = (&self.client.prefix, began.elapsed());
                return Err(error.context(format!("{request:?} of {prefix} after {took:.1?}")));
            }
            self.retries += 1;
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&mut self, request: Request<'_>) -> Result<Vec<String>> {
        match request {
            Request::Publish(topic) => self.publish(topic).await?,
            Request::Register => self.client.register(self.rounds / VISIT_EVERY % 10).await?,
            Request::Visit => self.visit().await?,
            Request::Read(topic) => return self.read(topic).await,
        }
        Ok(Vec::new())
    }

    async fn publish(&mut self, topic: &str) -> Result<()> {
        let text = self.rounds.to_string();
        let line = json!({"topic": topic, "data": text, "key": text}).to_string();
        let result: Value = serde_json::from_str(&self.client.publish(&line).await?)?;
        if result["ack"].is_null() {
            return Err(Refused::from_json(&result["error"]).into());
        }
        self.acked.entry(topic.to_owned()).or_default().push(text);
        Ok(())
    }

    /// Each attempt uses new names, so it needs room in every pool.
    async fn visit(&mut self) -> Result<()> {
        self.visits += 1;
        let name = |kind: &str| format!("{}.{kind}.{}", self.client.prefix, self.visits);
        let (doc, live, room) = (name("doc"), name("live"), name("room"));
        let (pattern, body) = (format!("{doc}.>"), format!("{doc}.body"));
        let mut ws = self.client.session().await?;
        let frame = json!({"type": "subscribe", "id": 1, "pattern": pattern});
        ws.request(&frame, "subscribed").await?;
        let frame = json!({"type": "subscribe", "id": 2, "topic": live});
        ws.request(&frame, "subscribed").await?;
        for topic in [body, live] {
            self.publish(&topic).await?;
            let item = next_item(&mut ws).await?;
            let is_it = item["type"] == "message" && item["topic"] == topic.as_str();
            ensure!(is_it, "{item}");
        }
        let frame = json!({"type": "join", "id": 3, "topic": room});
        ws.request(&frame, "joined").await?;
        let frame = json!({"type": "subscribe", "id": 4, "topic": format!("$members.{room}")});
        ws.request(&frame, "subscribed").await?;
        loop {
            let item = next_item(&mut ws).await?;
            ensure!(item["data"]["partial"] != true, "{item}");
            if item["data"]["count"] == 1 {
                return Ok(());
            }
        }
    }

    /// Returns the texts of a topic's messages, and the JSON of its gaps.
    async fn read(&mut self, topic: &str) -> Result<Vec<String>> {
        let (mut texts, mut start) = (Vec::new(), "from=earliest".to_owned());
        loop {
            let query = format!("topic={topic}&limit=1000&{start}");
            let page = self.client.poll(&query).await?;
            for item in page["items"].as_array().context("no items")? {
                let text = item["data"].as_str();
                texts.push(text.map_or_else(|| item.to_string(), str::to_owned));
            }
            if page["more"] != true {
                return Ok(texts);
            }
            let cursor = page["cursor"].as_str().context("no cursor")?;
            start = format!("cursor={}", http::encode(cursor));
        }
    }
}

/// Returns the last item of the next frame that has any.
async fn next_item(ws: &mut Ws) -> Result<Value> {
    loop {
        let frame = ws.frame().await?;
        let items = frame["items"]
            .as_array()
            .with_context(|| frame.to_string())?;
        if let Some(item) = items.last() {
            return Ok(item.clone());
        }
    }
}
