//! A JSON client and a backend.

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::Gateway;
use crate::centrifugo::Config;
pub(super) use crate::testing::sign_jwt as sign;
use crate::testing::{Fixture, dialect_gateway, post, start_as_only_node};

pub(super) async fn start() -> Fixture {
    configure(Fixture::start().await, json!({}))
}

/// Gives a fixture the adapter, with these settings and its two secrets.
pub(super) fn configure(fixture: Fixture, settings: Value) -> Fixture {
    configure_gateway(fixture, settings).0
}

/// Like [`configure`], but also returns the gateway that has the adapter.
pub(super) fn configure_gateway(mut fixture: Fixture, mut settings: Value) -> (Fixture, Gateway) {
    (settings["secret"], settings["api_key"]) = ("secret".into(), "key".into());
    let config: Config = serde_json::from_value(settings).unwrap();
    let (gateway, router) = dialect_gateway(&fixture.gateway, &config);
    start_as_only_node(&gateway);
    fixture.router = router;
    (fixture, gateway)
}

pub(super) async fn api(fixture: &Fixture, method: &str, body: Value) -> Value {
    let request = post(&format!("/api/{method}")).header("X-API-Key", "key");
    fixture.send(request, body.to_string()).await.json()
}

pub(super) struct Client(WebSocketStream<fanfare_host::Stream>);

impl Client {
    pub(super) async fn dial(fixture: &Fixture) -> Self {
        Self::dial_with(fixture, &[]).await
    }

    pub(super) async fn dial_with(fixture: &Fixture, headers: &[(&'static str, &str)]) -> Self {
        let url = "ws://edge.example/connection/websocket";
        let mut request = url.into_client_request().unwrap();
        for &(name, value) in headers {
            request.headers_mut().insert(name, value.parse().unwrap());
        }
        let handshake = client_async(request, fixture.connect(64 << 10));
        Self(handshake.await.unwrap().0)
    }

    pub(super) async fn connect(fixture: &Fixture, claims: Value) -> Self {
        let mut client = Self::dial(fixture).await;
        assert_eq!(
            client
                .call("connect", json!({"token": sign(&claims)}))
                .await["ping"],
            15
        );
        client
    }

    /// Sends commands in one message, with the ids 1, 2 and so on.
    pub(super) async fn send(&mut self, commands: &[(&str, Value)]) {
        let lines = (1..)
            .zip(commands)
            .map(|(id, (method, request))| json!({"id": id, *method: request}).to_string());
        self.send_text(Vec::from_iter(lines).join("\n")).await;
    }

    pub(super) async fn send_text(&mut self, text: String) {
        self.0.send(Message::text(text)).await.unwrap();
    }

    /// Returns the result of a command, or else the whole reply.
    pub(super) async fn call(&mut self, method: &str, request: Value) -> Value {
        self.send(&[(method, request)]).await;
        let reply = self.next().await;
        reply.get(method).unwrap_or(&reply).clone()
    }

    /// Responds to pings, and returns the next other reply or the close code.
    pub(super) async fn next(&mut self) -> Value {
        for _ in 0..10 {
            let message = self.0.next().await.unwrap().unwrap();
            if let Message::Close(Some(close)) = message {
                return u16::from(close.code).into();
            }
            if message != Message::text("{}") {
                return serde_json::from_slice(&message.into_data()).unwrap();
            }
            self.0.send(message).await.ok();
        }
        panic!("only pings arrive");
    }
}
