//! Opens the session of a WebSocket.
//!
//! A write is the most expensive step of accepting a client. So if the URL names topics, the
//! handshake response, `welcome` and the first `subscribed` are sent together.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::auth::Principal;
use fanfare_edge::limits::Admission;
use fanfare_edge::session::{Event, Mode, Pumped, Session};
use fanfare_host::{Clock, Stream, within};
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::wire::WsWire;
use crate::v1::{encode, read};

/// How long the client has to receive `disconnect` and to close its side.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the handshake response waits for the first subscription, which needs a leader.
const MAX_HOLD: Duration = Duration::from_millis(20);

/// Sends `head`, the handshake response, and opens the session. Returns `None` if the client was
/// refused.
pub(super) async fn open_session(
    edge: &Edge,
    admission: Admission,
    request: Result<(ReadQuery, Principal), Refusal>,
    stream: &Stream,
    head: Vec<u8>,
) -> Option<Session<WsWire>> {
    let clock = &*edge.deps().clock;
    let (query, principal) = match request {
        Ok(request) => request,
        Err(refusal) => {
            Box::pin(refuse(clock, stream.clone(), head, refusal)).await;
            return None;
        }
    };
    let mut wire = WsWire::new(stream.socket().clone(), head);
    if query.topics.is_empty() && query.patterns.is_empty() {
        // The client sends `hello` only after the handshake.
        wire.release();
    }
    let request = read::subscribe_request("ws", Mode::Interactive(admission), query);
    // This cannot fail, because an interactive session reports its errors as events.
    let mut session = edge.subscribe(principal, request, wire).await.ok()?;
    if !session.handle().with_wire(|wire| wire.is_holding()) {
        return Some(session);
    }
    let released = poll_fn(|cx| {
        // Pumping registers this task to be woken by the next event.
        let is_idle = session.poll_pump(cx) == Pumped::Idle;
        match is_idle && session.handle().with_wire(|wire| wire.is_holding()) {
            true => Poll::Pending,
            false => Poll::Ready(()),
        }
    });
    if within(clock, MAX_HOLD, released).await.is_none() {
        session.handle().write(WsWire::release);
    }
    Some(session)
}

/// Sends `head` and the reason why no session was opened, and closes the connection.
async fn refuse(clock: &dyn Clock, mut stream: Stream, mut head: Vec<u8>, why: Refusal) {
    let disconnect = Event::Disconnect { why, cursor: None };
    encode::put_event(&mut head, disconnect, Carrier::Ws);
    let event = async {
        stream.write_all(&head).await?;
        shut_down(&mut stream).await
    };
    // An error only means that the client is gone.
    within(clock, CLOSE_TIMEOUT, event).await;
}

/// Shuts down the write side and reads until the client does the same. Closing with unread data
/// would reset the connection, and could discard what was sent.
pub(super) async fn shut_down(stream: &mut Stream) -> io::Result<()> {
    stream.shutdown().await?;
    let mut rest = [0; 256];
    while stream.read(&mut rest).await? > 0 {}
    Ok(())
}
