//! Opens the session of a WebSocket.
//!
//! A write is the most expensive step of accepting a client. So if the URL names topics, the
//! handshake response, `welcome` and the first `subscribed` are sent together.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::auth::Principal;
use fanfare_edge::config::SessionLimits;
use fanfare_edge::limits::Admission;
use fanfare_edge::session::{Event, Mode, Pumped, Session};
use fanfare_host::{Stream, within};
use fanfare_http::Handover;
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;

use super::decode::Decoder;
use super::wire::WsWire;
use crate::Gateway;
use crate::older_library::EndNotice;
use crate::socket::handshake::send_and_close;
use crate::socket::{Connection, Frames, MessageLimits};
use crate::v1::{encode, read};

/// How long the handshake response waits for the first subscription, which needs a leader.
const MAX_HOLD: Duration = Duration::from_millis(20);

/// A handshake that has been accepted.
pub(super) struct Accepted {
    pub(super) gateway: Gateway,
    pub(super) admission: Admission,
    /// An error is sent to the client after the upgrade.
    pub(super) request: Result<(ReadQuery, Principal), Refusal>,
}

/// Opens the session of an upgraded connection. Returns `None` if the client was refused.
pub(super) async fn open(
    accepted: Box<Accepted>,
    stream: Stream,
    Handover { head, early }: Handover,
) -> Option<Box<Connection<Decoder>>> {
    let Accepted {
        gateway,
        admission,
        request,
    } = *accepted;
    let (edge, limits) = (gateway.edge(), gateway.limits());
    // Without topics in the URL, the first frame is a `hello` from a client that may be anyone.
    let first = match &request {
        Ok((query, _)) if !query.topics.is_empty() => limits.frame,
        Ok(_) | Err(_) => limits.frame.min(SessionLimits::head_bytes(limits.topics)),
    };
    let session = open_session(edge, admission, request, &stream, head).await?;
    let limits = MessageLimits {
        first,
        usual: limits.frame,
        own: Some(|gateway, grants| gateway.limits_for(grants).frame),
        binary: false,
    };
    Some(Connection::open(
        gateway, stream, &early, limits, session, Decoder,
    ))
}

/// Sends `head`, the handshake response, and opens the session. Returns `None` if the client was
/// refused.
async fn open_session(
    edge: &Edge,
    admission: Admission,
    request: Result<(ReadQuery, Principal), Refusal>,
    stream: &Stream,
    mut head: Vec<u8>,
) -> Option<Session<WsWire>> {
    let clock = &*edge.deps().clock;
    let (query, principal) = match request {
        Ok(request) => request,
        Err(why) => {
            let disconnect = Event::Disconnect { why, cursor: None };
            encode::put_event(&mut head, disconnect, Carrier::Ws, EndNotice::Usual);
            Box::pin(send_and_close(clock, stream.clone(), head)).await;
            return None;
        }
    };
    let mut wire = WsWire {
        frames: Frames::new(stream.socket().clone(), head),
        end_notice: EndNotice::for_library(principal.client.agent.as_deref()),
    };
    if query.topics.is_empty() && query.patterns.is_empty() {
        // The client sends `hello` only after the handshake.
        wire.frames.release();
    }
    let request = read::subscribe_request("ws", Mode::Interactive(admission), query);
    // This cannot fail, because an interactive session reports its errors as events.
    let mut session = edge.subscribe(principal, request, wire).await.ok()?;
    if session
        .handle()
        .with_wire(|wire| wire.frames.held().is_none())
    {
        return Some(session);
    }
    let released = poll_fn(|cx| {
        // Pumping registers this task to be woken by the next event.
        let is_idle = session.poll_pump(cx) == Pumped::Idle;
        match is_idle
            && session
                .handle()
                .with_wire(|wire| wire.frames.held().is_some())
        {
            true => Poll::Pending,
            false => Poll::Ready(()),
        }
    });
    if within(clock, MAX_HOLD, released).await.is_none() {
        session.handle().write(|wire| wire.frames.release());
    }
    Some(session)
}
