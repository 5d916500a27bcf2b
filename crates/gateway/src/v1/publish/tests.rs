//! Request bodies that never arrive, or arrive in pieces.

use std::convert::Infallible;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::Request;

use crate::testing::{Fixture, NEWS, call};

#[tokio::test(start_paused = true)]
async fn stalled_bodies_reserve_no_budget() {
    let fixture = Fixture::start().await;
    let mut idle = Vec::new();
    for n in 0..1_100 {
        let mut request = Request::post(NEWS);
        if n % 2 == 0 {
            // The body is announced but never sent.
            request = request.header("content-length", "65536");
        }
        let nothing = stream::pending::<Result<Bytes, Infallible>>();
        let mut response = Box::pin(call(&fixture.router, request, Body::from_stream(nothing)));
        assert!(futures_util::poll!(&mut response).is_pending());
        idle.push(response);
    }
    assert_eq!(fixture.edge.publisher().bytes_in_flight(), 0);
    let honest = fixture.send(Request::post(NEWS), "hi").await;
    assert_eq!(honest.status, 200, "{}", honest.body);
    drop(idle);
    assert_eq!(fixture.edge.publisher().bytes_in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_body_in_pieces_is_one_payload_and_reserves_budget_incrementally() {
    let fixture = Fixture::with(|config| config.edge.publish.bytes = 30_000).await;
    let pieces = |count: usize| {
        let piece = |n: usize| Ok::<_, Infallible>(Bytes::from(vec![b'a' + n as u8; 10_000]));
        Body::from_stream(stream::iter(0..count).map(piece))
    };
    let whole = fixture.send(Request::post(NEWS), pieces(3)).await;
    assert_eq!(whole.status, 200, "{}", whole.body);
    let letters = ["a", "b", "c"].map(|letter| letter.repeat(10_000));
    assert_eq!(fixture.cluster.placed("news"), [letters.concat()]);

    let large = fixture.send(Request::post(NEWS), pieces(5)).await;
    assert_eq!(large.status, 503, "{}", large.body);
    assert_eq!(large.json()["code"], "overloaded");
    assert_eq!(fixture.edge.publisher().bytes_in_flight(), 0);
}
