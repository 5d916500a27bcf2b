//! A Pusher client and backend for the app `7`.

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use fanfare_core::position::Position;
use futures_util::{SinkExt as _, StreamExt as _};
use md5::{Digest as _, Md5};
use serde_json::{Value, json};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::pusher::Config;
use crate::testing::{Fixture, HttpResponse, dialect_router, remote_post};

pub(super) fn config(json: Value) -> Config {
    serde_json::from_value(json).unwrap()
}

pub(super) async fn start() -> Fixture {
    configure(Fixture::start().await, json!({}))
}

/// Gives a fixture the app, with these additional settings.
pub(super) fn configure(mut fixture: Fixture, mut settings: Value) -> Fixture {
    for (key, value) in [("app_id", "7"), ("key", "key"), ("secret", "secret")] {
        settings[key] = value.into();
    }
    fixture.router = dialect_router(&fixture.gateway, &config(settings));
    fixture
}

pub(super) fn sign(text: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"secret");
    HEXLOWER.encode(hmac::sign(&key, text.as_bytes()).as_ref())
}

/// Publishes a batch, and returns the status.
pub(super) async fn trigger(fixture: &Fixture, batch: Value) -> u16 {
    send_batch(fixture, batch).await.status
}

pub(super) async fn send_batch(fixture: &Fixture, batch: Value) -> HttpResponse {
    let (path, body) = ("/apps/7/batch_events", json!({"batch": batch}).to_string());
    let (now, md5) = (
        fixture.deps.clock.wall_ms() / 1_000,
        HEXLOWER.encode(&Md5::digest(&body)),
    );
    let query = format!("auth_key=key&auth_timestamp={now}&auth_version=1.0&body_md5={md5}");
    let signature = sign(&format!("POST\n{path}\n{query}"));
    let request = remote_post(&format!("{path}?{query}&auth_signature={signature}"));
    fixture.send(request, body).await
}

pub(super) struct Client<'a> {
    fixture: &'a Fixture,
    socket: WebSocketStream<fanfare_host::Stream>,
    pub(super) id: String,
}

impl<'a> Client<'a> {
    pub(super) async fn dial(fixture: &'a Fixture, path: &str) -> Self {
        let (uri, stream) = (
            format!("ws://edge.example{path}"),
            fixture.connect(64 << 10),
        );
        let (socket, _) = tokio_tungstenite::client_async(uri, stream).await.unwrap();
        Self {
            fixture,
            socket,
            id: String::new(),
        }
    }

    pub(super) async fn connect(fixture: &'a Fixture) -> Self {
        let mut client = Self::dial(fixture, "/app/key?protocol=7").await;
        let greeting = client.expect("pusher:connection_established").await;
        client.id = greeting["socket_id"].as_str().unwrap().to_owned();
        client
    }

    pub(super) async fn send(&mut self, event: &str, data: Value) {
        let frame = json!({"event": event, "data": data}).to_string();
        self.socket.send(Message::text(frame)).await.unwrap();
    }

    pub(super) async fn subscribe(&mut self, data: Value) {
        self.send("pusher:subscribe", data).await;
        self.expect("pusher_internal:subscription_succeeded").await;
    }

    async fn next(&mut self) -> Message {
        loop {
            let next = self.fixture.wait_budget.soon("a frame", self.socket.next());
            let message = next.await.unwrap().unwrap();
            if !message.is_ping() {
                return message;
            }
        }
    }

    /// Asserts the name of the next event, and returns its decoded data.
    pub(super) async fn expect(&mut self, event: &str) -> Value {
        let frame: Value = serde_json::from_slice(&self.next().await.into_data()).unwrap();
        assert_eq!(frame["event"], event, "{frame}");
        match event.ends_with("error") {
            true => frame["data"].clone(),
            false => serde_json::from_str(frame["data"].as_str().unwrap()).unwrap(),
        }
    }

    pub(super) async fn position(&mut self) -> Position {
        let data = self.expect("pusher_internal:position").await;
        data["position"].as_str().unwrap().parse().unwrap()
    }

    pub(super) async fn expect_close(mut self, code: u16) {
        assert_eq!(self.expect("pusher:error").await["code"], code);
        assert_eq!(self.close_code().await, code);
    }

    pub(super) async fn close_code(mut self) -> u16 {
        loop {
            if let Message::Close(Some(close)) = self.next().await {
                return close.code.into();
            }
        }
    }
}
