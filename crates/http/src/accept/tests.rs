//! Tests of the header and idle timeouts, and of the HTTP/2 settings.

use axum::body::Body;
use http::{Request, Response};

use super::*;
use crate::fake_service::test_limits;
use crate::testing::{Client, Endpoint};

const REQUEST: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";

/// Opens an endpoint that responds to every request with `here`.
async fn endpoint(limits: Limits) -> Endpoint {
    let responses = tower::service_fn(async |_| Ok(Response::new(Body::from("here"))));
    Endpoint::open(limits, responses).await
}

#[tokio::test]
async fn a_connection_without_a_request_is_closed() {
    for sent in ["", "PRI * HTTP/2", "GET / HT"] {
        let endpoint = endpoint(test_limits(8)).await;
        let mut client = endpoint.connect().await;
        client.send(sent).await;
        endpoint
            .clock
            .advance_to_timer(Duration::from_secs(5))
            .await;
        assert_eq!(client.end().await, "");
    }
}

#[tokio::test]
async fn a_connection_may_be_idle_after_a_request() {
    let endpoint = endpoint(test_limits(8)).await;
    let mut client = endpoint.connect().await;
    client.send(REQUEST).await;
    client.read_to("here").await;
    endpoint.clock.advance(Duration::from_secs(70));
    client.send(REQUEST).await;
    client.read_to("here").await;
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_the_idle_timeout() {
    let idle_timeout = Duration::from_millis(50);
    let endpoint = endpoint(Limits {
        idle_timeout,
        ..test_limits(8)
    });
    let endpoint = endpoint.await;
    for request in [REQUEST, "GET / HTTP/1.1\r\nHost: a\r\nTE: trailers\r\n\r\n"] {
        let mut client = endpoint.connect().await;
        client.send(request).await;
        client.read_to("here").await;
        let time_goes_on = async {
            loop {
                endpoint.clock.advance(idle_timeout);
                tokio::task::yield_now().await;
            }
        };
        let rest = tokio::select! {
            rest = client.end() => rest,
            () = time_goes_on => String::new(),
        };
        assert_eq!(rest, "");
    }
}

#[tokio::test]
async fn a_part_of_the_http2_preface_does_not_stop_the_idle_timeout() {
    for part in [&HTTP2[..1], &HTTP2[..HTTP2.len() - 1]] {
        let limits = test_limits(8);
        let endpoint = endpoint(limits).await;
        let mut client = endpoint.connect().await;
        client.send(REQUEST).await;
        client.read_to("here").await;
        client.send(part).await;
        // The response shows that the listener has also had time to read the part.
        let mut other = endpoint.connect().await;
        other.send(REQUEST).await;
        other.read_to("here").await;
        endpoint.clock.advance(limits.idle_timeout);
        assert_eq!(client.end().await, "");
    }
}

#[tokio::test]
async fn the_http2_preface_may_arrive_in_parts() {
    let endpoint = endpoint(test_limits(8)).await;
    let mut client = endpoint.connect().await;
    for part in HTTP2.chunks(7) {
        client.send(part).await;
        // The response shows that the listener has also had time to read the part.
        let mut other = endpoint.connect().await;
        other.send(REQUEST).await;
        other.read_to("here").await;
    }
    client.send(frame(SETTINGS, 0, b"")).await;
    next(&mut client, SETTINGS, ACK).await;
}

#[tokio::test]
async fn the_http2_preface_must_be_the_first_input() {
    let endpoint = endpoint(test_limits(8)).await;
    let mut client = endpoint.connect().await;
    client.send([b"\r\n", HTTP2].concat()).await;
    let response = client.end().await;
    assert!(
        response.is_empty() || response.starts_with("HTTP/1.1 400"),
        "{response:?}"
    );
}

const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    on_stream(0, kind, flags, payload)
}

fn on_stream(stream: u8, kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).unwrap();
    [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Connects, and sends the HTTP/2 preface and settings.
async fn connect_http2(endpoint: &Endpoint) -> Client {
    let mut client = endpoint.connect().await;
    let preface = [HTTP2, &frame(SETTINGS, 0, b"")].concat();
    client.send(preface).await;
    client
}

/// Returns the payload of the next frame with this type and these flags.
async fn next(client: &mut Client, kind: u8, flags: u8) -> Vec<u8> {
    loop {
        let head = client.read(9).await;
        let payload = client.read(usize::from(head[2])).await;
        if head[3..5] == [kind, flags] {
            return payload;
        }
    }
}

#[tokio::test]
async fn an_http2_connection_may_be_idle_and_ends_with_goaway() {
    let endpoint = endpoint(test_limits(8)).await;
    let mut client = connect_http2(&endpoint).await;
    next(&mut client, SETTINGS, 0).await;
    endpoint.clock.advance(Duration::from_secs(600));
    client.send(frame(PING, 0, b"is there")).await;
    assert_eq!(next(&mut client, PING, ACK).await, b"is there");

    endpoint.clock.advance(Duration::from_secs(20));
    next(&mut client, GOAWAY, 0).await;
    // A request may be in flight, so the final GOAWAY comes only after the client has acknowledged
    // a ping.
    let ping = next(&mut client, PING, 0).await;
    client.send(frame(PING, ACK, &ping)).await;
    next(&mut client, GOAWAY, 0).await;
    assert_eq!(client.end().await, "");
}

#[tokio::test]
async fn a_stream_may_fill_its_window_with_small_frames() {
    let never = tower::service_fn(async |request: Request<Body>| {
        std::future::pending::<()>().await;
        Ok(Response::new(request.into_body()))
    });
    let endpoint = Endpoint::open(test_limits(8), never).await;
    let mut client = connect_http2(&endpoint).await;
    // The server's windows take effect once they are acknowledged.
    next(&mut client, SETTINGS, 0).await;
    client.send(frame(SETTINGS, ACK, b"")).await;
    // `POST http://a/`: three entries of HPACK's static table and a literal authority.
    let head = [0x83, 0x86, 0x84, 0x41, 1, b'a'];
    client.send(on_stream(1, HEADERS, END_HEADERS, &head)).await;
    // 250 kB, which nearly fills the stream's window.
    let draft = on_stream(1, DATA, 0, &[b'x'; 50]);
    client.send(draft.repeat(5_000)).await;
    client.send(frame(PING, 0, b"all read")).await;
    assert_eq!(next(&mut client, PING, ACK).await, b"all read");
}

#[tokio::test]
async fn the_stream_limit_equals_the_connection_limit() {
    let endpoint = endpoint(test_limits(5_000)).await;
    let mut client = connect_http2(&endpoint).await;
    let settings = next(&mut client, SETTINGS, 0).await;
    // SETTINGS_MAX_CONCURRENT_STREAMS (RFC 9113, 6.5.2).
    let max_streams = settings.chunks(6).find(|row| row[..2] == [0, 3]).unwrap();
    assert_eq!(max_streams[2..], 5_000_u32.to_be_bytes());
}
