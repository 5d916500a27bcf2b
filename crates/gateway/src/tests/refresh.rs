//! A `refresh` that changes a WebSocket's rights while its requests are in flight.

use fanfare_core::grant::Grants;

use super::signed_in::{SignedIn, token};
use super::*;

/// A socket that may read `news`, and a `refresh` frame after which it may only publish there.
async fn reader() -> (SignedIn, Socket, String) {
    let user = SignedIn::start().await;
    let reads = token(&user.fixture, Grants::default());
    let hello = format!(r#"{{"type":"hello","token":"{reads}"}}"#);
    let socket = Socket::greeted(&user.fixture, &hello).await;
    let grants = Grants {
        publish: vec!["news".parse().unwrap()],
        ..Grants::default()
    };
    let writes = token(&user.fixture, grants);
    let refresh = format!(r#"{{"type":"refresh","id":9,"token":"{writes}"}}"#);
    (user, socket, refresh)
}

/// `ack`, or the code of the error, for the request with id 1.
async fn response(socket: &mut Socket) -> String {
    loop {
        match socket.frame().await {
            ServerFrame::Error {
                id: Some(1),
                problem,
            } => return problem.code.to_string(),
            ServerFrame::Ack { id: 1, .. } => return "ack".to_owned(),
            _ => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_publish_does_not_overtake_one_that_the_old_token_did_not_allow() {
    let (_user, mut socket, refresh) = reader().await;
    let publish = |in_order| {
        format!(r#"{{"type":"publish","id":1,"topic":"news","data":1,"in_order":{in_order}}}"#)
    };
    socket.send_json(&publish(false)).await;
    assert_eq!(response(&mut socket).await, "forbidden");
    socket.send_json(&refresh).await;
    for (in_order, expected) in [(true, "forbidden"), (false, "ack"), (true, "ack")] {
        socket.send_json(&publish(in_order)).await;
        assert_eq!(response(&mut socket).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pending_subscribe_that_the_new_token_does_not_allow_is_forbidden() {
    let (user, mut socket, refresh) = reader().await;
    user.fixture.cluster.mute(NODES[0]);
    user.fixture.allow_waiting(6);
    socket.request("subscribe", 1, "news").await;
    socket.send_json(&refresh).await;
    assert_eq!(response(&mut socket).await, "forbidden");
}
