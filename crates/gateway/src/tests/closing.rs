//! How a WebSocket closes. Publishes that were sent before that are still published.

use tokio_tungstenite::tungstenite::Message;

use super::*;

const TEXT: u8 = 1;
const CLOSE: u8 = 8;
/// More than the in-flight limit, so that some are still unread when the connection ends.
const COUNT: u64 = 100;

/// A short frame, masked with zeros.
fn frame(opcode: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).unwrap();
    [&[0x80 | opcode, 0x80 | length, 0, 0, 0, 0], payload].concat()
}

/// A socket that has written its publishes and then `last`, all at once.
async fn publish(fixture: &Fixture, last: &[u8]) -> Socket {
    let mut socket = Socket::greeted(fixture, HELLO).await;
    let json = |n| format!(r#"{{"type":"publish","id":{n},"topic":"bye","data":"{n}"}}"#);
    let frames = (1..=COUNT).flat_map(|n| frame(TEXT, json(n).as_bytes()));
    socket
        .raw(&frames.chain(last.iter().copied()).collect::<Vec<_>>())
        .await;
    socket
}

async fn close_code(socket: &mut Socket) -> u16 {
    loop {
        if let Message::Close(close) = socket.next().await.expect("a Close") {
            return close.unwrap().code.into();
        }
    }
}

async fn assert_all_published(fixture: Fixture) {
    fixture.until_no_sessions().await;
    fixture.edge.publisher().idle().await;
    let numbers = Vec::from_iter((1..=COUNT).map(|n| n.to_string()));
    assert_eq!(fixture.cluster.placed("bye"), numbers);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn publishes_before_a_close_are_published() {
    let fixture = Fixture::start().await;
    let mut socket = publish(&fixture, &frame(CLOSE, &1_000_u16.to_be_bytes())).await;
    assert_eq!(close_code(&mut socket).await, 1_000);
    drop(socket);
    assert_all_published(fixture).await;
}

#[tokio::test(start_paused = true)]
async fn publishes_before_a_half_close_are_published() {
    let fixture = Fixture::start().await;
    let mut socket = publish(&fixture, &[]).await;
    socket.half_close().await;
    assert_all_published(fixture).await;
}

#[tokio::test(start_paused = true)]
async fn publishes_of_a_client_that_is_gone_are_published() {
    let fixture = Fixture::start().await;
    drop(publish(&fixture, &[]).await);
    assert_all_published(fixture).await;
}

#[tokio::test(start_paused = true)]
async fn a_websocket_violation_is_named_in_the_close() {
    const CONTINUATION: u8 = 0;
    const RESERVED_BIT: u8 = 0x40;
    let fixture = Fixture::start().await;
    for (bytes, code) in [
        (frame(TEXT, b"{\xff"), 1007),
        (frame(CLOSE, b"\x03\xe8\xff"), 1007),
        (frame(TEXT | RESERVED_BIT, b"{}"), 1002),
        (frame(CONTINUATION, b"{}"), 1002),
    ] {
        let mut socket = Socket::open(&fixture, "/v1/ws").await;
        socket.raw(&bytes).await;
        let Some(Message::Close(Some(close))) = socket.next().await else {
            panic!("no Close after {bytes:?}")
        };
        assert_eq!(u16::from(close.code), code, "{bytes:?}");
        assert!(!close.reason.is_empty());
    }
    fixture.close().await;
}
