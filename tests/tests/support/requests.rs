//! Single requests to a node: publishes, reads, metrics and raw gRPC calls.

use ::http::{Method, Request, Response, StatusCode};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fanfare_host::Stream;
use fanfare_tests::cluster::{Cluster, authorized};
use fanfare_tests::wait::{for_metric, until};
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::{self, pb};
pub use fanfare_tests::wire::http::metric;
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::session::Node;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tonic::Code;
use tonic_types::StatusExt as _;

use super::{TIMEOUT, contains, hello, round_trip};

type Headers<'a> = &'a [(&'a str, &'a str)];

/// Fails with the body of a response that has another status.
pub fn expect_status(response: &HttpResponse, expected: u16) -> Result<()> {
    let (status, body) = (response.status, response.text());
    ensure!(status == expected, "{status} instead of {expected}: {body}");
    Ok(())
}

/// Sends a request with an optional bearer token.
pub async fn send_as(
    edge: &str,
    method: Method,
    path: &str,
    token: Option<&str>,
    headers: Headers<'_>,
    body: &str,
) -> Result<HttpResponse> {
    let bearer = token.map(|token| format!("Bearer {token}"));
    let mut headers = headers.to_vec();
    headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
    http::send(edge, method, path, &headers, body.to_owned()).await
}

/// Sends a GET request with these headers.
pub async fn get_with(edge: &str, path: &str, headers: Headers<'_>) -> Result<HttpResponse> {
    http::send(edge, Method::GET, path, headers, "").await
}

/// Like `get_with`, for a response whose body is a stream.
pub async fn open_stream(
    edge: &str,
    path: &str,
    headers: Headers<'_>,
) -> Result<Response<Incoming>> {
    http::open(edge, Method::GET, path, headers, Bytes::new()).await
}

/// Publishes text once, without a key. `query` holds the topic and any other parameters.
pub async fn post_text(edge: &str, query: &str, text: &str) -> Result<HttpResponse> {
    let path = format!("/v1/publish?{query}");
    http::post(edge, &path, "text/plain", text.to_owned()).await
}

/// Publishes text once with a key, which makes a retry safe.
pub async fn publish_keyed(edge: &str, topic: &str, key: &str, text: &str) -> Result<HttpResponse> {
    let path = format!("/v1/publish?topic={topic}");
    let headers = [("content-type", "text/plain"), ("idempotency-key", key)];
    send_as(edge, Method::POST, &path, None, &headers, text).await
}

/// Publishes text with a key, and retries until it is acked.
pub async fn wait_for_ack(edge: &str, topic: &str, key: &str, text: &str) -> Result<()> {
    until("an ack", TIMEOUT, || async {
        expect_status(&publish_keyed(edge, topic, key, text).await?, 200)
    })
    .await
}

/// Publishes a batch of JSON lines.
pub async fn post_batch(edge: &str, token: Option<&str>, lines: &str) -> Result<HttpResponse> {
    let path = "/v1/publish/batch?timeout=30";
    let headers = [("content-type", "application/x-ndjson")];
    send_as(edge, Method::POST, path, token, &headers, lines).await
}

/// Returns the cursor in the response to a poll.
pub fn cursor_of(response: &HttpResponse) -> Result<String> {
    let body = response.json()?;
    Ok(body["cursor"].as_str().context("no cursor")?.to_owned())
}

/// Returns the rules of an ephemeral topic.
pub fn ephemeral() -> pb::Rules {
    pb::Rules {
        class: pb::Class::Ephemeral.into(),
        ..pb::Rules::default()
    }
}

/// Replaces the rules of a pattern that needs no escaping. They are in force when this returns.
pub async fn put_rules(edge: &str, token: Option<&str>, pattern: &str, rules: Value) -> Result<()> {
    let (path, body) = (format!("/v1/rules?pattern={pattern}"), rules.to_string());
    until("the rules", TIMEOUT, || async {
        let response = send_as(edge, Method::PUT, &path, token, &[], &body).await?;
        expect_status(&response, 200)
    })
    .await
}

/// Sends a draft in the form of a batch line on every path, one after another: alone over HTTP, in a
/// batch, on a WebSocket, and over gRPC. Returns the code of each error, or `stored`.
pub async fn publish_on_every_path(
    node: &Node,
    token: Option<&str>,
    members: &[(&str, &str)],
) -> Result<[String; 4]> {
    let code = |error: &Value| error["code"].as_str().unwrap_or("stored").to_owned();
    let path = format!("/v1/publish?timeout=30&{}", http::query(members));
    let headers = [("content-type", "text/plain")];
    let alone = send_as(&node.edge, Method::POST, &path, token, &headers, "x").await?;

    let mut line = Value::from_iter(members.iter().copied());
    line["data"] = "x".into();
    let batch = post_batch(&node.edge, token, &line.to_string()).await?;

    let mut ws = hello(&node.edge, token).await?;
    let mut frame = line.clone();
    (frame["type"], frame["id"]) = ("publish".into(), 1.into());
    let reply = round_trip(&mut ws, frame).await?;

    let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
    let end = format!("END_REASON_{}", text("end").to_uppercase());
    let draft = pb::Draft {
        topic: text("topic"),
        payload: "x".into(),
        content_type: "text/plain".to_owned(),
        end: pb::EndReason::from_str_name(&end)
            .unwrap_or_default()
            .into(),
        set: text("set"),
        unset: text("unset"),
        author: text("author"),
        ..pb::Draft::default()
    };
    let request = authorized(pb::PublishRequest { draft: Some(draft) }, token)?;
    let mut publisher = PublisherClient::new(grpc::channel(&node.grpc).await?);
    let called = match publisher.publish(request).await {
        Ok(_) => "stored".to_owned(),
        Err(status) => {
            let info = status.get_details_error_info();
            info.context("no error info")?.reason.to_lowercase()
        }
    };
    let (alone, batch) = (alone.json()?, batch.json()?);
    Ok([code(&alone), code(&batch["error"]), code(&reply), called])
}

/// Returns the sum of a metric over all nodes.
pub async fn metric_total(cluster: &Cluster, name: &str) -> Result<f64> {
    let mut sum = 0.0;
    for at in 0..cluster.nodes().len() {
        sum += metric(cluster.ops(at), name).await?;
    }
    Ok(sum)
}

/// Waits until a metric has this value.
pub async fn wait_for_metric(ops: &str, name: &str, expected: f64) -> Result<()> {
    let reached = for_metric(ops, name, TIMEOUT, |found| found == expected).await;
    reached.with_context(|| format!("expected {expected}"))?;
    Ok(())
}

/// Waits until a metric is above zero, and returns it.
pub async fn wait_for_count(ops: &str, name: &str) -> Result<f64> {
    for_metric(ops, name, TIMEOUT, |found| found > 0.0).await
}

/// Waits until `/readyz` says that a node is not ready, for a reason with all these parts.
pub async fn unready_because(ops: &str, parts: &[&str]) -> Result<()> {
    until("the reason", TIMEOUT, || async {
        let response = http::get(ops, "/readyz").await?;
        expect_status(&response, 503)?;
        contains(&response.text(), parts)
    })
    .await
}

/// Adds the gRPC length prefix to a message.
pub fn grpc_message(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    [&[0][..], &length.to_be_bytes(), bytes].concat()
}

/// Sends a POST over HTTP/2. Returns its HTTP status, and its gRPC status if it has one. It has
/// no timeout, because callers would mistake that error for a refusal.
pub async fn post_http2(
    stream: Stream,
    path: &str,
    headers: Headers<'_>,
    body: Vec<u8>,
) -> Result<(StatusCode, Option<Code>)> {
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    let _connection = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(connection));
    let mut request = Request::post(format!("http://localhost{path}")).header("te", "trailers");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = client.send_request(request.body(Full::new(Bytes::from(body)))?);
    let (head, body) = response.await?.into_parts();
    let mut status = head.headers.get("grpc-status").cloned();
    if status.is_none() {
        let body = body.collect().await?;
        status = body
            .trailers()
            .and_then(|all| all.get("grpc-status"))
            .cloned();
    }
    let code = status.map(|status| Code::from_bytes(status.as_bytes()));
    Ok((head.status, code))
}
