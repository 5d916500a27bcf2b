//! The task of one WebSocket. It passes incoming frames to the session, and pumps the output that
//! relays could not write themselves.
//!
//! tungstenite only parses frames. Its own responses (Pong and Close) go through the session's wire.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Principal;
use fanfare_edge::config::SessionLimits;
use fanfare_edge::limits::Admission;
use fanfare_edge::session::{BadCommand, Pumped, Session};
use fanfare_host::{Stream, within};
use fanfare_http::Handover;
use fanfare_protocol::json::client_frame::{BadFrame, ClientFrame};
use fanfare_protocol::limit::Limits;
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::ws::put_close;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::error::{Error, ProtocolError};

use super::decode;
use super::opening::{CLOSE_TIMEOUT, open_session, shut_down};
use super::pace::{PaceVerdict, too_many};
use super::reader::Reader;
use super::wire::WsWire;
use crate::Gateway;

/// How long a connection that has ended waits for its last publishes to be submitted.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A handshake that has been accepted.
pub(super) struct Accepted {
    pub(super) gateway: Gateway,
    pub(super) admission: Admission,
    /// An error is sent to the client after the upgrade.
    pub(super) request: Result<(ReadQuery, Principal), Refusal>,
}

pub(super) struct Connection {
    stream: Stream,
    reader: Reader,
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
        // Without topics in the URL, the first frame is a `hello` from a client that may be anyone.
        let first = match &request {
            Ok((query, _)) if !query.topics.is_empty() => limits.frame,
            Ok(_) | Err(_) => limits.frame.min(SessionLimits::head_bytes(limits.topics)),
        };
        let session = open_session(edge, admission, request, &stream, head).await?;
        let (handle, shared) = (session.handle().clone(), gateway.clone());
        let reader = Reader::new(stream.clone(), &early, handle, shared, first, limits.frame);
        let gate = Arc::new(Semaphore::new(limits.in_flight));
        Some(Box::new(Self {
            stream,
            reader,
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
                stream,
                reader,
                session,
                gate,
                ..
            } = &mut *self;
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = handle.disconnected(), if closing.is_none() => {
                    closing = Some(clock.sleep(CLOSE_TIMEOUT));
                }
                Some(()) = OptionFuture::from(closing.as_mut()) => return,
                stopped = pump(session, stream, congested) => match stopped {
                    // The next iteration resumes reading.
                    Stopped::Decongested => {}
                    Stopped::Gone => {
                        drop(permit);
                        return Box::pin(self.finish(reading)).await;
                    }
                    Stopped::Ended => {
                        Box::pin(self.finish(false)).await;
                        // This ends when both sides have closed, or the client is gone.
                        Box::pin(within(&*clock, CLOSE_TIMEOUT, shut_down(&mut self.stream))).await;
                        return;
                    }
                },
                free = gate.clone().acquire_owned(), if permit.is_none() && reading => {
                    permit = free.ok();
                }
                message = reader.next(), if permit.is_some() && reading && !congested => {
                    if let Some(permit) = permit.take() {
                        if matches!(message, Some(Ok(Message::Close(_)))) {
                            // The Close is echoed only after the client's publishes have been
                            // submitted.
                            Box::pin(self.finish(false)).await;
                            // This sends the Close that tungstenite has queued.
                            self.reader.flush().await;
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
                    let message = self.reader.next().await;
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
                let limits = self.limits_of_frame(text.len());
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
            Some(Err(_)) if self.reader.pace().is_over() => {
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

    /// Returns the limits for the frame that has just been read, which has `size` bytes.
    fn limits_of_frame(&mut self, size: usize) -> Limits {
        let mut limits = self.gateway.limits();
        if size > limits.payload {
            let grants = self.session.handle().grants();
            limits.payload = self.gateway.limits_for(&grants).payload;
        }
        // The filter may have truncated the frame, so its limit counts, not the current one.
        let raised = match size > limits.frame {
            true => self.reader.take_raised_limit(),
            false => None,
        };
        limits.frame = raised.or(self.first.take()).unwrap_or(limits.frame);
        limits
    }

    /// Counts a frame against the rate limit, and returns the error if it exceeds it. `id` is the
    /// frame's own optional id, or `None` for a publish, which is not counted.
    fn count_frame(&mut self, id: Option<Option<u64>>) -> Option<BadCommand> {
        let now = self.gateway.edge().deps().clock.now();
        match self.reader.pace().count(now, u32::from(id.is_some())) {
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
