use std::convert::Infallible;

use axum::body::Body;
use bytes::Bytes;
use fanfare_host::{Connector as _, TcpConnector};
use http_body_util::BodyExt as _;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::*;
use crate::fake_service::test_limits;
use crate::testing::{Endpoint, manual_connection};

#[tokio::test]
async fn resetting_a_stalled_stream_leaves_the_others_open() {
    let tracker = TaskTracker::new();
    let (client, server) = tokio::io::duplex(64 << 10);

    let (resets, mut begun) = mpsc::channel(8);
    let service = hyper::service::service_fn(move |_| {
        let (dropped, resets) = (CancellationToken::new(), resets.clone());
        let signal = dropped.clone().drop_guard();
        async move {
            resets.send((current_stream_reset(), dropped)).await.ok();
            let endless = futures_util::stream::repeat_with(move || {
                let _signal = &signal;
                Ok::<_, Infallible>(Bytes::from_static(&[b'x'; 1_000]))
            });
            Ok::<_, Infallible>(Response::new(Body::from_stream(endless)))
        }
    });
    let (_clock, connection) = manual_connection();
    tracker.spawn(async move {
        let builder = auto::Builder::new(StreamExecutor::new(&connection, None, None));
        let served = builder.serve_connection_with_upgrades(TokioIo::new(server), service);
        served.await.ok();
    });
    let handshake = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(1_000)
        .handshake::<_, Body>(TokioIo::new(client));
    let (mut requests, connection) = handshake.await.unwrap();
    tracker.spawn(async move { drop(connection.await) });
    let request = || {
        Request::get("http://edge.example/")
            .body(Body::empty())
            .unwrap()
    };
    let mut stuck = requests.send_request(request()).await.unwrap().into_body();
    let (reset, stuck_dropped) = begun.recv().await.unwrap();
    let mut read = requests.send_request(request()).await.unwrap().into_body();
    let (other, other_dropped) = begun.recv().await.unwrap();
    assert!(other.is_some());
    assert!(!stuck_dropped.is_cancelled());

    reset.expect("a stream of HTTP/2").reset();
    stuck_dropped.cancelled().await;
    while let Some(piece) = stuck.frame().await {
        if piece.is_err() {
            break;
        }
    }
    for _ in 0..10 {
        read.frame().await.unwrap().unwrap();
    }
    assert!(!other_dropped.is_cancelled(), "the other stream continues");
}

#[tokio::test]
async fn only_http2_requests_carry_a_stream_reset() {
    let tracker = TaskTracker::new();
    let service = tower::service_fn(async |request: Request<Body>| {
        let resettable = request.extensions().get::<StreamReset>().is_some();
        Ok(Response::new(Body::from(resettable.to_string())))
    });
    let endpoint = Endpoint::open(test_limits(8), service).await;
    let address = endpoint.address.to_string();
    let request = || Request::get("http://edge.example/").body(Body::empty());

    let stream = TokioIo::new(TcpConnector.connect(&address).await.unwrap());
    let executor = TokioExecutor::new();
    let handshake = hyper::client::conn::http2::handshake::<_, _, Body>(executor, stream);
    let (mut requests, connection) = handshake.await.unwrap();
    tracker.spawn(async move { drop(connection.await) });
    let response = requests.send_request(request().unwrap()).await.unwrap();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(body, "true");

    let mut client = endpoint.connect().await;
    client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    client.read_to("false").await;
}
