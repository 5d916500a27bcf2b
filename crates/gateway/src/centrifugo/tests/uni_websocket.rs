//! The unidirectional WebSocket.

use futures_util::{SinkExt as _, StreamExt as _};
use http::Request;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::client::{api, configure, sign, start};
use crate::testing::Fixture;

const PATH: &str = "/connection/uni_websocket";

struct Pushes(WebSocketStream<fanfare_host::Stream>);

impl Pushes {
    async fn open(fixture: &Fixture, messages: &[Value]) -> Self {
        let url = format!("ws://edge.example{PATH}");
        let handshake = client_async(url, fixture.connect(64 << 10));
        let mut socket = handshake.await.unwrap().0;
        for message in messages {
            let message = Message::text(message.to_string());
            socket.send(message).await.unwrap();
        }
        Self(socket)
    }

    /// Returns the next push or the close code. The library responds to Ping frames.
    async fn next(&mut self) -> Value {
        loop {
            let message = self.0.next().await.unwrap().unwrap();
            if let Message::Close(Some(close)) = message {
                return u16::from(close.code).into();
            }
            if message.is_text() {
                return serde_json::from_slice(&message.into_data()).unwrap();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_unidirectional_socket_gets_bare_pushes_and_runs_no_commands() {
    let fixture = configure(Fixture::start().await, json!({"uni_websocket": true}));
    fixture.cluster.publish_numbers("news", 1..=2);
    let subs = json!({"news": {"recover": true, "offset": 1}});
    let messages = [
        json!({"token": sign(&json!({"sub": "anna"})), "subs": subs}),
        json!({"id": 1, "publish": {"channel": "news", "data": 3}}),
    ];
    let mut pushes = Pushes::open(&fixture, &messages).await;
    let connect = pushes.next().await["connect"].take();
    assert!(connect["subs"]["news"]["recovered"] == true && connect["pong"].is_null());
    assert_eq!(pushes.next().await["pub"]["offset"], 2);

    // A bidirectional client that ignores this many pings is closed.
    for _ in 0..5 {
        assert_eq!(pushes.next().await, json!({}));
    }
    api(&fixture, "disconnect", json!({"user": "anna"})).await;
    assert_eq!(pushes.next().await["disconnect"]["code"], 3503);
    assert_eq!(pushes.next().await, 3503);
    drop(pushes);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_unidirectional_socket_gets_a_disconnect_and_its_close_code() {
    let fixture = configure(Fixture::start().await, json!({"uni_websocket": true}));
    for (first, code) in [
        (json!({"token": "wrong"}), 3500),
        (json!({"token": sign(&json!({"exp": 1}))}), 3005),
        (json!("hello"), 3501),
    ] {
        let mut pushes = Pushes::open(&fixture, &[first]).await;
        assert_eq!(pushes.next().await["disconnect"]["code"], code);
        assert_eq!(pushes.next().await, code);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn there_are_no_unidirectional_sockets_by_default() {
    let fixture = start().await;
    assert_eq!(fixture.send(Request::get(PATH), "").await.status, 404);
    fixture.close().await;
}
