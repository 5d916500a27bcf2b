//! What the clients of a busy cluster share. They back off as the libraries do, but count every error,
//! which a library would hide by retrying.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_host::Clock as _;
use fanfare_workload::wire::plain::Plain;
use fanfare_workload::wire::ws::Ws;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite;

use super::address;
use crate::clock::SimClock;
use crate::place::EDGE;

pub(super) const SECRET: &str = "a-secret-of-the-simulation-that-has-32-bytes";
pub(super) const CENTRIFUGO_KEY: &str = "the-api-key-of-the-simulation";
/// The libraries give up a connection after this long without a response.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Signs a token that may do everything with these topics.
pub(super) fn token(subject: &str, topics: &str) -> String {
    let claims = json!({
        "sub": subject,
        "exp": SimClock::default().wall_ms() / 1_000 + 3_600,
        "fanfare": { "publish": [topics], "subscribe": [topics], "presence": [topics] },
    });
    let key = EncodingKey::from_secret(SECRET.as_bytes()).expect("the secret is long enough");
    jsonwebtoken::encode(&Header::new(Algorithm::HS256), &claims, &key).expect("claims are JSON")
}

/// An error from a node, or the lack of a response.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) code: String,
    retry_after: Duration,
}

impl Failure {
    pub(super) fn new(code: &str) -> Self {
        Self {
            code: code.to_owned(),
            retry_after: Duration::ZERO,
        }
    }

    pub(super) fn from_json(problem: &Value) -> Self {
        tracing::debug!(%problem, "a client got an error");
        Self {
            retry_after: Duration::from_millis(problem["retry_after_ms"].as_u64().unwrap_or(0)),
            ..Self::new(problem["code"].as_str().unwrap_or("no_code"))
        }
    }

    /// Centrifugo's dialect has one number for all temporary failures, so the text serves as the code.
    pub(super) fn from_centrifugo(error: &Value) -> Self {
        Self::new(error["message"].as_str().unwrap_or("no_code"))
    }

    fn from_body(body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        match body.get("error") {
            Some(error) => Self::from_centrifugo(error),
            None => Self::from_json(&body),
        }
    }

    /// Returns how long to wait, if `tries` attempts had failed before this one.
    pub(super) fn delay(&self, tries: u32) -> Duration {
        self.retry_after + fanfare_client::back_off(tries, rand::random())
    }
}

impl From<Elapsed> for Failure {
    fn from(_: Elapsed) -> Self {
        Self::new("no_response")
    }
}

impl From<anyhow::Error> for Failure {
    fn from(why: anyhow::Error) -> Self {
        if let Some(tungstenite::Error::Http(response)) = why.downcast_ref() {
            return Self::from_body(response.body().as_deref().unwrap_or_default());
        }
        tracing::debug!("a client lost its connection: {why:#}");
        Self::new("connection_lost")
    }
}

/// Counts errors by their code. Clones share the counts.
#[derive(Clone, Default)]
pub struct Errors(Arc<Mutex<BTreeMap<String, u32>>>);

impl Errors {
    pub(super) fn add(&self, failure: &Failure) {
        *self.0.lock().entry(failure.code.clone()).or_default() += 1;
    }

    pub fn counts(&self) -> BTreeMap<String, u32> {
        self.0.lock().clone()
    }
}

/// An HTTP client with one connection, which it opens again if necessary.
pub(super) struct Http {
    node: usize,
    headers: String,
    patience: Duration,
    connection: Option<Plain>,
}

impl Http {
    pub(super) fn new(node: usize, token: &str, content_type: &str) -> Self {
        Self::authorized(node, &format!("Bearer {token}"), content_type)
    }

    /// Returns a client for the server API of Centrifugo's dialect.
    pub(super) fn of_centrifugo(node: usize, key: &str) -> Self {
        Self::authorized(node, &format!("apikey {key}"), "application/json")
    }

    fn authorized(node: usize, credential: &str, content_type: &str) -> Self {
        Self {
            node,
            headers: format!("Authorization: {credential}\r\nContent-Type: {content_type}\r\n"),
            patience: RESPONSE_TIMEOUT,
            connection: None,
        }
    }

    /// Sets how long the client waits for a response.
    pub(super) fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Sends `METHOD PATH`, and returns the body of a successful response.
    pub(super) async fn request(&mut self, what: &str, body: &str) -> Result<String, Failure> {
        self.request_with(what, "", body).await
    }

    /// Like [`Http::request`], with further header lines.
    pub(super) async fn request_with(
        &mut self,
        what: &str,
        headers: &str,
        body: &str,
    ) -> Result<String, Failure> {
        let headers = format!("{}{headers}", self.headers);
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Plain::open(&address(self.node, EDGE).to_string()).await?,
        };
        let reply = connection.request(what, &headers, body.as_bytes());
        let reply = timeout(self.patience, reply).await??;
        self.connection = (!reply.closes()).then_some(connection);
        match reply.status {
            200 => Ok(reply.body),
            _ => Err(Failure::from_body(reply.body.as_bytes())),
        }
    }
}

pub(super) async fn open_socket(node: usize, query: &str) -> anyhow::Result<Ws> {
    Ws::open(&address(node, EDGE).to_string(), query).await
}

/// Returns the text payloads of the messages in a frame.
pub(super) fn payloads(frame: &Value) -> impl Iterator<Item = &str> {
    let items = frame["items"].as_array().into_iter().flatten();
    items.filter_map(|item| item["data"].as_str())
}
