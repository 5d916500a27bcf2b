//! Tests of when a connection's task reports the end of a request.

use std::cell::RefCell;
use std::convert::Infallible;

use axum::body::Body;
use fanfare_host::{ClientTasks, Connector as _, TcpConnector};
use http::header::{CONNECTION, UPGRADE};
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::*;
use crate::fake_service::test_limits;
use crate::shortcut::NextPoll;
use crate::testing::Endpoint;

thread_local! {
    /// Each test runs on one thread, together with its endpoint.
    static EVENTS: RefCell<Vec<&'static str>> = const { RefCell::new(Vec::new()) };
}

tokio::task_local! {
    static CLIENT_TASK: ();
}

fn record(event: &'static str) {
    CLIENT_TASK.with(|()| EVENTS.with_borrow_mut(|events| events.push(event)));
}

const ID: &str = "0000000000000001";

#[derive(Clone)]
struct Shortcut;

impl PollShortcut for Shortcut {
    const CURSOR_PARAMETER: &str = "cursor";
    const REQUEST_ID_HEADER: &str = "id";

    fn next_poll(&self) -> NextPoll<'_> {
        NextPoll::Identical
    }

    async fn replay(&self) -> Option<u64> {
        record("shortcut");
        Some(2)
    }

    async fn follow_up(&mut self, _: bool) -> Option<Response<Body>> {
        None
    }
}

async fn endpoint() -> Endpoint {
    let service = tower::service_fn(async |request: Request<Body>| {
        record("service");
        let (response, done) = (Response::builder().header("id", ID), Body::from("done"));
        let response = match request.uri().path() {
            "/poll" => response.extension(Shortcut).body(done),
            "/stream" => response.body(Body::from_stream(futures_util::stream::once(async {
                tokio::task::yield_now().await;
                record("body");
                Ok::<_, Infallible>("done")
            }))),
            "/upgrade" => (response.status(StatusCode::SWITCHING_PROTOCOLS))
                .header(CONNECTION, "upgrade")
                .header(UPGRADE, "other")
                .body(Body::empty()),
            _ => response.body(done),
        };
        Ok(response.unwrap())
    });
    let clients = ClientTasks::new(|_, task| CLIENT_TASK.scope((), task).boxed());
    let clients = clients.on_request_end(|| record("end"));
    Endpoint::with_clients::<Shortcut>(test_limits(8), service, clients).await
}

#[tokio::test]
async fn each_http1_request_ends_before_the_next_one_begins() {
    let endpoint = endpoint().await;
    for (request, second) in [
        ("GET / HTTP/1.1\r\n\r\n", "service"),
        ("GET /poll HTTP/1.1\r\n\r\n", "shortcut"),
        // The fast path leaves this request to hyper.
        ("DELETE / HTTP/1.1\r\n\r\n", "service"),
    ] {
        let mut client = endpoint.connect().await;
        for _ in 0..2 {
            client.send(request).await;
            client.read_to("done").await;
        }
        assert_eq!(
            EVENTS.take(),
            ["service", "end", second, "end"],
            "{request}"
        );
    }
}

#[tokio::test]
async fn pipelined_requests_end_with_their_response_bodies() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    let requests =
        ["GET /stream", "HEAD /", "GET /"].map(|start| format!("{start} HTTP/1.1\r\n\r\n"));
    client.send(requests.concat()).await;
    client.read_to("\r\n\r\ndone").await;
    let expected = ["service", "body", "end", "service", "end", "service", "end"];
    assert_eq!(EVENTS.take(), expected);
}

#[tokio::test]
async fn an_upgrade_and_an_http2_stream_end_no_request() {
    let endpoint = endpoint().await;
    let mut client = endpoint.connect().await;
    let upgrade = "GET /upgrade HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: other\r\n\r\n";
    client.send(upgrade).await;
    assert!(client.end().await.starts_with("HTTP/1.1 101"));

    let address = endpoint.address.to_string();
    let stream = TokioIo::new(TcpConnector.connect(&address).await.unwrap());
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
    let (mut requests, connection) = handshake.await.unwrap();
    let request = Request::get("http://a/").body(Body::empty()).unwrap();
    let exchange = async { requests.send_request(request).await?.collect().await };
    tokio::select! {
        body = exchange => assert_eq!(body.unwrap().to_bytes(), "done"),
        ended = connection => panic!("the connection ended: {ended:?}"),
    }
    assert_eq!(EVENTS.take(), ["service", "service"]);
}
