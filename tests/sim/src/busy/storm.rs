//! Users who return after an absence. Each presents a token, resumes three topics with 50 missed
//! messages, joins a room, follows its members, and reads a state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use fanfare_client::{Admin, Machine, PatternRules, StateRule};
use fanfare_workload::Node;
use fanfare_workload::wire::machine;
use fanfare_workload::wire::ws::Ws;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};

use super::wire::{Errors, Failure, Http, RESPONSE_TIMEOUT, open_socket, payloads, token};
use super::{address, percentile};
use crate::client;
use crate::clock::now;
use crate::place::{EDGE, GRPC};

const ROOM_SIZE: u32 = 20;
/// Users who have not caught up after this long count as never doing so.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns a user's topics, each with the number of missed messages.
fn topics(user: u32) -> [(String, usize); 3] {
    [
        (format!("inbox.{user}"), 10),
        (room(user), 30),
        ("news".to_owned(), 10),
    ]
}

pub(super) fn room(user: u32) -> String {
    format!("room.{}", user / ROOM_SIZE)
}

pub(super) fn board(user: u32) -> String {
    format!("board.{}", user / ROOM_SIZE)
}

/// How the users connect.
#[derive(Clone, Copy)]
pub enum Arrival {
    /// At most this many are catching up at a time.
    Paced(u32),
    /// All begin within this time.
    Within(Duration),
}

/// The users, with the position from which they resume each topic.
#[derive(Clone)]
pub struct Users {
    count: u32,
    positions: Arc<BTreeMap<String, Value>>,
}

impl Users {
    /// Publishes what `count` users have missed.
    pub async fn prepare(count: u32) -> Result<Self> {
        let node = Node {
            edge: address(0, EDGE).to_string(),
            grpc: address(0, GRPC).to_string(),
        };
        let machine = Machine {
            connector: machine::current().connector,
            ..client::machine(rand::random())
        };
        let admin = Admin::new(machine, &node.endpoints("http"));
        let mut rules = PatternRules::default();
        rules.state = Some(StateRule::Shared);
        admin.put_pattern(&"board.*".parse()?, &rules).await?;
        admin.await_rules().await?;

        let (data, mut lines) = ("x".repeat(200), Vec::new());
        for (topic, missed) in BTreeSet::from_iter((0..count).flat_map(topics)) {
            lines.extend(vec![
                json!({ "topic": topic, "data": data }).to_string();
                missed + 1
            ]);
        }
        for topic in BTreeSet::from_iter((0..count).map(board)) {
            let value =
                |n| json!({ "topic": topic, "set": format!("card{n}"), "data": data }).to_string();
            lines.extend((0..10).map(value));
        }
        let mut http = Http::new(0, &token("backend", ">"), "application/x-ndjson");
        let mut positions = BTreeMap::new();
        for batch in lines.chunks(200) {
            let results = http
                .request("POST /v1/publish/batch", &batch.join("\n"))
                .await;
            for line in results.map_err(|why| anyhow!("{why:?}"))?.lines() {
                let ack = &line.parse::<Value>()?["ack"];
                let topic = ack["topic"].as_str().with_context(|| line.to_owned())?;
                positions
                    .entry(topic.to_owned())
                    .or_insert_with(|| ack["position"].clone());
            }
        }
        Ok(Self {
            count,
            positions: Arc::new(positions),
        })
    }

    /// Connects all users, who stay until their node ends. Returns the time until 95 % had caught up.
    pub async fn connect(&self, nodes: &[usize], arrival: Arrival, errors: &Errors) -> Duration {
        let (at_once, spread) = match arrival {
            Arrival::Paced(at_once) => (at_once, Duration::ZERO),
            Arrival::Within(spread) => (self.count, spread),
        };
        let (began, places) = (now(), Arc::new(Semaphore::new(at_once as usize)));
        let (report, mut caught_up) = mpsc::unbounded_channel();
        for (n, &node) in (0..self.count).zip(nodes.iter().cycle()) {
            let user = User {
                n,
                node,
                token: token(&format!("user{n}"), ">"),
                positions: Arc::clone(&self.positions),
                errors: errors.clone(),
            };
            let (places, report) = (Arc::clone(&places), report.clone());
            tokio::spawn(async move {
                sleep(spread.mul_f64(rand::random())).await;
                let place = places.acquire().await;
                let (mut socket, _) = tokio::join!(
                    user.retry(|| user.catch_up()),
                    user.retry(|| user.read_state())
                );
                drop(place);
                tracing::debug!(n, "a user has caught up");
                report.send(now() - began).ok();
                while socket.frame().await.is_ok() {}
            });
        }
        let mut times = vec![Duration::MAX; self.count as usize];
        let all = async {
            for time in &mut times {
                *time = caught_up.recv().await.expect("a sender is left");
            }
        };
        if timeout(PATIENCE, all).await.is_err() {
            let left = times.iter().filter(|time| **time == Duration::MAX).count();
            println!(
                "{left} of {} users have not caught up in {PATIENCE:?}",
                self.count
            );
        }
        percentile(times, 95)
    }
}

struct User {
    n: u32,
    node: usize,
    token: String,
    positions: Arc<BTreeMap<String, Value>>,
    errors: Errors,
}

/// A request on a WebSocket that has not succeeded yet.
struct Request {
    frame: Value,
    tries: u32,
    /// When to send it, or when to give up the socket if it has been sent.
    due: Duration,
    is_sent: bool,
}

impl User {
    async fn retry<T, F: Future<Output = Result<T, Failure>>>(&self, attempt: impl Fn() -> F) -> T {
        let mut tries = 0;
        loop {
            let failure = match attempt().await {
                Ok(done) => return done,
                Err(failure) => failure,
            };
            self.errors.add(&failure);
            sleep(failure.delay(tries)).await;
            tries += 1;
        }
    }

    async fn read_state(&self) -> Result<String, Failure> {
        let what = format!("GET /v1/state?topic={}", board(self.n));
        Http::new(self.node, &self.token, "text/plain")
            .request(&what, "")
            .await
    }

    fn requests(&self) -> Vec<Request> {
        let room = room(self.n);
        let mut frames = vec![json!({ "type": "hello", "token": self.token })];
        for (topic, _) in topics(self.n) {
            frames.push(
                json!({ "type": "subscribe", "topic": topic, "from": self.positions[&topic] }),
            );
        }
        frames.push(json!({ "type": "join", "topic": room, "data": { "user": self.n } }));
        frames.push(json!({ "type": "subscribe", "topic": format!("$members.{room}") }));
        let request = |(mut frame, id): (Value, u32)| {
            frame["id"] = id.into();
            Request {
                frame,
                tries: 0,
                due: now(),
                is_sent: false,
            }
        };
        frames.into_iter().zip(1..).map(request).collect()
    }

    /// Opens a socket, and returns it once all requests have succeeded and no message is missing.
    async fn catch_up(&self) -> Result<Ws, Failure> {
        let mut socket = timeout(RESPONSE_TIMEOUT, open_socket(self.node, "")).await??;
        let mut requests = self.requests();
        let mut missing: usize = topics(self.n).iter().map(|(_, missed)| missed).sum();
        while !requests.is_empty() || missing > 0 {
            let next = requests.iter_mut().min_by_key(|request| request.due);
            let wait = next
                .as_ref()
                .map_or(PATIENCE, |next| next.due.saturating_sub(now()));
            let frame = match (timeout(wait, socket.frame()).await, next) {
                (Err(_), Some(next)) if !next.is_sent => {
                    (next.due, next.is_sent) = (now() + RESPONSE_TIMEOUT, true);
                    socket.send(&next.frame).await?;
                    continue;
                }
                (frame, _) => frame??,
            };
            missing = missing.saturating_sub(payloads(&frame).count());
            let answered = requests
                .iter()
                .position(|one| one.frame["id"] == frame["id"]);
            match (frame["type"].as_str(), answered) {
                (Some("error"), Some(at)) => {
                    let (failure, request) = (Failure::from_json(&frame), &mut requests[at]);
                    self.errors.add(&failure);
                    (request.due, request.is_sent) = (now() + failure.delay(request.tries), false);
                    request.tries += 1;
                }
                (Some("error" | "disconnect"), _) => return Err(Failure::from_json(&frame)),
                (_, Some(at)) => drop(requests.remove(at)),
                _ => {}
            }
        }
        Ok(socket)
    }
}
