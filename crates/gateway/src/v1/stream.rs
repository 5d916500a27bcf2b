//! Sessions that are the response to a request: SSE and NDJSON.
//!
//! On the HTTP/1.1 fast path, the session takes over the socket and writes to it like a WebSocket.
//! Otherwise it queues its output for a response body, which hyper polls when it has room.

use std::convert::Infallible;
use std::future::poll_fn;
use std::mem::take;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_edge::EdgeRun;
use fanfare_edge::auth::Principal;
use fanfare_edge::session::{Event, Flush, Mode, Pumped, Session, Target, Wire};
use fanfare_host::{Socket, Stream};
use fanfare_http::{SocketTakeover, StreamReset};
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;
use fanfare_protocol::{chunk, sse};
use http::HeaderName;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http_body::Frame;

use super::{encode, read};
use crate::call::Call;
use crate::queue::{Queue, SocketQueue};

/// Opens a session whose output begins with `preamble`, and returns the response body. The body is
/// empty if the session takes over the socket.
pub(super) async fn subscribe(
    call: &Call,
    principal: Principal,
    mut query: ReadQuery,
    carrier: Carrier,
    preamble: &[u8],
) -> Result<Body, Refusal> {
    let takeover = call.extensions.get::<SocketTakeover>();
    let output = match takeover {
        Some(takeover) => Output::Socket {
            out: SocketQueue::new(takeover.stream().socket().clone()),
            has_head: false,
        },
        None => Output::Body {
            queue: Queue::default(),
            taken: false,
            reset: call.extensions.get().cloned(),
        },
    };
    let mut wire = StreamWire {
        carrier,
        heartbeat_events: query.heartbeats,
        output,
    };
    wire.put(|out| out.extend_from_slice(preamble));
    let transport = if carrier == Carrier::Tail {
        "tail"
    } else {
        "sse"
    };
    let joins = take(&mut query.joins.joins);
    let request = read::subscribe_request(transport, Mode::Stream { joins: Ok(joins) }, query);
    let session = call.edge().subscribe(principal, request, wire).await?;
    let Some(takeover) = takeover else {
        return Ok(Body::new(SessionBody(session)));
    };
    let stream = takeover.stream().clone();
    takeover.take_over(Box::new(move |handover| {
        Box::pin(run_on_socket(session, stream, handover.head))
    }));
    Ok(Body::empty())
}

/// Returns a response that proxies must not cache, transform or buffer.
pub(super) fn response(body: Body, content_type: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store, no-transform"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (headers, body).into_response()
}

enum Output {
    /// A response body takes the bytes. `taken` is true if it has done so since the last flush.
    Body {
        queue: Queue,
        taken: bool,
        reset: Option<StreamReset>,
    },
    /// The bytes are written to the socket as chunks, once the response head has been queued.
    Socket { out: SocketQueue, has_head: bool },
}

struct StreamWire {
    carrier: Carrier,
    /// Sends heartbeats as SSE events, which a page can observe, instead of comments.
    heartbeat_events: bool,
    output: Output,
}

impl StreamWire {
    fn is_chunked(&self) -> bool {
        matches!(self.output, Output::Socket { .. })
    }

    fn push(&mut self, bytes: Bytes) {
        match &mut self.output {
            Output::Body { queue, .. } => queue.push(bytes),
            Output::Socket { out, .. } => out.queue.push(bytes),
        }
    }

    /// Queues what `put` appends, as a chunk if necessary.
    fn put(&mut self, put: impl FnOnce(&mut Vec<u8>)) {
        if self.is_chunked() {
            return self.push(chunk::of(put));
        }
        let mut out = Vec::new();
        put(&mut out);
        self.push(out.into());
    }

    fn pop(&mut self) -> Option<Bytes> {
        let Output::Body { queue, taken, .. } = &mut self.output else {
            return None;
        };
        queue.pop().inspect(|_| *taken = true)
    }

    /// Puts the response head in front of the queued output, which allows writing to begin.
    fn set_head(&mut self, head: Vec<u8>) {
        if let Output::Socket { out, has_head } = &mut self.output {
            out.queue.push_first(head.into());
            *has_head = true;
        }
    }
}

impl Wire for StreamWire {
    fn has_room(&self) -> bool {
        match &self.output {
            Output::Body { queue, .. } => queue.has_room(),
            Output::Socket { out, .. } => out.has_room(),
        }
    }

    fn queued_bytes(&self) -> usize {
        match &self.output {
            Output::Body { queue, .. } => queue.bytes(),
            Output::Socket { out, .. } => out.queue.bytes(),
        }
    }

    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let part = range.start as usize..range.end as usize;
        let encoded = encode::shared(run, target, self.carrier, self.is_chunked());
        if target.single_topic {
            self.push(encoded.part(part));
        } else {
            self.put(|out| encoded.put_part_with(out, part, &|at| target.cursor_at(at)));
        }
        range.end - range.start
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let (carrier, cursor) = (self.carrier, target.cursor_at(gap.to));
        self.put(|out| carrier.put_gap(out, target.topic, gap, Some(&cursor)));
        true
    }

    fn queue_pattern_gap(
        &mut self,
        pattern: &TopicPattern,
        reason: GapReason,
        cursor: &str,
    ) -> bool {
        let (carrier, gap) = (self.carrier, encode::pattern_gap(pattern, reason));
        self.put(|out| carrier.put_pattern_gap(out, &gap, cursor));
        true
    }

    fn send(&mut self, event: Event) {
        if self.heartbeat_events && matches!(event, Event::Heartbeat) {
            return self.put(sse::put_heartbeat_event);
        }
        let is_last = matches!(event, Event::Disconnect { .. });
        let carrier = self.carrier;
        // A page that watches for `$heartbeat` must not have to know about `$cursor`.
        let needs_heartbeat = matches!(event, Event::Cursor(_)) && carrier != Carrier::Tail;
        self.put(|out| encode::put_event(out, event, carrier));
        if needs_heartbeat {
            self.send(Event::Heartbeat);
        }
        if is_last && self.is_chunked() {
            self.push(Bytes::from_static(chunk::LAST));
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        match &mut self.output {
            Output::Body { queue, taken, .. } if queue.is_empty() => (take(taken), Flush::Clear),
            Output::Body { taken, .. } => (take(taken), Flush::Pending),
            Output::Socket { out, has_head } if *has_head => out.flush(),
            Output::Socket { .. } => (false, Flush::Pending),
        }
    }

    fn abort(&mut self) {
        if let Output::Body { reset, .. } = &self.output
            && let Some(reset) = reset
        {
            reset.reset();
        }
    }
}

/// Serves a session on its socket until the session ends or the client is gone.
async fn run_on_socket(mut session: Session<StreamWire>, stream: Stream, head: Vec<u8>) {
    session.handle().write(|wire| wire.set_head(head));
    poll_fn(|cx| poll_socket(&mut session, &**stream.socket(), cx)).await;
}

fn poll_socket(
    session: &mut Session<StreamWire>,
    socket: &dyn Socket,
    cx: &mut Context<'_>,
) -> Poll<()> {
    loop {
        match session.poll_pump(cx) {
            Pumped::Over | Pumped::Broken => return Poll::Ready(()),
            Pumped::Idle => break,
            Pumped::Blocked => match socket.poll_write_ready(cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => break,
            },
        }
    }
    // The client sends nothing more. Reading only detects that it has closed the connection.
    loop {
        if ready!(socket.poll_read_ready(cx)).is_err() {
            return Poll::Ready(());
        }
        match socket.try_read(&mut [0; 256]) {
            Ok(1..) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Ok(0) | Err(_) => return Poll::Ready(()),
        }
    }
}

/// A response body that pumps its session. Dropping it ends the session.
struct SessionBody(Session<StreamWire>);

impl http_body::Body for SessionBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let pumped = self.0.poll_pump(cx);
        if let Some(bytes) = self.0.handle().with_wire(StreamWire::pop) {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        match pumped {
            Pumped::Over | Pumped::Broken => Poll::Ready(None),
            Pumped::Idle | Pumped::Blocked => Poll::Pending,
        }
    }
}
