//! Requests of several kinds that are sent only once, and the counts of their results.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::flood::read_results;
use super::storm::{board, room};
use super::wire::{CENTRIFUGO_KEY, Errors, Failure, Http, token};
use crate::clock::now;

/// The timeout of a publish that names none. A broadcast cannot have another one.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout applies to each message, so a client waits this much longer for a whole request.
const EXTRA_PATIENCE: Duration = Duration::from_secs(25);
/// The number of topics for single messages. It is large enough to reach all shards.
const TOPICS: u32 = 200;
/// Reads go to the rooms and boards of this many of the [users](super::storm::Users).
pub const READ_USERS: u32 = 100;

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Single,
    Batch,
    /// A broadcast in Centrifugo's dialect.
    Broadcast,
    State,
    History,
    Members,
}

/// Who sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The backend's token, or for a broadcast the dialect's API key.
    Shared,
    /// A token for the subject with this number.
    Own(u32),
}

impl Credential {
    pub(super) fn token(self) -> String {
        match self {
            Self::Shared => token("backend", ">"),
            Self::Own(n) => token(&format!("caller{n}"), ">"),
        }
    }
}

/// An HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub kind: Kind,
    /// The lines of a batch or the channels of a broadcast, and otherwise 1.
    pub messages: u32,
    /// The bytes of each message.
    pub payload: usize,
    pub timeout: Duration,
}

pub(super) fn random_topic() -> String {
    topic(rand::random_range(0..TOPICS))
}

fn topic(n: u32) -> String {
    format!("t.load.{n}")
}

impl Request {
    /// Returns a client that can send this request to `node`.
    pub(super) fn client(&self, node: usize, credential: Credential) -> Http {
        let client = match (self.kind, credential) {
            (Kind::Broadcast, Credential::Shared) => Http::of_centrifugo(node, CENTRIFUGO_KEY),
            (Kind::Broadcast, _) => Http::of_centrifugo(node, &credential.token()),
            (Kind::Batch, _) => Http::new(node, &credential.token(), "application/x-ndjson"),
            _ => Http::new(node, &credential.token(), "text/plain"),
        };
        client.with_patience(self.timeout + EXTRA_PATIENCE)
    }

    /// Sends the request once, and adds the result for each of its messages to `tally`.
    pub(super) async fn send(&self, http: &mut Http, tally: &Tally) {
        let ((what, body), sent) = (self.encode(), now());
        let (served, failures) = match (http.request(&what, &body).await, self.kind) {
            (Ok(body), Kind::Batch) => read_results(&body),
            (Ok(body), Kind::Broadcast) => read_broadcast(&body),
            (Ok(_), _) => (1, Vec::new()),
            (Err(failure), _) => (0, vec![failure]),
        };
        // The error of a whole request stands for all its messages.
        let missing = Failure::new("no_result");
        let rest = std::iter::repeat(failures.last().unwrap_or(&missing));
        let lost = failures.iter().chain(rest);
        for failure in lost.take((self.messages - served) as usize) {
            tally.errors.add(failure);
        }
        tally.add(self.messages, served, now() - sent);
    }

    fn encode(&self) -> (String, String) {
        let (data, timeout) = ("x".repeat(self.payload), self.timeout.as_secs());
        let first = rand::random_range(0..TOPICS);
        let topics = (first..first + self.messages).map(topic);
        let user = rand::random_range(0..READ_USERS);
        let read = |route, topic| (format!("GET /v1/{route}?topic={topic}"), String::new());
        match self.kind {
            Kind::Single => {
                let query = format!("topic={}&timeout={timeout}", topic(first));
                (format!("POST /v1/publish?{query}"), data)
            }
            Kind::Batch => {
                let line = |topic| format!("{{\"topic\":\"{topic}\",\"data\":\"{data}\"}}\n");
                let what = format!("POST /v1/publish/batch?timeout={timeout}");
                (what, topics.map(line).collect())
            }
            Kind::Broadcast => {
                let body = json!({ "channels": Vec::from_iter(topics), "data": data });
                ("POST /api/broadcast".to_owned(), body.to_string())
            }
            Kind::State => read("state", board(user)),
            Kind::History => read("history", room(user)),
            Kind::Members => read("members", room(user)),
        }
    }
}

fn read_broadcast(body: &str) -> (u32, Vec<Failure>) {
    let body: Value = body.parse().unwrap_or_default();
    let Some(responses) = body["result"]["responses"].as_array() else {
        return (0, vec![Failure::from_centrifugo(&body["error"])]);
    };
    let errors = responses.iter().filter_map(|one| one.get("error"));
    let failures: Vec<_> = errors.map(Failure::from_centrifugo).collect();
    ((responses.len() - failures.len()) as u32, failures)
}

/// The results of a load, counted in messages and reads. Clones share the counts.
#[derive(Clone, Default)]
pub struct Tally {
    pub errors: Errors,
    totals: Arc<Mutex<Totals>>,
}

#[derive(Default)]
struct Totals {
    offered: u32,
    served: u32,
    slowest: Duration,
}

impl Tally {
    pub(super) fn add(&self, offered: u32, served: u32, took: Duration) {
        let mut totals = self.totals.lock();
        totals.offered += offered;
        totals.served += served;
        totals.slowest = totals.slowest.max(took);
    }

    pub fn served(&self) -> u32 {
        self.totals.lock().served
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (totals, errors) = (self.totals.lock(), self.errors.counts());
        write!(
            f,
            "{} of {} served, the slowest response in {:?}, errors {errors:?}",
            totals.served, totals.offered, totals.slowest
        )
    }
}
