//! Tests of what clients see when a response is ready before their request has been read.

use std::convert::Infallible;

use http::StatusCode;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::*;
use crate::fake_service::test_limits;
use crate::testing::{Client, Endpoint};

/// Rejects a request before or after its first frame, or reads all of it, depending on the path.
async fn route(request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let (head, mut body) = request.into_parts();
    let reject = |why| {
        let mut response = Response::new(Body::from(why));
        *response.status_mut() = StatusCode::PAYLOAD_TOO_LARGE;
        Ok(response)
    };
    match head.uri.path() {
        "/unread" => reject("not a byte of it;"),
        "/begun" => {
            body.frame().await;
            reject("a piece of it;")
        }
        _ => {
            let whole = body.collect().await.unwrap().to_bytes();
            Ok(Response::new(Body::from(format!("{} bytes;", whole.len()))))
        }
    }
}

async fn endpoint() -> Endpoint {
    let limits = test_limits(8);
    Endpoint::open(limits, tower::service_fn(route)).await
}

fn post(path: &str, size: usize) -> String {
    format!("POST {path} HTTP/1.1\r\nHost: a\r\nContent-Length: {size}\r\n\r\n")
}

async fn good_publish(client: &mut Client) {
    client.send(post("/", 4) + "good").await;
    assert!(client.read_to(";").await.ends_with("4 bytes;"));
}

#[tokio::test]
async fn a_rejected_body_is_drained_and_the_connection_is_reused() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    for path in ["/unread", "/begun"] {
        client.send(post(path, 5_000_000)).await;
        client.send(vec![b'x'; 5_000_000]).await;
        let response = client.read_to(";").await;
        assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
        assert!(!response.contains("connection: close"), "{response}");
        good_publish(&mut client).await;
    }
    let head = "POST /unread HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    client.send(head).await;
    for _ in 0..1_000 {
        client.send("3E8\r\n").await;
        client.send(vec![b'x'; 1_000]).await;
        client.send("\r\n").await;
    }
    client.send("0\r\n\r\n").await;
    client.read_to("not a byte of it;").await;
    good_publish(&mut client).await;
}

#[tokio::test]
async fn a_body_too_large_to_drain_closes_the_connection_without_a_reset() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    let size = 60 << 20;
    client.send(post("/unread", size)).await;
    for _ in 0..60 {
        client.send(vec![b'x'; 1 << 20]).await;
    }
    let response = client.end().await;
    assert!(response.contains("connection: close"), "{response}");
    assert!(response.ends_with("not a byte of it;"), "{response}");
}

#[tokio::test]
async fn draining_a_body_times_out() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    client.send(post("/unread", 1_000)).await;
    client.send("the beginning").await;
    endpoint.clock.advance_to_timer(DRAIN_TIMEOUT).await;
    let response = client.read_to("not a byte of it;").await;
    assert!(response.contains("connection: close"), "{response}");
    client.send(vec![b'x'; 900]).await;
    assert_eq!(client.end().await, "");
}

#[tokio::test]
async fn a_rejected_request_gets_no_100_continue() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    let expects_continue =
        |path| post(path, 4).replace("\r\n\r\n", "\r\nExpect: 100-continue\r\n\r\n");
    client.send(expects_continue("/")).await;
    assert_eq!(
        client.read_to("\r\n\r\n").await,
        "HTTP/1.1 100 Continue\r\n\r\n"
    );
    client.send("good").await;
    client.read_to("4 bytes;").await;
    client.send(expects_continue("/unread")).await;
    let response = client.end().await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert!(response.contains("connection: close"), "{response}");
}

#[tokio::test]
async fn the_response_to_an_oversized_head_reaches_the_client() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    client
        .send(format!("GET /?{} HTTP/1.1\r\n", "x".repeat(1 << 20)))
        .await;
    let response = client.end().await;
    assert!(response.starts_with("HTTP/1.1 4"), "{response}");
}

/// Echoes each frame of a request while the rest is still arriving, as a batch publish does.
async fn piecewise(request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let (pieces, responses) = mpsc::channel(64);
    let mut body = request.into_body();
    TaskTracker::new().spawn(async move {
        while let Some(Ok(piece)) = body.frame().await {
            let piece = piece.into_data().unwrap_or_default();
            pieces.send(Ok::<_, Infallible>(piece)).await.unwrap();
        }
    });
    let responses = tokio_stream::wrappers::ReceiverStream::new(responses);
    Ok(Response::new(Body::from_stream(responses)))
}

#[tokio::test]
async fn a_response_starts_after_its_request_has_been_read() {
    let limits = test_limits(8);
    let endpoint = Endpoint::open(limits, tower::service_fn(piecewise)).await;
    let mut client = endpoint.connect().await;
    let head = post("/", 8).replace("\r\n\r\n", "\r\nExpect: 100-continue\r\n\r\n");
    client.send(head).await;
    // If the response had already started, there would be no `100 Continue`.
    assert_eq!(
        client.read_to("\r\n\r\n").await,
        "HTTP/1.1 100 Continue\r\n\r\n"
    );
    client.send("one;").await;
    client.send("two;").await;
    let response = client.read_to("0\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    assert!(
        response.contains("one;") && response.contains("two;"),
        "{response}"
    );
}

#[tokio::test]
async fn a_response_starts_when_the_request_body_pauses() {
    let limits = test_limits(8);
    let endpoint = Endpoint::open(limits, tower::service_fn(piecewise)).await;
    let mut client = endpoint.connect().await;
    client.send(post("/", 12) + "one;").await;
    endpoint.clock.advance_to_timer(BODY_PAUSE_TIMEOUT).await;
    client.read_to("4\r\none;\r\n").await;
    client.send("two;").await;
    assert_eq!(client.read_to("two;\r\n").await, "4\r\ntwo;\r\n");
    client.send("end;").await;
    client.read_to("end;\r\n0\r\n\r\n").await;
}
