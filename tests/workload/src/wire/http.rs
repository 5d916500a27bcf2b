//! An HTTP/1.1 client based on hyper that opens one connection per request.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use fanfare_client::Machine;
use fanfare_host::Stream;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};

use super::credential::bearer;
use super::machine::connect;
use super::refused::Refused;

/// A complete response.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl HttpResponse {
    /// Reads the whole body of a response.
    pub async fn read(response: Response<Incoming>) -> Result<Self> {
        let (head, body) = response.into_parts();
        Ok(Self {
            status: head.status,
            headers: head.headers,
            body: body.collect().await?.to_bytes(),
        })
    }

    /// A header's text, empty if absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .and_then(|v| v.to_str().ok())
            .unwrap_or("")
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_slice(&self.body).with_context(|| format!("not JSON: {}", self.text()))
    }

    /// The URL of `Link: <…>; rel="next"`.
    pub fn next(&self) -> Option<String> {
        let link = self.header("link");
        let (url, rest) = link.strip_prefix('<')?.split_once('>')?;
        rest.contains("rel=\"next\"").then(|| url.to_owned())
    }
}

/// Sends a request and returns the response with a streaming body.
pub async fn open(
    address: &str,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<Response<Incoming>> {
    let stream = connect(address).await?;
    open_over(stream, address, method, path, headers, body).await
}

/// Like `open`, over an existing connection.
pub async fn open_over(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    address: &str,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<Response<Incoming>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // Connection errors are reported through the body.
    tokio::spawn(connection.with_upgrades());
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("host", address);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    Ok(sender.send_request(request.body(Full::new(body))?).await?)
}

/// Sends a GET request with the machine's token over an existing connection, and applies [`ensure_ok`].
pub async fn get_as(
    machine: &Machine,
    stream: Stream,
    address: &str,
    path: &str,
) -> Result<Response<Incoming>> {
    let bearer = bearer(machine);
    let header = bearer.as_deref().map(|value| ("authorization", value));
    let response = open_over(
        stream,
        address,
        Method::GET,
        path,
        header.as_slice(),
        Bytes::new(),
    );
    ensure_ok(response.await?).await
}

/// Returns the response if its status is 200. Otherwise the error is a [`Refused`].
pub async fn ensure_ok(response: Response<Incoming>) -> Result<Response<Incoming>> {
    if response.status() == StatusCode::OK {
        return Ok(response);
    }
    let response = HttpResponse::read(response).await?;
    let refused = Refused::from_json(&response.json().unwrap_or_default());
    Err(refused).context(format!("{}: {}", response.status, response.text()))
}

/// Returns the next chunk of a body, or `None` if it ended or was interrupted.
pub async fn chunk(body: &mut Incoming) -> Option<Bytes> {
    loop {
        if let Ok(bytes) = body.frame().await?.ok()?.into_data() {
            return Some(bytes);
        }
    }
}

/// Sends a request and reads the whole response.
pub async fn send(
    address: &str,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Result<HttpResponse> {
    HttpResponse::read(open(address, method, path, headers, body.into()).await?).await
}

/// Sends a GET request.
pub async fn get(address: &str, path: &str) -> Result<HttpResponse> {
    send(address, Method::GET, path, &[], Bytes::new()).await
}

/// Sends a POST request with a body of this content type.
pub async fn post(
    address: &str,
    path: &str,
    content_type: &str,
    body: impl Into<Bytes>,
) -> Result<HttpResponse> {
    let headers = [("content-type", content_type)];
    send(address, Method::POST, path, &headers, body).await
}

/// Publishes text and returns the position. The message has a unique key, so that the node can
/// retry it after a leader change. Use `post` to publish without a key.
pub async fn publish(address: &str, topic: &str, text: &str) -> Result<String> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let key = format!("publish-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let path = format!("/v1/publish?topic={topic}&timeout=30");
    let headers = [
        ("content-type", "text/plain"),
        ("idempotency-key", key.as_str()),
    ];
    let response = send(address, Method::POST, &path, &headers, text.to_owned()).await?;
    let json = response.json()?;
    match json["position"].as_str() {
        Some(position) if response.status == StatusCode::OK => Ok(position.to_owned()),
        _ => bail!("publish to {address}: {} {json}", response.status),
    }
}

/// Percent-encodes a query's value.
pub fn encode(raw: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~');
    utf8_percent_encode(raw, RESERVED).to_string()
}

/// A query string of pairs, encoded.
pub fn query(pairs: &[(&str, &str)]) -> String {
    let parts: Vec<String> = pairs
        .iter()
        .map(|(k, v)| format!("{k}={}", encode(v)))
        .collect();
    parts.join("&")
}

/// Values of a Prometheus text by metric line, labels included.
pub fn metrics(text: &str) -> BTreeMap<String, f64> {
    let rows = text.lines().filter(|line| !line.starts_with('#'));
    rows.filter_map(|line| {
        let (name, value) = line.rsplit_once(' ')?;
        Some((name.to_owned(), value.parse().ok()?))
    })
    .collect()
}

/// Returns the value of a metric at an ops address. `name` includes any labels.
pub async fn metric(ops: &str, name: &str) -> Result<f64> {
    let text = get(ops, "/metrics").await?.text();
    let value = metrics(&text).get(name).copied();
    value.with_context(|| format!("{ops} has no metric {name}"))
}

/// Fails with the reason if the node at this ops address is not ready.
pub async fn ensure_ready(ops: &str) -> Result<()> {
    let response = get(ops, "/readyz").await?;
    ensure!(response.status == 200, "{}", response.text());
    Ok(())
}
