//! Sessions that are the response to a request, such as an event stream.
//!
//! On the HTTP/1.1 fast path, the session takes over the socket and writes to it like a WebSocket.
//! Otherwise it queues its output for a response body, which hyper polls when it has room.

use std::convert::Infallible;
use std::future::poll_fn;
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::receipt::Refusal;
use fanfare_edge::session::{Flush, Pumped, Session, Wire};
use fanfare_host::{Socket, Stream};
use fanfare_http::{SocketTakeover, StreamReset};
use fanfare_protocol::chunk;
use http::HeaderName;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http_body::Frame;

use crate::Gateway;
use crate::call::Call;
use crate::queue::{Queue, SocketQueue};

/// The wire of a session that is a response.
pub(crate) trait StreamWire: Wire {
    fn output(&mut self) -> &mut Output;
}

/// Returns the body that the handler must respond with. It is empty if the session takes over the
/// socket. `guard` is dropped when the stream ends.
pub(crate) fn body<W: StreamWire>(
    call: &Call,
    session: Session<W>,
    guard: impl Send + Unpin + 'static,
) -> Body {
    let Some(takeover) = call.extensions.get::<SocketTakeover>() else {
        return Body::new(SessionBody {
            session,
            _guard: guard,
        });
    };
    let stream = takeover.stream().clone();
    takeover.take_over(Box::new(move |handover| {
        Box::pin(run_on_socket(session, stream, handover.head, guard))
    }));
    Body::empty()
}

/// Returns a response that proxies must not cache, transform or buffer.
pub(crate) fn response(body: Body, content_type: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store, no-transform"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (headers, body).into_response()
}

/// Returns the milliseconds after which a refused client should reconnect. A random part keeps
/// browsers from reconnecting all at once.
pub(crate) fn retry_delay(gateway: &Gateway, refusal: &Refusal) -> u64 {
    refusal.retry_after_ms.unwrap_or(1_000) + gateway.deps().rng.below(1_000)
}

/// Appends what `put` appends, as a chunk if `chunked`. The result is for [`Output::push`].
pub(crate) fn put_piece(out: &mut Vec<u8>, chunked: bool, put: impl FnOnce(&mut Vec<u8>)) {
    match chunked {
        true => out.extend_from_slice(&chunk::of(put)),
        false => put(out),
    }
}

/// The queued output of a stream.
pub(crate) struct Output(Sink);

enum Sink {
    /// A response body takes the bytes. `taken` is true if it has done so since the last flush.
    Body {
        queue: Queue,
        taken: bool,
        reset: Option<StreamReset>,
    },
    /// The bytes are written to the socket as chunks, once the response head has been queued.
    Socket { out: SocketQueue, has_head: bool },
}

impl Output {
    pub(crate) fn new(call: &Call) -> Self {
        Self(match call.extensions.get::<SocketTakeover>() {
            Some(takeover) => Sink::Socket {
                out: SocketQueue::new(takeover.stream().socket().clone()),
                has_head: false,
            },
            None => Sink::Body {
                queue: Queue::default(),
                taken: false,
                reset: call.extensions.get().cloned(),
            },
        })
    }

    pub(crate) fn is_chunked(&self) -> bool {
        matches!(self.0, Sink::Socket { .. })
    }

    /// Queues bytes, which must be whole chunks if the output is chunked.
    pub(crate) fn push(&mut self, bytes: Bytes) {
        match &mut self.0 {
            Sink::Body { queue, .. } => queue.push(bytes),
            Sink::Socket { out, .. } => out.queue.push(bytes),
        }
    }

    /// Queues what `put` appends, as a chunk if necessary.
    pub(crate) fn put(&mut self, put: impl FnOnce(&mut Vec<u8>)) {
        if self.is_chunked() {
            return self.push(chunk::of(put));
        }
        let mut out = Vec::new();
        put(&mut out);
        self.push(out.into());
    }

    /// Queues the end of the response.
    pub(crate) fn end(&mut self) {
        if self.is_chunked() {
            self.push(Bytes::from_static(chunk::LAST));
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        match &self.0 {
            Sink::Body { queue, .. } => queue.has_room(),
            Sink::Socket { out, .. } => out.has_room(),
        }
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        match &self.0 {
            Sink::Body { queue, .. } => queue.bytes(),
            Sink::Socket { out, .. } => out.queue.bytes(),
        }
    }

    pub(crate) fn flush(&mut self) -> (bool, Flush) {
        match &mut self.0 {
            Sink::Body { queue, taken, .. } if queue.is_empty() => (take(taken), Flush::Clear),
            Sink::Body { taken, .. } => (take(taken), Flush::Pending),
            Sink::Socket { out, has_head } if *has_head => out.flush(),
            Sink::Socket { .. } => (false, Flush::Pending),
        }
    }

    pub(crate) fn abort(&mut self) {
        if let Sink::Body { reset, .. } = &self.0
            && let Some(reset) = reset
        {
            reset.reset();
        }
    }

    fn pop(&mut self) -> Option<Bytes> {
        let Sink::Body { queue, taken, .. } = &mut self.0 else {
            return None;
        };
        queue.pop().inspect(|_| *taken = true)
    }

    /// Puts the response head in front of the queued output, which allows writing to begin.
    fn set_head(&mut self, head: Vec<u8>) {
        if let Sink::Socket { out, has_head } = &mut self.0 {
            out.queue.push_first(head.into());
            *has_head = true;
        }
    }
}

/// Serves a session on its socket until the session ends or the client is gone.
async fn run_on_socket<W: StreamWire>(
    mut session: Session<W>,
    stream: Stream,
    head: Vec<u8>,
    _guard: impl Send,
) {
    session.handle().write(|wire| wire.output().set_head(head));
    poll_fn(|cx| poll_socket(&mut session, &**stream.socket(), cx)).await;
}

fn poll_socket<W: StreamWire>(
    session: &mut Session<W>,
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
struct SessionBody<W, G> {
    session: Session<W>,
    _guard: G,
}

impl<W: StreamWire, G: Unpin> http_body::Body for SessionBody<W, G> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let pumped = self.session.poll_pump(cx);
        if let Some(bytes) = self.session.handle().with_wire(|wire| wire.output().pop()) {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        match pumped {
            Pumped::Over | Pumped::Broken => Poll::Ready(None),
            Pumped::Idle | Pumped::Blocked => Poll::Pending,
        }
    }
}
