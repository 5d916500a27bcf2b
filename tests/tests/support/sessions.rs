//! Sessions on any transport, read with a timeout, and WebSockets frame by frame.

use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_tests::wait::within;
use fanfare_tests::wire::seen::{Attached, Gap, Message, Seen};
use fanfare_tests::wire::session::{Begin, Node, Session, TRANSPORTS, Transport};
use fanfare_tests::wire::ws::{Ws, WsEvent};
use serde_json::{Value, json};

use super::TIMEOUT;

/// Excludes long polls, which from `latest` would wait for a message before returning the head.
pub fn immediate_transports() -> impl Iterator<Item = Transport> {
    let all = TRANSPORTS.into_iter();
    all.filter(|transport| *transport != Transport::LongPoll)
}

/// Subscribes to a topic from `latest`, `earliest`, `last:N` or a position.
pub async fn subscribe(
    transport: Transport,
    node: &Node,
    topic: &str,
    from: &str,
) -> Result<Session> {
    Session::open(transport, node, &[topic], &Begin::From(from.to_owned())).await
}

/// Returns the next event, which must be the response to a subscription.
pub async fn next_attached(session: &mut Session) -> Result<Attached> {
    match within("the subscription", TIMEOUT, session.next()).await?? {
        Some(Seen::Attached(attached)) => Ok(attached),
        other => bail!("expected a subscription, got {other:?}"),
    }
}

/// Returns the gap with which a subscription must begin.
pub async fn next_gap(session: &mut Session) -> Result<Gap> {
    let attached = next_attached(session).await?;
    ensure!(attached.answer == "gap", "{attached:?}");
    match within("the gap", TIMEOUT, session.next()).await?? {
        Some(Seen::Gap(gap)) => Ok(gap),
        other => bail!("expected a gap, got {other:?}"),
    }
}

/// Returns the next message. Fails on a gap.
pub async fn next_message(session: &mut Session) -> Result<Message> {
    within("a message", TIMEOUT, session.message()).await?
}

/// Returns the reason why a topic has ended, which must be the next news of the session.
pub async fn next_end(session: &mut Session) -> Result<String> {
    loop {
        match within("the end", TIMEOUT, session.next()).await?? {
            Some(Seen::Ended { end, .. }) => return Ok(end),
            Some(Seen::Attached(_) | Seen::Heartbeat) => {}
            other => bail!("expected an end, got {other:?}"),
        }
    }
}

/// Reads messages whose texts are these numbers, and returns the cursor after them.
pub async fn read_numbers(session: &mut Session, numbers: RangeInclusive<u64>) -> Result<String> {
    for n in numbers {
        let message = next_message(session).await?;
        ensure!(message.text() == n.to_string(), "not {n}: {message:?}");
    }
    // A cursor may come with the write after the last message it covers.
    while session.cursor().is_none() {
        within("the cursor", TIMEOUT, session.next()).await??;
    }
    Ok(session.cursor().context("no cursor")?.to_owned())
}

/// Returns the reasons of gaps and the texts of messages in their order, up to the text `last`.
pub async fn gaps_and_texts(session: &mut Session, last: &str) -> Result<Vec<String>> {
    let mut seen = Vec::new();
    while seen.last().is_none_or(|text| text != last) {
        match within("an item", TIMEOUT, session.next()).await?? {
            Some(Seen::Gap(gap)) => seen.push(gap.reason),
            Some(Seen::Message(message)) => seen.push(message.text()),
            Some(Seen::Attached(_) | Seen::Heartbeat) => {}
            other => bail!("{other:?} after {seen:?}"),
        }
    }
    Ok(seen)
}

/// Sends a frame and returns the response.
pub async fn round_trip(ws: &mut Ws, frame: Value) -> Result<Value> {
    ws.send(&frame).await?;
    ws.frame().await
}

/// Opens a WebSocket, sends `hello` with an optional token, and reads the `welcome`.
pub async fn hello(edge: &str, token: Option<&str>) -> Result<Ws> {
    let mut ws = Ws::open(edge, "").await?;
    let mut frame = json!({"type": "hello"});
    if let Some(token) = token {
        frame["token"] = json!(token);
    }
    let welcome = round_trip(&mut ws, frame).await?;
    ensure!(welcome["type"] == "welcome", "{welcome}");
    Ok(ws)
}

/// Reads a WebSocket until it is closed, and verifies its `disconnect` frame and its close frame.
pub async fn ending(ws: &mut Ws, expected: &str, close_code: u16) -> Result<()> {
    let mut disconnect = Value::Null;
    loop {
        match ws.next_event().await? {
            WsEvent::Frame(frame) if frame["type"] == "disconnect" => disconnect = frame,
            WsEvent::Frame(_) | WsEvent::Ping => {}
            WsEvent::Closed { code, reason } => {
                ensure!(disconnect["code"] == expected, "{expected}: {disconnect}");
                ensure!(reason == expected && code == close_code, "{code} {reason}");
                return Ok(());
            }
            WsEvent::Cut => bail!("closed without a close frame"),
        }
    }
}
