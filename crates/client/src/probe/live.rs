//! Observes one stream: how it opens, which bytes arrive, and how it ends.

use std::time::Duration;

use bytes::Bytes;
use fanfare_host::{Clock, Stream};
use fanfare_protocol::header::SUBPROTOCOL;
use fanfare_types::name::TopicName;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::{HeaderValue, Method, header};
use hyper::body::Incoming;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::{Answered, Probe, Silence, Target, ours, proxy, with_topic};
use crate::http::next_chunk;

/// How many of the latest bytes are kept for searching.
const SEARCH_WINDOW: usize = 64 << 10;

/// A streaming transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    Ws,
    Sse,
    Tail,
}

impl Flow {
    /// Returns its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ws => "ws",
            Self::Sse => "sse",
            Self::Tail => "tail",
        }
    }
}

/// The reason why a stream could not be opened, or has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shut {
    /// The connection failed, or ended before the response.
    Silence(Silence),
    /// The response was not a stream.
    Answered(Box<Answered>),
    /// The stream ended, cleanly or not, without a `disconnect` from the node.
    Cut(String),
    /// The node ended the stream with this code.
    Told(String),
}

/// The result of waiting on a [`Live`] stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waited {
    /// The data arrived at this time of the machine's clock.
    Heard(Duration),
    /// The data did not arrive in time. The stream is still open.
    Late,
    Shut(Shut),
}

enum Source {
    Body(Incoming),
    Ws(Box<WebSocketStream<Stream>>),
}

/// A stream, and the `Server` or `Via` header of a proxy.
type Opened = (Source, Option<String>);

enum State {
    Opening(BoxFuture<'static, Result<Opened, Shut>>),
    Open(Source),
    Shut(Shut),
}

/// A stream that is opened and read while one of its methods is awaited.
pub struct Live {
    clock: std::sync::Arc<dyn Clock>,
    state: State,
    proxy: Option<String>,
    seen: String,
    heard: u64,
    heard_at: Duration,
}

pub(super) fn open(probe: Probe, flow: Flow, topic: &TopicName, heartbeat: Duration) -> Live {
    let clock = probe.machine.clock.clone();
    let route = match flow {
        Flow::Ws => "/v1/ws?topic=",
        Flow::Sse => "/v1/sse?topic=",
        Flow::Tail => "/v1/tail?topic=",
    };
    let path = format!(
        "{}&heartbeat={}",
        with_topic(route, topic),
        heartbeat.as_secs()
    );
    let opening = match flow {
        Flow::Ws => upgrade(probe, path).boxed(),
        Flow::Sse | Flow::Tail => body(probe, path).boxed(),
    };
    Live {
        heard_at: clock.now(),
        clock,
        state: State::Opening(opening),
        proxy: None,
        seen: String::new(),
        heard: 0,
    }
}

async fn body(probe: Probe, path: String) -> Result<Opened, Shut> {
    let began = probe.machine.clock.now();
    let sent = probe.send(Method::GET, &path, Bytes::new()).await;
    let (response, _) = sent.map_err(Shut::Silence)?;
    if response.status().as_u16() == 200 && ours(response.headers()) {
        let proxy = proxy(response.headers());
        return Ok((Source::Body(response.into_body()), proxy));
    }
    let result = probe.whole(response, began).await;
    Err(result.map_or_else(Shut::Silence, |a| Shut::Answered(Box::new(a))))
}

async fn upgrade(probe: Probe, path: String) -> Result<Opened, Shut> {
    let Target { host, base, .. } = &probe.target;
    let cut = |e: Error| Shut::Silence(Silence::Cut(e.to_string()));
    let mut request = format!("ws://{host}{base}{path}")
        .into_client_request()
        .map_err(cut)?;
    let headers = request.headers_mut();
    headers.insert(
        header::SEC_WEBSOCKET_PROTOCOL,
        HeaderValue::from_static(SUBPROTOCOL),
    );
    if let Some(text) = probe.machine.authorization().await
        && let Ok(value) = HeaderValue::from_str(&text)
    {
        headers.insert(header::AUTHORIZATION, value);
    }
    let address = &probe.target.address;
    let stream = probe.machine.connector.connect(address).await;
    let stream =
        stream.map_err(|e| Shut::Silence(Silence::NotConnected(format!("{address}: {e}"))))?;
    let began = probe.machine.clock.now();
    match client_async(request, stream).await {
        Ok((socket, response)) => {
            let proxy = proxy(response.headers());
            Ok((Source::Ws(Box::new(socket)), proxy))
        }
        Err(Error::Http(response)) => {
            let now = probe.machine.clock.now().saturating_sub(began);
            Err(Shut::Answered(Box::new(Answered {
                status: response.status().as_u16(),
                ours: ours(response.headers()),
                proxy: proxy(response.headers()),
                body: Bytes::from(response.body().clone().unwrap_or_default()),
                head: now,
                whole: now,
            })))
        }
        Err(error) => Err(cut(error)),
    }
}

impl Live {
    /// Returns the `Server` or `Via` header of a proxy.
    pub fn proxy(&self) -> Option<&str> {
        self.proxy.as_deref()
    }

    /// Returns when data last arrived, or else when the stream was opened, by the machine's clock.
    pub fn heard_at(&self) -> Duration {
        self.heard_at
    }

    /// Returns the number of chunks or frames received.
    pub fn heard(&self) -> u64 {
        self.heard
    }

    /// Waits for the first bytes of the body, or the first frame.
    pub async fn first(&mut self, deadline: Duration) -> Waited {
        self.until(deadline, |live| live.heard > 0).await
    }

    /// Waits until `text` has been received.
    pub async fn text(&mut self, text: &str, deadline: Duration) -> Waited {
        self.until(deadline, |live| live.seen.contains(text)).await
    }

    /// Waits for the next chunk or frame.
    pub async fn more(&mut self, deadline: Duration) -> Waited {
        let before = self.heard;
        self.until(deadline, |live| live.heard > before).await
    }

    async fn until(&mut self, deadline: Duration, done: impl Fn(&Self) -> bool) -> Waited {
        let clock = self.clock.clone();
        loop {
            if done(self) {
                return Waited::Heard(self.heard_at);
            }
            if let State::Shut(shut) = &self.state {
                return Waited::Shut(shut.clone());
            }
            let late = clock.sleep_until(deadline);
            let received = tokio::select! { biased;
                received = self.step() => received,
                () = late => return Waited::Late,
            };
            if let Err(shut) = received {
                self.state = State::Shut(shut);
            }
        }
    }

    /// Opens the stream, or reads one chunk. Cancel safe.
    async fn step(&mut self) -> Result<(), Shut> {
        let shut_reason = |seen: &str, how: String| match ended_by(seen) {
            Some(code) => Shut::Told(code),
            None => Shut::Cut(how),
        };
        let bytes = match &mut self.state {
            State::Opening(opening) => {
                let (source, proxy) = opening.await?;
                self.state = State::Open(source);
                self.proxy = proxy;
                self.heard_at = self.clock.now();
                return Ok(());
            }
            State::Shut(shut) => return Err(shut.clone()),
            State::Open(Source::Body(body)) => match next_chunk(body).await {
                Ok(bytes) => bytes,
                Err(cut) => return Err(shut_reason(&self.seen, cut.to_string())),
            },
            State::Open(Source::Ws(socket)) => match socket.next().await {
                Some(Ok(Message::Text(text))) => Bytes::from(text.as_bytes().to_vec()),
                Some(Ok(
                    Message::Ping(_) | Message::Pong(_) | Message::Binary(_) | Message::Frame(_),
                )) => Bytes::new(),
                Some(Ok(Message::Close(_))) | None => {
                    let how = "the socket was closed".to_owned();
                    return Err(shut_reason(&self.seen, how));
                }
                Some(Err(error)) => return Err(shut_reason(&self.seen, error.to_string())),
            },
        };
        self.heard += 1;
        self.heard_at = self.clock.now();
        self.seen.push_str(&String::from_utf8_lossy(&bytes));
        if self.seen.len() > 2 * SEARCH_WINDOW {
            let from = self
                .seen
                .ceil_char_boundary(self.seen.len() - SEARCH_WINDOW);
            self.seen.drain(..from);
        }
        Ok(())
    }
}

/// Returns the code of the last `disconnect` in the received text.
fn ended_by(seen: &str) -> Option<String> {
    let (_, last) = seen.rsplit_once("\"type\":\"disconnect\"")?;
    let (_, code) = last.split_once("\"code\":\"")?;
    let (code, _) = code.split_once('"')?;
    Some(code.to_owned())
}

#[cfg(test)]
mod tests;
