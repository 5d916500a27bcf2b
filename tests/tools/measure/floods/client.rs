//! A user whose token allows everything under the prefix `t.NAME`, and nothing else.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use fanfare_tests::wire::plain::Plain;
use fanfare_tests::wire::refused::Refused;
use fanfare_tests::wire::ws::Ws;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};

use crate::secured::SECRET;

/// The generator of P-256, which serves as the public key of every browser.
const BROWSER_KEY: &str =
    "BGsX0fLhLEJH-Lzm5WOkQPJ3A32BLeszoPShOUXYmMKWT-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU";

/// Its HTTP requests share one connection. The error of a refused request is a [`Refused`].
pub struct Client {
    pub prefix: String,
    token: String,
    edge: String,
    push_host: String,
    connection: Option<Plain>,
}

impl Client {
    pub fn new(name: &str, edge: &str, push_host: &str) -> Result<Self> {
        let own = [format!("t.{name}.>")];
        let grants = json!({"subscribe": own, "publish": own, "history": own, "presence": own});
        let expires = SystemTime::now().duration_since(UNIX_EPOCH)? + Duration::from_secs(3_600);
        let claims = json!({"sub": name, "exp": expires.as_secs(), "fanfare": grants});
        let key = EncodingKey::from_secret(SECRET.as_bytes())?;
        Ok(Self {
            prefix: format!("t.{name}"),
            token: jsonwebtoken::encode(&Header::default(), &claims, &key)?,
            edge: edge.to_owned(),
            push_host: push_host.to_owned(),
            connection: None,
        })
    }

    /// Returns a client with the same token, and a connection of its own to this address.
    pub fn at(&self, edge: &str) -> Self {
        Self {
            prefix: self.prefix.clone(),
            token: self.token.clone(),
            edge: edge.to_owned(),
            push_host: self.push_host.clone(),
            connection: None,
        }
    }

    async fn request(&mut self, what: &str, headers: &str, body: &str) -> Result<String> {
        // A request that fails or is cancelled drops its connection.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Plain::open(&self.edge).await?,
        };
        let headers = format!("Authorization: Bearer {}\r\n{headers}", self.token);
        let reply = connection.request(what, &headers, body.as_bytes()).await?;
        self.connection = (!reply.closes()).then_some(connection);
        if reply.status != 200 {
            let error: Value = serde_json::from_str(&reply.body)?;
            return Err(Refused::from_json(&error).into());
        }
        Ok(reply.body)
    }

    pub async fn poll(&mut self, query: &str) -> Result<Value> {
        let what = format!("GET /v1/poll?{query}");
        Ok(serde_json::from_str(&self.request(&what, "", "").await?)?)
    }

    /// Publishes a batch of JSON lines, and returns a line for the result of each.
    pub async fn publish(&mut self, lines: &str) -> Result<String> {
        let headers = "Content-Type: application/x-ndjson\r\n";
        self.request("POST /v1/publish/batch", headers, lines).await
    }

    /// Registers the browser with this number for one topic.
    pub async fn register(&mut self, number: u64) -> Result<()> {
        let (prefix, host) = (&self.prefix, &self.push_host);
        let body = json!({
            "topics": [format!("{prefix}.inbox.{}", number % 100)],
            "web": {
                "endpoint": format!("https://{host}/{prefix}/{number}"),
                "keys": {"p256dh": BROWSER_KEY, "auth": "AQEBAQEBAQEBAQEBAQEBAQ"},
            },
        });
        let headers = format!(
            "Content-Type: application/json\r\nOrigin: http://{}\r\n",
            self.edge
        );
        let body = body.to_string();
        self.request("POST /v1/push/device", &headers, &body)
            .await?;
        Ok(())
    }

    pub async fn session(&mut self) -> Result<Ws> {
        let mut ws = Ws::open(&self.edge, "").await?;
        let hello = json!({"type": "hello", "token": self.token});
        ws.request(&hello, "welcome").await?;
        Ok(ws)
    }
}
