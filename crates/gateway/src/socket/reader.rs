//! Reads the messages of a WebSocket. Many clients only listen, so the parser and its buffer are
//! created when the first bytes arrive.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use fanfare_core::grant::Grants;
use fanfare_core::limit::LARGE_FRAME;
use fanfare_edge::session::SessionHandle;
use fanfare_host::Stream;
use futures_util::{FutureExt as _, SinkExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::filter::FrameSizeFilter;
use super::frames::SocketWire;
use super::pace::{Pace, PaceVerdict, too_many};
use crate::Gateway;

/// The size of a connection's read buffer.
const READ_BUFFER: usize = 512;
/// The bytes of one read from the socket, on the stack. A token and a few subscriptions fit.
const READ_SIZE: usize = 2 << 10;

type Parser<W> = WebSocketStream<FilteredStream<W>>;

/// Returns the size limit of a client with these grants, which may be above the usual one.
pub(crate) type OwnLimit = fn(&Gateway, &Grants) -> usize;

/// Which messages a protocol accepts.
#[derive(Clone, Copy)]
pub(crate) struct MessageLimits {
    /// The size limit of the first message.
    pub(crate) first: usize,
    pub(crate) usual: usize,
    pub(crate) own: Option<OwnLimit>,
    pub(crate) binary: bool,
}

/// The reading side of a connection. Exactly one of `unread` and `parser` is present.
pub(super) struct Reader<W> {
    unread: Option<Box<FilteredStream<W>>>,
    parser: Option<Box<Parser<W>>>,
    /// The size limits of the next message, and of those after it.
    next_limit: usize,
    usual_limit: usize,
    pub(super) allows_binary: bool,
}

impl<W: SocketWire> Reader<W> {
    /// Creates a reader that starts with `early`, the bytes that arrived with the handshake.
    pub(super) fn new(
        stream: Stream,
        early: &[u8],
        session: SessionHandle<W>,
        gateway: Gateway,
        limits: MessageLimits,
    ) -> Self {
        let filter = FrameSizeFilter::new(limits.usual).first(limits.first);
        let mut unread = Box::new(FilteredStream {
            stream,
            session,
            gateway,
            filter: filter.allow_binary(limits.binary),
            own_limit: limits.own,
            pace: Pace::default(),
            ready: Vec::new(),
        });
        unread.push(early);
        Self {
            unread: Some(unread),
            parser: None,
            next_limit: limits.first,
            usual_limit: limits.usual,
            allows_binary: limits.binary,
        }
    }

    /// Returns the next message. This is cancel safe.
    pub(super) fn next(&mut self) -> impl Future<Output = Option<Result<Message, Error>>> {
        poll_fn(|cx| {
            if let Some(unread) = self
                .unread
                .as_ref()
                .filter(|unread| unread.ready.is_empty())
            {
                // After an error, the parser's own read fails too.
                ready!(unread.stream.socket().poll_read_ready(cx)).ok();
            }
            self.parser().poll_next_unpin(cx)
        })
    }

    /// Sends the responses that the parser has queued.
    pub(super) async fn flush(&mut self) {
        self.parser().flush().await.ok();
    }

    /// Returns the rate of the client's frames.
    pub(super) fn pace(&mut self) -> &mut Pace {
        &mut self.parser().get_mut().pace
    }

    /// Lets further messages exceed the usual size, as far as `limit` allows.
    pub(super) fn set_own_limit(&mut self, limit: OwnLimit) {
        self.parser().get_mut().own_limit = Some(limit);
    }

    /// Returns the limit that applied to the message just read, which has `size` bytes. The filter
    /// may have truncated the message, so its limit counts, not the client's current one.
    pub(super) fn take_limit(&mut self, size: usize) -> usize {
        let limit = std::mem::replace(&mut self.next_limit, self.usual_limit);
        if size <= self.usual_limit {
            return limit;
        }
        let raised = self.parser().get_mut().filter.take_raised();
        raised.map_or(limit, |raised| raised.max(limit))
    }

    fn parser(&mut self) -> &mut Parser<W> {
        self.parser.get_or_insert_with(|| {
            // This is the most that the filter passes on for any client.
            let max_size = self.usual_limit.max(LARGE_FRAME) + 1;
            let config = WebSocketConfig::default()
                .read_buffer_size(READ_BUFFER)
                .write_buffer_size(0)
                .max_write_buffer_size(4 << 10)
                .max_message_size(Some(max_size))
                .max_frame_size(Some(max_size));
            let stream = self.unread.take().expect("there is no parser yet");
            let parser = Parser::from_raw_socket(*stream, Role::Server, Some(config));
            Box::new(
                parser
                    .now_or_never()
                    .expect("there is no handshake to wait for"),
            )
        })
    }
}

/// The stream that tungstenite reads from, and writes its control frames to.
struct FilteredStream<W> {
    stream: Stream,
    session: SessionHandle<W>,
    gateway: Gateway,
    filter: FrameSizeFilter,
    own_limit: Option<OwnLimit>,
    pace: Pace,
    /// Filtered bytes that tungstenite has not read yet.
    ready: Vec<u8>,
}

impl<W: SocketWire> FilteredStream<W> {
    fn push(&mut self, bytes: &[u8]) {
        let look_up = |limit: OwnLimit| limit(&self.gateway, &self.session.grants());
        let own_limit = || self.own_limit.map_or(0, look_up);
        self.filter.push(bytes, &mut self.ready, &own_limit);
    }
}

impl<W: SocketWire> AsyncRead for FilteredStream<W> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.ready.is_empty() {
            let mut piece = [0; READ_SIZE];
            let mut read = ReadBuf::new(&mut piece);
            ready!(Pin::new(&mut this.stream).poll_read(cx, &mut read))?;
            if read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            let now = this.gateway.edge().deps().clock.now();
            this.session.record_activity(now);
            this.push(read.filled());
            match this.pace.count(now, this.filter.take_idle()) {
                PaceVerdict::Fine | PaceVerdict::Refused { again: true } => {}
                PaceVerdict::Refused { again: false } => this.session.send_error(too_many()),
                PaceVerdict::Over => return Poll::Ready(Err(io::Error::other("too many frames"))),
            }
        }
        let count = buf.remaining().min(this.ready.len());
        buf.put_slice(&this.ready[..count]);
        this.ready.drain(..count);
        if this.ready.is_empty() {
            // An idle connection must not keep a buffer.
            this.ready = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<W: SocketWire> AsyncWrite for FilteredStream<W> {
    /// Queues the bytes on the wire, which is safe because tungstenite writes whole frames.
    fn poll_write(
        self: Pin<&mut Self>,
        _cx: &mut Context<'_>,
        frames: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.session
            .write(|wire| wire.frames().push(Bytes::copy_from_slice(frames)));
        Poll::Ready(Ok(frames.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
