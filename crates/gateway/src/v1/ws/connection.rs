//! The task of one WebSocket. It passes incoming frames to the session, and pumps the output that
//! relays could not write themselves.
//!
//! tungstenite only parses frames. Its own responses (Pong and Close) go through the session's wire.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Principal;
use fanfare_edge::config::SessionLimits;
use fanfare_edge::limits::Admission;
use fanfare_edge::session::{BadCommand, Pumped, Session, SessionHandle};
use fanfare_host::{Clock, Stream, within};
use fanfare_http::Handover;
use fanfare_protocol::json::client_frame::{BadFrame, ClientFrame};
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::ws::put_close;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::error::{Error, ProtocolError};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::decode;
use super::filter::FrameSizeFilter;
use super::opening::{CLOSE_TIMEOUT, open_session, shut_down};
use super::pace::{Pace, PaceVerdict};
use super::wire::WsWire;
use crate::Gateway;

/// How long a connection that has ended waits for its last publishes to be submitted.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of a connection's read buffer.
const READ_BUFFER: usize = 512;

/// A handshake that has been accepted.
pub(super) struct Accepted {
    pub(super) gateway: Gateway,
    pub(super) admission: Admission,
    /// An error is sent to the client after the upgrade.
    pub(super) request: Result<(ReadQuery, Principal), Refusal>,
}

pub(super) struct Connection {
    socket: WebSocketStream<FilteredStream>,
    session: Session<WsWire>,
    /// Limits the commands in flight. No frame is read without a permit.
    gate: Arc<Semaphore>,
    /// The size limit of the first frame, until that has been read.
    first: Option<usize>,
    /// True if a publish was read that the session may not have submitted yet.
    has_published: bool,
    gateway: Gateway,
}

impl Connection {
    /// Opens the session of an upgraded connection. Returns `None` if the client was refused.
    pub(super) async fn open(
        accepted: Box<Accepted>,
        stream: Stream,
        Handover { head, early }: Handover,
    ) -> Option<Box<Self>> {
        let Accepted {
            gateway,
            admission,
            request,
        } = *accepted;
        let (edge, limits) = (gateway.edge(), gateway.limits());
        let clock = edge.deps().clock.clone();
        // Without topics in the URL, the first frame is a `hello` from a client that may be anyone.
        let first = match &request {
            Ok((query, _)) if !query.topics.is_empty() => limits.frame,
            Ok(_) | Err(_) => limits.frame.min(SessionLimits::head_bytes(limits.topics)),
        };
        let session = open_session(edge, admission, request, &stream, head).await?;
        let mut filter = FrameSizeFilter::new(limits.frame).first(first);
        let mut begun = Vec::new();
        filter.push(&early, &mut begun);
        let shared = FilteredStream {
            stream,
            session: session.handle().clone(),
            clock,
            filter,
            pace: Pace::default(),
            ready: Vec::new(),
        };
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER)
            .write_buffer_size(0)
            .max_write_buffer_size(4 << 10)
            .max_message_size(Some(limits.frame + 1))
            .max_frame_size(Some(limits.frame + 1));
        let socket =
            WebSocketStream::from_partially_read(shared, begun, Role::Server, Some(config)).await;
        let gate = Arc::new(Semaphore::new(limits.in_flight));
        Some(Box::new(Self {
            socket,
            session,
            gate,
            first: Some(first),
            has_published: false,
            gateway,
        }))
    }

    /// Serves the connection until it ends.
    pub(super) async fn serve(mut self: Box<Self>) {
        let clock = self.gateway.edge().deps().clock.clone();
        let stop = self.gateway.edge().deps().stop.clone();
        let handle = self.session.handle().clone();
        let mut permit = self.gate.clone().try_acquire_owned().ok();
        // Set once `disconnect` has been queued, to limit how long the client has to read it.
        let mut closing: Option<BoxFuture<'static, ()>> = None;
        let mut reading = true;
        loop {
            let congested = handle.with_wire(|wire| wire.is_congested());
            let Self {
                socket,
                session,
                gate,
                ..
            } = &mut *self;
            let stream = socket.get_ref().stream.clone();
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = handle.disconnected(), if closing.is_none() => {
                    closing = Some(clock.sleep(CLOSE_TIMEOUT));
                }
                Some(()) = OptionFuture::from(closing.as_mut()) => return,
                stopped = pump(session, &stream, congested) => match stopped {
                    // The next iteration resumes reading.
                    Stopped::Decongested => {}
                    Stopped::Gone => {
                        drop(permit);
                        return Box::pin(self.finish(reading)).await;
                    }
                    Stopped::Ended => {
                        Box::pin(self.finish(false)).await;
                        let mut stream = stream;
                        // This ends when both sides have closed, or the client is gone.
                        Box::pin(within(&*clock, CLOSE_TIMEOUT, shut_down(&mut stream))).await;
                        return;
                    }
                },
                free = gate.clone().acquire_owned(), if permit.is_none() && reading => {
                    permit = free.ok();
                }
                message = socket.next(), if permit.is_some() && reading && !congested => {
                    if let Some(permit) = permit.take() {
                        if matches!(message, Some(Ok(Message::Close(_)))) {
                            // The Close is echoed only after the client's publishes have been
                            // submitted.
                            Box::pin(self.finish(false)).await;
                            // This sends the Close that tungstenite has queued.
                            self.socket.flush().await.ok();
                        }
                        reading = self.take(message, permit);
                    }
                }
            }
        }
    }

    /// Waits until the client's last publishes have been submitted. `read_rest` is true if writing
    /// has failed, but frames that arrived earlier may still be unread.
    async fn finish(&mut self, read_rest: bool) {
        let deps = self.gateway.edge().deps();
        let (timeout, stop) = (deps.clock.sleep(SUBMIT_TIMEOUT), deps.stop.clone());
        let submitted = async {
            if read_rest {
                self.session.handle().close();
                while let Ok(permit) = self.gate.clone().acquire_owned().await {
                    let message = self.socket.next().await;
                    if !self.take(message, permit) {
                        break;
                    }
                }
            }
            if std::mem::take(&mut self.has_published) {
                self.session.publishes_submitted().await;
            }
        };
        tokio::select! {
            biased;
            () = submitted => {}
            () = timeout => {}
            () = stop.cancelled() => {}
        }
    }

    /// Passes a frame to the session. Returns false if reading must stop.
    fn take(
        &mut self,
        message: Option<Result<Message, Error>>,
        permit: OwnedSemaphorePermit,
    ) -> bool {
        let command = match message {
            // The filter swaps the opcodes, so this is a text message.
            Some(Ok(Message::Binary(text))) => {
                let mut limits = self.gateway.limits();
                limits.frame = self.first.take().unwrap_or(limits.frame);
                if text.len() <= limits.frame && std::str::from_utf8(&text).is_err() {
                    return self.fail(1007, "text that is not UTF-8");
                }
                let frame = ClientFrame::read(&text, &limits);
                let id = match &frame {
                    Ok(ClientFrame::Publish { .. }) => {
                        self.has_published = true;
                        None
                    }
                    Ok(frame) => Some(frame.id()),
                    Err(bad) => Some(bad.id),
                };
                let command = frame.map(decode::command);
                let command = command.map_err(|bad| decode::bad_command(*bad));
                self.count_frame(id).map_or(command, Err)
            }
            Some(Ok(Message::Text(_))) => Err(decode::bad_command(BadFrame::binary())),
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => return true,
            Some(Err(_)) if self.socket.get_ref().pace.is_over() => {
                self.session.disconnect(too_many());
                return false;
            }
            Some(Err(Error::Utf8(_))) => return self.fail(1007, "text that is not UTF-8"),
            Some(Err(Error::Capacity(_))) => return self.fail(1009, "far too large"),
            Some(Err(Error::Protocol(how)))
                if how != ProtocolError::ResetWithoutClosingHandshake =>
            {
                return self.fail(1002, "not a valid WebSocket frame");
            }
            // The Close has been echoed, and nothing may be sent after it.
            Some(Ok(Message::Close(_)) | Err(_)) | None => {
                self.session.handle().close();
                return false;
            }
        };
        self.session.submit(command, permit)
    }

    /// Counts a frame against the rate limit, and returns the error if it exceeds it. `id` is the
    /// frame's own optional id, or `None` for a publish, which is not counted.
    fn count_frame(&mut self, id: Option<Option<u64>>) -> Option<BadCommand> {
        let shared = self.socket.get_mut();
        let now = shared.clock.now();
        match shared.pace.count(now, u32::from(id.is_some())) {
            PaceVerdict::Fine => None,
            verdict @ (PaceVerdict::Refused { .. } | PaceVerdict::Over) => Some(BadCommand {
                id: id.flatten(),
                refusal: too_many(),
                fatal: verdict == PaceVerdict::Over,
            }),
        }
    }

    /// Closes the connection of a client that violates the WebSocket protocol (RFC 6455, 7.1.7).
    fn fail(&self, status: u16, why: &str) -> bool {
        let mut close = Vec::new();
        put_close(&mut close, status, why);
        self.session.handle().write(|wire| wire.push(close.into()));
        self.session.handle().close();
        false
    }
}

fn too_many() -> Refusal {
    let why = "the session exceeds its limit of frames per second, not counting publishes";
    Refusal::new(Code::RateLimited, why).retry_after(1_000)
}

/// The reason why [`pump`] has returned.
enum Stopped {
    /// The session has ended, and everything has been written.
    Ended,
    /// The client is gone.
    Gone,
    /// The wire is no longer congested.
    Decongested,
}

/// Pumps until the session ends, or until a congested wire has room again.
async fn pump(session: &mut Session<WsWire>, stream: &Stream, congested: bool) -> Stopped {
    poll_fn(|cx| {
        loop {
            let pumped = session.poll_pump(cx);
            match pumped {
                Pumped::Over => return Poll::Ready(Stopped::Ended),
                Pumped::Broken => return Poll::Ready(Stopped::Gone),
                Pumped::Idle | Pumped::Blocked => {}
            }
            if congested && !session.handle().with_wire(|wire| wire.is_congested()) {
                return Poll::Ready(Stopped::Decongested);
            }
            if pumped == Pumped::Idle {
                return Poll::Pending;
            }
            if std::task::ready!(stream.socket().poll_write_ready(cx)).is_err() {
                return Poll::Ready(Stopped::Gone);
            }
        }
    })
    .await
}

/// The stream that tungstenite reads from, and writes its control frames to.
struct FilteredStream {
    stream: Stream,
    session: SessionHandle<WsWire>,
    clock: Arc<dyn Clock>,
    filter: FrameSizeFilter,
    pace: Pace,
    /// Filtered bytes that tungstenite has not read yet.
    ready: Vec<u8>,
}

impl AsyncRead for FilteredStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.ready.is_empty() {
            let mut piece = [0; READ_BUFFER];
            let mut read = ReadBuf::new(&mut piece);
            std::task::ready!(Pin::new(&mut this.stream).poll_read(cx, &mut read))?;
            if read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            let now = this.clock.now();
            this.session.record_activity(now);
            this.filter.push(read.filled(), &mut this.ready);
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

impl AsyncWrite for FilteredStream {
    /// Queues the bytes on the wire, which is safe because tungstenite writes whole frames.
    fn poll_write(
        self: Pin<&mut Self>,
        _cx: &mut Context<'_>,
        frames: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.session
            .write(|wire| wire.push(Bytes::copy_from_slice(frames)));
        Poll::Ready(Ok(frames.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
