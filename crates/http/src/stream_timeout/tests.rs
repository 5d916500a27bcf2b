//! Tests which HTTP/2 responses the write timeout resets, with a client that has a small window.

use fanfare_host::{Connector as _, TcpConnector};
use futures_util::stream::{self, StreamExt as _};
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio_util::task::TaskTracker;

use super::*;
use crate::fake_service::test_limits;
use crate::testing::Endpoint;

/// The write timeout of `test_limits`.
const TIMEOUT: Duration = Duration::from_secs(70);
const WINDOW: u32 = 1_000;

fn page() -> Vec<u8> {
    (0..=250).cycle().take(10 * PIECE_BYTES + 7).collect()
}

/// Connects to an endpoint that responds with a page, or at `/quiet` with a word and then silence.
async fn connect() -> (Endpoint, SendRequest<Body>) {
    let service = tower::service_fn(async |request: Request<Body>| {
        let word = stream::iter([Ok::<_, axum::Error>("word")]);
        let response = match request.uri().path() {
            "/quiet" => Response::builder().body(Body::from_stream(word.chain(stream::pending()))),
            "/grpc" => {
                (Response::builder().header(CONTENT_TYPE, "application/grpc")).body(page().into())
            }
            _ => Response::builder().body(page().into()),
        };
        Ok(response.unwrap())
    });
    let endpoint = Endpoint::open(test_limits(8), service).await;
    let socket = TcpConnector.connect(&endpoint.address.to_string()).await;
    let mut builder = Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(WINDOW);
    let handshake = builder.handshake(TokioIo::new(socket.unwrap()));
    let (requests, connection) = handshake.await.unwrap();
    TaskTracker::new().spawn(async move { drop(connection.await) });
    (endpoint, requests)
}

async fn get(requests: &mut SendRequest<Body>, path: &str) -> Incoming {
    let request = Request::get(format!("http://edge.example{path}")).body(Body::empty());
    let response = requests.send_request(request.unwrap()).await;
    response.unwrap().into_body()
}

async fn read(body: Incoming) -> Option<Vec<u8>> {
    Some(body.collect().await.ok()?.to_bytes().into())
}

#[tokio::test]
async fn a_response_that_is_not_read_is_reset_and_its_connection_stays() {
    let (endpoint, mut requests) = connect().await;
    let unread = get(&mut requests, "/").await;
    endpoint.clock.advance(TIMEOUT);
    assert_eq!(read(get(&mut requests, "/").await).await, Some(page()));
    assert!(read(unread).await.is_none(), "the response was complete");
}

#[tokio::test]
async fn a_slow_reader_gets_the_whole_response() {
    let (endpoint, mut requests) = connect().await;
    let (mut body, mut received) = (get(&mut requests, "/").await, Vec::new());
    while let Some(frame) = body.frame().await {
        received.extend(frame.unwrap().into_data().unwrap());
        endpoint.clock.advance(Duration::from_secs(1));
    }
    assert!(endpoint.clock.now() > 2 * TIMEOUT);
    assert_eq!(received, page());
}

#[tokio::test]
async fn a_quiet_stream_and_a_paused_grpc_call_are_not_reset() {
    let (endpoint, mut requests) = connect().await;
    let mut quiet = get(&mut requests, "/quiet").await;
    quiet.frame().await.unwrap().unwrap();
    let paused = get(&mut requests, "/grpc").await;
    endpoint.clock.advance(2 * TIMEOUT);
    assert_eq!(read(get(&mut requests, "/").await).await, Some(page()));
    assert_eq!(read(paused).await, Some(page()));
    assert!(quiet.frame().now_or_never().is_none());
}
