//! Tests of which requests take the fast path, and of what clients see of it.

use axum::body::Body;
use http::{Request, Response};

use super::*;
use crate::fake_service::test_limits;
use crate::testing::Endpoint;

#[test]
fn only_a_complete_simple_request_takes_the_fast_path() {
    let is_simple = |text: &str| request::parse(&Bytes::copy_from_slice(text.as_bytes())).is_some();
    for text in [
        "GET /v1/poll?topic=a HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nConnection: Keep-Alive\r\nCookie: b=c\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc",
        "POST / HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n\r\n",
    ] {
        assert!(is_simple(text), "{text}");
    }
    for text in [
        "",
        "GET / HT",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET http://a/ HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET / HTTP/1.0\r\nHost: a\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\n\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nab",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabcd",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: +3\r\n\r\nabc",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc",
        "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n",
    ] {
        assert!(!is_simple(text), "{text}");
    }
}

/// Opens an endpoint that responds with the path, the body and whether the fast path was used.
async fn endpoint() -> Endpoint {
    let service = tower::service_fn(async |request: Request<Body>| {
        let direct = request.extensions().get::<SocketTakeover>().is_some();
        let path = request.uri().path().to_owned();
        let body = axum::body::to_bytes(request.into_body(), 1 << 20).await;
        let sent = String::from_utf8(body.unwrap().to_vec()).unwrap();
        Ok(Response::new(Body::from(format!(
            "{path} {sent} {direct}."
        ))))
    });
    Endpoint::open(test_limits(8), service).await
}

#[tokio::test]
async fn a_connection_moves_to_hyper_at_the_first_other_request() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    client.send("GET /a HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let response = client.read_to("/a  true.").await;
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(response.contains("content-length: 9\r\n"), "{response}");
    let post = "POST /b HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi";
    client.send(post).await;
    client.read_to("/b hi true.").await;
    // Two pipelined requests move the connection to hyper.
    client.send(post.repeat(2)).await;
    client.read_to("/b hi false.").await;
    client.send(post).await;
    client.read_to("/b hi false.").await;
    client
        .send("GET /c HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        .await;
    assert!(client.end().await.ends_with("/c  false."));
}

#[tokio::test]
async fn a_request_that_arrives_in_pieces_is_handed_over_with_its_first_piece() {
    let endpoint = endpoint().await;
    let post = "POST /b HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi";
    let mut other = endpoint.connect().await;
    // Split in the method, in a header, in the empty line and in the body.
    for split in [1, 20, post.len() - 3, post.len() - 1] {
        let mut client = endpoint.connect().await;
        client.send(post).await;
        client.read_to("/b hi true.").await;
        client.send(&post[..split]).await;
        // The endpoint has one thread, so it has read the first piece by the time it responds to a
        // later request.
        other.send(post).await;
        other.read_to("/b hi true.").await;
        client.send(&post[split..]).await;
        let response = client.read_to(".").await;
        assert!(response.ends_with("/b hi false."), "{split}: {response}");
    }
}

#[tokio::test]
async fn a_head_with_the_largest_token_and_cursor_is_accepted() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    let (query, token) = ("q".repeat(12_000), "t".repeat(16 << 10));
    let head =
        format!("GET /a?{query} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {token}\r\n\r\n");
    client.send(head).await;
    client.read_to("/a  false.").await;
}

#[tokio::test]
async fn a_transfer_coding_other_than_chunked_is_refused() {
    let endpoint = endpoint().await;
    for (coding, status) in [
        ("Chunked", 200),
        ("gzip, chunked", 501),
        ("gzip\r\nTransfer-Encoding: chunked", 501),
    ] {
        let mut client = endpoint.connect().await;
        let head = format!(
            "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: {coding}"
        );
        client.send(head + "\r\n\r\n2\r\nhi\r\n0\r\n\r\n").await;
        let response = client.end().await;
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{coding}: {response}"
        );
    }
}

#[tokio::test]
async fn a_pending_request_is_dropped_when_its_client_disconnects() {
    let dropped = tokio_util::sync::CancellationToken::new();
    let on_drop = dropped.clone();
    let service = tower::service_fn(move |_: Request<Body>| {
        let signal = on_drop.clone().drop_guard();
        async move {
            std::future::pending::<()>().await;
            drop(signal);
            Ok(Response::new(Body::empty()))
        }
    });
    let endpoint = Endpoint::open(test_limits(8), service).await;
    let mut client = endpoint.connect().await;
    client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    drop(client);
    dropped.cancelled().await;
}

#[tokio::test]
async fn a_pipelined_request_and_a_half_close_do_not_lose_the_response() {
    let (gate, mut requested) = tokio::sync::mpsc::channel::<tokio::sync::oneshot::Sender<()>>(2);
    let service = tower::service_fn(move |_: Request<Body>| {
        let gate = gate.clone();
        async move {
            let (open, opened) = tokio::sync::oneshot::channel();
            gate.send(open).await.unwrap();
            opened.await.ok();
            Ok(Response::new(Body::from("done")))
        }
    });
    let endpoint = Endpoint::open(test_limits(8), service).await;
    let mut client = endpoint.connect().await;
    let post = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi";
    client.send(post).await;
    let first = requested.recv().await.unwrap();
    client.send(post).await;
    client.close_write().await;
    first.send(()).unwrap();
    assert!(client.end().await.contains("done"));
}
