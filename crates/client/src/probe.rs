//! Raw requests to a node, for diagnosing the network and the proxies in between.
//!
//! A probe returns responses, bytes and timings. It never retries or resumes, and leaves the
//! interpretation to the caller.

mod live;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::{PeerCertificate, within as timeout};
use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::query::put_encoded;
use fanfare_types::name::TopicName;
use http::{HeaderMap, Method, Request, Response, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;

use crate::endpoint::Address;
use crate::machine::Machine;

pub use live::{Flow, Live, Shut, Waited};

/// The maximum size of a response that is read into memory.
const MAX_BODY: usize = 4 << 20;

/// The URL of a node, or of a proxy in front of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The string for the connector: `HOST:PORT`, prefixed with `https://` for TLS.
    address: String,
    /// The host as it was written, for the `Host` header.
    host: String,
    /// The path prefix before `/v1/…`.
    base: String,
}

/// The error for a string that is not a valid [`Target`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTarget {
    #[error("`{0}` is not a URL: write `http://HOST:PORT` or `https://HOST:PORT`")]
    Scheme(String),
    /// A `wss://` URL, which names only one transport.
    #[error("`{0}`: write `https://` instead of `wss://`, since every transport is tried")]
    Tls(String),
    #[error("`{0}`: only `https://HOST:PORT` and a path, without a query or user")]
    More(String),
}

impl Target {
    /// Parses `http://HOST[:PORT][/PATH]`, or the same with `https://`.
    pub fn read(url: &str) -> Result<Self, BadTarget> {
        let (scheme, rest) = url
            .trim()
            .split_once("://")
            .ok_or_else(|| BadTarget::Scheme(url.to_owned()))?;
        let (before, port) = match scheme {
            "http" => ("", 80),
            "https" => ("https://", 443),
            "wss" => return Err(BadTarget::Tls(url.to_owned())),
            _ => return Err(BadTarget::Scheme(url.to_owned())),
        };
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if host.is_empty() || rest.contains(['?', '#', '@']) || rest.contains(char::is_whitespace) {
            return Err(BadTarget::More(url.to_owned()));
        }
        let inside = host.rsplit(']').next().unwrap_or(host);
        let address = match inside.contains(':') {
            true => format!("{before}{host}"),
            false => format!("{before}{host}:{port}"),
        };
        Ok(Self {
            address,
            host: host.to_owned(),
            base: path.trim_end_matches('/').to_owned(),
        })
    }
}

/// A complete response, with its timings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answered {
    pub status: u16,
    /// Whether a node sent the response, according to its request id header.
    pub ours: bool,
    /// The `Server` or `Via` header of a proxy.
    pub proxy: Option<String>,
    pub body: Bytes,
    /// The time from the request to the response's head. `whole` is the time to its end.
    pub head: Duration,
    pub whole: Duration,
}

impl Answered {
    /// Returns the code and the detail, if the body is a problem document.
    pub fn refusal(&self) -> Option<(String, String)> {
        let problem = Problem::read(&self.body).ok()?;
        Some((problem.code.as_str().to_owned(), problem.detail))
    }
}

/// The reason why there was no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Silence {
    /// The connection could not be established.
    #[error("{0}")]
    NotConnected(String),
    /// The connection ended before the response was complete.
    #[error("the connection was cut: {0}")]
    Cut(String),
    #[error("no answer in time")]
    Late,
}

/// Sends diagnostic requests to one [`Target`].
#[derive(Clone)]
pub struct Probe {
    machine: Machine,
    target: Target,
}

impl Probe {
    /// Creates a probe that uses the credentials of `machine`.
    pub fn new(machine: Machine, target: Target) -> Self {
        Self { machine, target }
    }

    /// Sends a `GET` for a path and query on a new connection, and reads the whole response.
    pub async fn get(&self, path: &str, within: Duration) -> Result<Answered, Silence> {
        self.send_and_read(Method::GET, path, Bytes::new(), within)
            .await
    }

    /// Returns whether anything accepts TCP connections at the target.
    pub async fn listens(&self, within: Duration) -> bool {
        let address = &self.target.address;
        let plain = address.strip_prefix("https://").unwrap_or(address);
        let connecting = self.machine.connector.connect(plain);
        matches!(
            timeout(&*self.machine.clock, within, connecting).await,
            Some(Ok(_))
        )
    }

    /// Returns whether the node sees this connection's own source address, or `None` if it does not
    /// report that. Address translation looks the same as a proxy.
    pub async fn is_direct(&self, within: Duration) -> Option<bool> {
        let pending = self.send(Method::GET, "/v1/errors/internal", Bytes::new());
        let (response, from) = timeout(&*self.machine.clock, within, pending).await?.ok()?;
        let seen = response.headers().get("fanfare-seen-from")?;
        let seen: SocketAddr = seen.to_str().ok()?.parse().ok()?;
        let same = |from: SocketAddr| {
            let ip = |address: SocketAddr| address.ip().to_canonical();
            (ip(from), from.port()) == (ip(seen), seen.port())
        };
        from.map(same)
    }

    /// Returns the target's certificate, or `None` if it does not use TLS or does not respond.
    pub async fn certificate(&self, within: Duration) -> Option<PeerCertificate> {
        shown_at(&self.machine, &self.target.address, within).await
    }

    /// Publishes text to a topic and waits for its ack.
    pub async fn publish(
        &self,
        topic: &TopicName,
        text: &str,
        within: Duration,
    ) -> Result<Answered, Silence> {
        let path = with_topic("/v1/publish?topic=", topic);
        let body = Bytes::from(text.to_owned());
        self.send_and_read(Method::POST, &path, body, within).await
    }

    /// Returns a stream of a topic's new messages. It connects when it is first awaited.
    pub fn stream(&self, flow: Flow, topic: &TopicName, heartbeat: Duration) -> Live {
        live::open(self.clone(), flow, topic, heartbeat)
    }

    async fn send_and_read(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        within: Duration,
    ) -> Result<Answered, Silence> {
        let clock = &self.machine.clock;
        let began = clock.now();
        let pending = async {
            let (response, _) = self.send(method, path, body).await?;
            self.whole(response, began).await
        };
        timeout(&**clock, within, pending)
            .await
            .ok_or(Silence::Late)?
    }

    /// Reads the body of a response to a request that was sent at `began`.
    async fn whole(
        &self,
        response: Response<Incoming>,
        began: Duration,
    ) -> Result<Answered, Silence> {
        let head = self.machine.clock.now().saturating_sub(began);
        let (parts, body) = response.into_parts();
        let read = Limited::new(body, MAX_BODY).collect().await;
        let body = read.map_err(|e| Silence::Cut(e.to_string()))?.to_bytes();
        Ok(Answered {
            status: parts.status.as_u16(),
            ours: ours(&parts.headers),
            proxy: proxy(&parts.headers),
            body,
            head,
            whole: self.machine.clock.now().saturating_sub(began),
        })
    }

    /// Sends a request on a new connection. Returns the response's head and the connection's local
    /// address.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(Response<Incoming>, Option<SocketAddr>), Silence> {
        let (address, base) = (&self.target.address, &self.target.base);
        let unsent = |error: http::Error| Silence::NotConnected(error.to_string());
        let request = Request::builder()
            .method(method)
            .uri(format!("{base}{path}"))
            .header(header::HOST, &self.target.host);
        let request = self.machine.authorized(request).await;
        let request = request.body(Full::new(body)).map_err(unsent)?;
        let stream = self.machine.connector.connect(address).await;
        let stream = stream.map_err(|e| Silence::NotConnected(format!("{address}: {e}")))?;
        let from = stream.socket().local_addr();
        let (mut sender, connection) = handshake(TokioIo::new(stream))
            .await
            .map_err(|e| Silence::Cut(e.to_string()))?;
        self.machine.tasks.spawn(async move {
            // A connection error surfaces in the response.
            drop(connection.await);
        });
        let result = sender.send_request(request).await;
        let response = result.map_err(|e| Silence::Cut(e.to_string()))?;
        Ok((response, from))
    }
}

/// Returns the certificate of a gRPC endpoint.
pub async fn certificate_of(
    machine: &Machine,
    at: &Address,
    within: Duration,
) -> Option<PeerCertificate> {
    shown_at(machine, &at.dial_grpc(), within).await
}

async fn shown_at(machine: &Machine, address: &str, within: Duration) -> Option<PeerCertificate> {
    let connecting = machine.connector.connect(address);
    let stream = timeout(&*machine.clock, within, connecting).await?;
    stream.ok()?.socket().peer_certificate()
}

/// Appends a percent-encoded topic to a path and query.
pub fn with_topic(path: &str, topic: &TopicName) -> String {
    let mut out = path.as_bytes().to_vec();
    put_encoded(&mut out, topic.as_str());
    // Percent-encoding leaves only ASCII.
    String::from_utf8(out).unwrap_or_default()
}

fn ours(headers: &HeaderMap) -> bool {
    headers.contains_key("fanfare-request-id")
}

fn proxy(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(header::SERVER).or(headers.get(header::VIA))?;
    let text = value.to_str().ok()?;
    Some(text.chars().filter(|c| !c.is_control()).take(80).collect())
}

#[cfg(test)]
mod tests;
