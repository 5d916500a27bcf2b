//! Minimal subscribers and publishers for each protocol. They count messages without decoding them.

use std::sync::OnceLock;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fanfare_tests::wire::http;
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::Method;
use hyper::body::Incoming;
use jsonwebtoken::{EncodingKey, Header};
use memchr::memmem;
use prost::Message as _;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

const SECRET: &str = "a-secret-that-is-only-for-measurements";
const HUB: &str = "/.well-known/mercure";
/// Occurs once in each payload. Its first byte occurs nowhere else in an event stream.
const MARKER: &str = "~mark";

/// The variables that enable all dialects.
pub const SETTINGS: [(&str, &str); 7] = [
    ("FANFARE_CENTRIFUGO__ENABLED", "true"),
    ("FANFARE_PUSHER__APP_ID", "app"),
    ("FANFARE_PUSHER__KEY", "key"),
    ("FANFARE_PUSHER__SECRET", SECRET),
    ("FANFARE_MERCURE__PUBLISHER_SECRET", SECRET),
    ("FANFARE_MERCURE__SUBSCRIBER_SECRET", SECRET),
    ("FANFARE_MERCURE__ANONYMOUS", "true"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Protocol {
    Ws,
    Centrifugo,
    CentrifugoProtobuf,
    Pusher,
    Sse,
    Mercure,
}

impl Protocol {
    /// Returns the native protocol that uses the same transport.
    pub fn native(self) -> Self {
        match self {
            Self::Sse | Self::Mercure => Self::Sse,
            _ => Self::Ws,
        }
    }

    /// Publishes 100 bytes of JSON. Only Mercure cannot be reached through the native route.
    pub async fn publish(self, address: &str, channel: &str) -> Result<()> {
        let data = json!({"text": format!("{MARKER:x<89}")}).to_string();
        let response = if self == Self::Mercure {
            let headers = [
                ("content-type", "application/x-www-form-urlencoded"),
                ("authorization", mercure_authorization()?),
            ];
            let form = http::query(&[("topic", channel), ("data", &data)]);
            http::send(address, Method::POST, HUB, &headers, form).await?
        } else {
            let prefix = if self == Self::Pusher {
                "pusher.app."
            } else {
                ""
            };
            let path = format!("/v1/publish?topic={prefix}{channel}");
            http::post(address, &path, "application/json", data).await?
        };
        ensure!(response.status.is_success(), "{}", response.text());
        Ok(())
    }

    /// Connects, and returns once the subscription is confirmed.
    pub async fn subscribe(self, address: &str, channel: &str) -> Result<Subscriber> {
        let text = |frame: Value| Message::text(frame.to_string());
        let (path, requests) = match self {
            Self::Sse => return Subscriber::stream(address, "/v1/sse", channel).await,
            Self::Mercure => return Subscriber::stream(address, HUB, channel).await,
            Self::Ws => {
                let subscribe = json!({"type": "subscribe", "id": 1, "topic": channel});
                (
                    "/v1/ws",
                    [Some(text(json!({"type": "hello"}))), Some(text(subscribe))],
                )
            }
            Self::Centrifugo => {
                let connect = json!({"id": 1, "connect": {}});
                let subscribe = json!({"id": 2, "subscribe": {"channel": channel}});
                (
                    "/connection/websocket",
                    [Some(text(connect)), Some(text(subscribe))],
                )
            }
            Self::CentrifugoProtobuf => {
                let connect = Command {
                    id: 1,
                    connect: Some(()),
                    subscribe: None,
                };
                let subscribe = Command {
                    id: 2,
                    connect: None,
                    subscribe: Some(Subscribe {
                        channel: channel.to_owned(),
                    }),
                };
                let encode = |command: Command| {
                    Some(Message::binary(command.encode_length_delimited_to_vec()))
                };
                (
                    "/connection/websocket?format=protobuf",
                    [connect, subscribe].map(encode),
                )
            }
            // The server sends its first frame without a request.
            Self::Pusher => {
                let subscribe = json!({"event": "pusher:subscribe", "data": {"channel": channel}});
                ("/app/key?protocol=7", [None, Some(text(subscribe))])
            }
        };
        let (url, stream) = (
            format!("ws://{address}{path}"),
            TcpStream::connect(address).await?,
        );
        let config = WebSocketConfig::default().read_buffer_size(4 << 10);
        let (mut socket, _) =
            tokio_tungstenite::client_async_with_config(url, stream, Some(config)).await?;
        for request in requests {
            if let Some(request) = request {
                socket.send(request).await?;
            }
            let response = socket.next().await.context("the connection was cut")??;
            ensure!(!response.is_close(), "{response:?}");
        }
        Ok(Subscriber::Socket(Box::new(socket)))
    }
}

/// The token is signed only once. Signing it for each publish would spread a burst over more time,
/// and therefore over more writes, than in the other protocols.
fn mercure_authorization() -> Result<&'static str> {
    static HEADER: OnceLock<String> = OnceLock::new();
    if let Some(header) = HEADER.get() {
        return Ok(header);
    }
    let claims = json!({"mercure": {"publish": ["*"]}});
    let key = EncodingKey::from_secret(SECRET.as_bytes())?;
    let token = jsonwebtoken::encode(&Header::default(), &claims, &key)?;
    Ok(HEADER.get_or_init(|| format!("Bearer {token}")))
}

/// The part of Centrifugo's `Command` that a subscriber needs.
#[derive(prost::Message)]
struct Command {
    #[prost(uint32, tag = "1")]
    id: u32,
    #[prost(message, optional, tag = "4")]
    connect: Option<()>,
    #[prost(message, optional, tag = "5")]
    subscribe: Option<Subscribe>,
}

#[derive(prost::Message)]
struct Subscribe {
    #[prost(string, tag = "1")]
    channel: String,
}

pub enum Subscriber {
    Socket(Box<WebSocketStream<TcpStream>>),
    Stream(Incoming),
}

impl Subscriber {
    async fn stream(address: &str, path: &str, channel: &str) -> Result<Self> {
        let path = format!("{path}?topic={channel}");
        let response = http::open(address, Method::GET, &path, &[], Bytes::new()).await?;
        Ok(Self::Stream(http::ensure_ok(response).await?.into_body()))
    }

    /// Waits for data, and returns the number of messages in it, or `None` if the connection ended.
    pub async fn receive(&mut self) -> Option<usize> {
        match self {
            // A chunk can end anywhere, so only a single byte is safe to count.
            Self::Stream(body) => {
                let chunk = http::chunk(body).await?;
                Some(memchr::memchr_iter(MARKER.as_bytes()[0], &chunk).count())
            }
            Self::Socket(socket) => {
                let message = socket.next().await?.ok()?;
                let data = message.clone().into_data();
                // Centrifugo's pong has the same bytes as its ping.
                if matches!(&*data, b"{}" | b"\0") {
                    socket.send(message).await.ok()?;
                }
                Some(memmem::find_iter(&data, MARKER).count())
            }
        }
    }
}
