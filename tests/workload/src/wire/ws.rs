//! A WebSocket client that sends and receives raw JSON frames.

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_host::Stream;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

use super::machine;
use super::refused::Refused;

/// An open socket.
pub struct Ws {
    socket: WebSocketStream<Stream>,
}

/// An event read from the socket.
#[derive(Clone, Debug, PartialEq)]
pub enum WsEvent {
    Frame(Value),
    Ping,
    Closed {
        code: u16,
        reason: String,
    },
    /// The connection ended without a close frame.
    Cut,
}

impl Ws {
    /// Connects to `/v1/ws` with a query, maybe empty, and subprotocol `fanfare.v1`.
    pub async fn open(address: &str, query: &str) -> Result<Self> {
        Self::over(machine::connect(address).await?, address, query).await
    }

    /// Like `open`, over an existing connection, such as one with TLS.
    pub async fn over(stream: Stream, address: &str, query: &str) -> Result<Self> {
        let mark = if query.is_empty() { "" } else { "?" };
        let mut request = format!("ws://{address}/v1/ws{mark}{query}").into_client_request()?;
        request
            .headers_mut()
            .insert("sec-websocket-protocol", "fanfare.v1".parse()?);
        let config = WebSocketConfig::default().read_buffer_size(4 << 10);
        let (socket, response) =
            tokio_tungstenite::client_async_with_config(request, stream, Some(config)).await?;
        let chosen = response.headers().get("sec-websocket-protocol");
        ensure!(
            chosen.is_some_and(|name| name == "fanfare.v1"),
            "the subprotocol is {chosen:?}"
        );
        Ok(Self { socket })
    }

    /// Sends a frame.
    pub async fn send(&mut self, frame: &Value) -> Result<()> {
        self.send_text(&frame.to_string()).await
    }

    /// Sends text, JSON or not.
    pub async fn send_text(&mut self, text: &str) -> Result<()> {
        Ok(self.socket.send(Message::text(text)).await?)
    }

    /// Returns the next event.
    pub async fn next_event(&mut self) -> Result<WsEvent> {
        loop {
            match self.socket.next().await {
                Some(Ok(Message::Text(text))) => {
                    let frame = serde_json::from_str(text.as_str());
                    return Ok(WsEvent::Frame(frame.context("a frame that is not JSON")?));
                }
                Some(Ok(Message::Ping(_))) => return Ok(WsEvent::Ping),
                Some(Ok(Message::Close(Some(frame)))) => {
                    // The close reply is sent on the next poll, if the peer is still reading.
                    let ended =
                        tokio::time::timeout(std::time::Duration::from_secs(2), self.socket.next());
                    drop(ended.await);
                    return Ok(WsEvent::Closed {
                        code: frame.code.into(),
                        reason: frame.reason.as_str().to_owned(),
                    });
                }
                Some(Ok(Message::Close(None))) => {
                    return Ok(WsEvent::Closed {
                        code: 1005,
                        reason: String::new(),
                    });
                }
                Some(Ok(Message::Pong(_) | Message::Frame(_))) => {}
                Some(Ok(Message::Binary(_))) => bail!("a binary frame"),
                Some(Err(_)) | None => return Ok(WsEvent::Cut),
            }
        }
    }

    /// The next JSON frame, heartbeats and pings skipped.
    pub async fn frame(&mut self) -> Result<Value> {
        loop {
            match self.next_event().await? {
                WsEvent::Frame(frame) if frame["type"] == "heartbeat" => {}
                WsEvent::Frame(frame) => return Ok(frame),
                WsEvent::Ping => {}
                other @ (WsEvent::Closed { .. } | WsEvent::Cut) => bail!("ended: {other:?}"),
            }
        }
    }

    /// Sends a frame and returns the response. Unless that has the type `expected`, the error is a
    /// [`Refused`].
    pub async fn request(&mut self, frame: &Value, expected: &str) -> Result<Value> {
        self.send(frame).await?;
        let response = self.frame().await?;
        if response["type"] != expected {
            return Err(Refused::from_json(&response)).context(format!("{frame}: {response}"));
        }
        Ok(response)
    }

    /// Closes from this side and waits for the echo.
    pub async fn close(mut self) -> Result<()> {
        self.socket.close(None).await?;
        while let Some(Ok(_)) = self.socket.next().await {}
        Ok(())
    }
}

/// Returns the raw socket after the handshake and the bytes read so far, for callers that count
/// bytes without decoding frames.
pub async fn raw(address: &str, query: &str) -> Result<(Stream, Vec<u8>)> {
    raw_over(machine::connect(address).await?, address, query).await
}

/// Opens a subscriber with a small receive buffer, which fills quickly unless it is read.
pub async fn stalled(address: &str, query: &str) -> Result<Stream> {
    let stream = machine::connect_narrow(address).await?;
    Ok(raw_over(stream, address, query).await?.0)
}

/// Like `raw`, over an existing connection.
async fn raw_over(mut stream: Stream, address: &str, query: &str) -> Result<(Stream, Vec<u8>)> {
    let request = format!(
        "GET /v1/ws?{query} HTTP/1.1\r\nHost: {address}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: fanfare.v1\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut read = Vec::new();
    let mut buffer = vec![0; 4 << 10];
    loop {
        let n = stream.read(&mut buffer).await?;
        ensure!(n > 0, "the handshake was cut");
        read.extend_from_slice(&buffer[..n]);
        // The subscription is active once its response has arrived.
        if let Some(end) = find(&read, b"\r\n\r\n")
            && let Some(response) = find(&read, b"\"subscribed\"")
            && response > end
        {
            ensure!(read.starts_with(b"HTTP/1.1 101"), "refused");
            return Ok((stream, read.split_off(end + 4)));
        }
    }
}

fn find(bytes: &[u8], needle: &[u8]) -> Option<usize> {
    bytes.windows(needle.len()).position(|w| w == needle)
}
