//! Publishes that were sent before a WebSocket closed are still published.

use tokio_tungstenite::tungstenite::Message;

use super::ws::open_with_hello;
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
    let mut socket = open_with_hello(fixture).await;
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
    let response = get(&fixture, "/v1/poll?topic=bye&from=first&limit=1000").await;
    let items = briefs(&response.poll().items);
    let numbers = items
        .iter()
        .map(|item| item.split_once(' ').unwrap().1.parse::<u64>().unwrap());
    assert!(numbers.eq(1..=COUNT), "{items:?}");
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
async fn a_close_whose_reason_is_not_utf8_gets_1007() {
    let fixture = Fixture::start().await;
    let mut socket = open_with_hello(&fixture).await;
    socket.raw(&frame(CLOSE, b"\x03\xe8\xff")).await;
    assert_eq!(close_code(&mut socket).await, 1_007);
    drop(socket);
    fixture.close().await;
}
