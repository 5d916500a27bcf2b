//! The task of one WebSocket: reads frames for the session's actor, and pumps what the relay does
//! not write itself. tungstenite reads; its own answers (pong, close) join the session's wire.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::{Clock, Stream};
use fanfare_protocol::json::client_frame::{BadFrame, ClientFrame};
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_protocol::limit::Limits;
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;
use fanfare_protocol::ws::put_close;
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::{Semaphore, oneshot};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::error::{Error, ProtocolError};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::pace::{Pace, PaceVerdict};
use super::sieve::Sieve;
use super::wire::WsWire;
use crate::auth::Bearer;
use crate::config::SessionLimits;
use crate::session::delivery::{Delivery, Pumped, SessionOutput as _};
use crate::session::fetch::Fetch;
use crate::session::messages::Msg;
use crate::session::wire::SessionEvent;
use crate::sessions::{Admission, Guard, Opening, Sessions, Vitals};
use crate::transport::wanted;

/// How long the last word and the client's Close may take.
const PARTING: Duration = Duration::from_secs(2);
/// How long a connection that has ended waits for its last publishes to be submitted.
const LAST_PUBLISHES: Duration = Duration::from_secs(10);
/// Bytes of reading that a connection keeps.
const READ_BUFFER: usize = 512;

/// Says why there is no session, and closes.
async fn refuse(clock: &Arc<dyn Clock>, mut stream: Stream, why: Refusal) {
    let end = SessionEvent::Disconnect { why, cursor: None };
    let out = end.said(Carrier::Ws);
    let event = async {
        stream.write_all(&out).await?;
        part(&mut stream).await
    };
    tokio::select! {
        biased;
        // Whatever came of it: the client is told, or gone.
        _ = event => {}
        () = clock.sleep(PARTING) => {}
    }
}

/// Ends the writing side and reads until the client ends its own, so that nothing said is lost.
async fn part(stream: &mut Stream) -> io::Result<()> {
    stream.shutdown().await?;
    let mut rest = [0; 256];
    while stream.read(&mut rest).await? > 0 {}
    Ok(())
}

pub(super) struct Connection {
    socket: WebSocketStream<Shared>,
    delivery: Arc<Delivery<WsWire>>,
    fetch: Fetch,
    guard: Guard,
    gate: Arc<Semaphore>,
    /// Most bytes of the first frame, until it was read.
    first: Option<usize>,
    /// A publish was read that the actor may not have submitted yet.
    has_published: bool,
    limits: Limits,
    sessions: Sessions,
}

impl Connection {
    /// Opens the session of a connection that was upgraded; `None`: it was refused one.
    pub(super) async fn open(
        sessions: Sessions,
        admission: Admission,
        stream: Stream,
        early: Vec<u8>,
        opening: Result<(ReadQuery, Bearer), Refusal>,
    ) -> Option<Box<Self>> {
        let clock = sessions.state.deps.clock.clone();
        let (query, bearer) = match opening {
            Ok(opening) => opening,
            Err(refusal) => {
                refuse(&clock, stream, refusal).await;
                return None;
            }
        };
        let (cursor, requests) = wanted(&query);
        let opening = Opening {
            transport: "ws",
            bearer,
            heartbeat: query.heartbeat,
            open: !query.topics.is_empty(),
            cursor: query.cursor,
            cut: None,
            attached: Vec::new(),
            requests,
            visits: None,
        };
        let vitals = sessions.vitals(&opening, true);
        vitals.cursors.store(query.cursors, Ordering::Relaxed);
        vitals.set_name(query.client.as_deref());
        let wire = WsWire::new(stream.socket().clone(), vitals.clone());
        let opened = sessions.open(admission, opening, vitals.clone(), cursor, wire);
        let (delivery, fetch, guard) = opened;
        let limits = sessions.state.limits();
        let first = match query.topics.is_empty() {
            true => limits.frame.min(SessionLimits::head_bytes(limits.topics)),
            false => limits.frame,
        };
        let mut sieve = Sieve::new(limits.frame).first(first);
        let mut begun = Vec::new();
        sieve.push(&early, &mut begun);
        let shared = Shared {
            stream,
            delivery: delivery.clone(),
            vitals,
            clock,
            sieve,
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
            delivery,
            fetch,
            guard,
            gate,
            first: Some(first),
            has_published: false,
            limits,
            sessions,
        }))
    }

    /// Serves it to its end.
    pub(super) async fn serve(mut self: Box<Self>) {
        let clock = self.sessions.state.deps.clock.clone();
        let stop = self.sessions.state.deps.stop.clone();
        let vitals = self.guard.vitals().clone();
        let mut permit = None;
        // Set once the last word was said: then the client has a moment to take it.
        let mut parting: Option<futures_util::future::BoxFuture<'static, ()>> = None;
        let mut reading = true;
        loop {
            let clogged = self.delivery.take_from(|wire| wire.is_clogged());
            let Self {
                socket,
                delivery,
                fetch,
                gate,
                ..
            } = &mut *self;
            let stream = socket.get_ref().stream.clone();
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = vitals.ended.notified(), if parting.is_none() => {
                    parting = Some(clock.sleep(PARTING));
                }
                () = async { match &mut parting { Some(parting) => parting.await, None => std::future::pending().await } } => return,
                stopped = pump(delivery, fetch, &stream, clogged) => match stopped {
                    // Reading goes on.
                    Stopped::Eased => {}
                    Stopped::Gone => {
                        drop(permit);
                        return Box::pin(self.finish(reading)).await;
                    }
                    Stopped::SessionEvent => {
                        Box::pin(self.finish(false)).await;
                        let mut stream = stream;
                        let ended = Box::pin(part(&mut stream));
                        tokio::select! {
                            biased;
                            // Both ends have said all they had to say, or the client is gone.
                            _ = ended => {}
                            () = clock.sleep(PARTING) => {}
                        }
                        return;
                    }
                },
                free = gate.clone().acquire_owned(), if permit.is_none() && reading => {
                    permit = free.ok();
                }
                message = socket.next(), if permit.is_some() && reading && !clogged => {
                    if let Some(permit) = permit.take() {
                        if matches!(message, Some(Ok(Message::Close(_)))) {
                            // A client that sees its Close echoed knows that its publishes are on their way.
                            Box::pin(self.finish(false)).await;
                            // tungstenite has its answer ready: onto the wire with it.
                            self.socket.flush().await.ok();
                        }
                        reading = self.take(message, permit);
                    }
                }
            }
        }
    }

    /// Waits until the publishes that the client sent before the end are submitted. `read_rest`: writing has failed, but
    /// frames that arrived earlier may still be unread.
    async fn finish(&mut self, read_rest: bool) {
        let deps = &self.sessions.state.deps;
        let (timeout, stop) = (deps.clock.sleep(LAST_PUBLISHES), deps.stop.clone());
        let submitted = async {
            if read_rest {
                self.delivery.close();
                while let Ok(permit) = self.gate.clone().acquire_owned().await {
                    let message = self.socket.next().await;
                    if !self.take(message, permit) {
                        break;
                    }
                }
            }
            if std::mem::take(&mut self.has_published) {
                let (done, dropped) = oneshot::channel();
                self.guard.actor().tell(Msg::Closing(done));
                dropped.await.ok();
            }
        };
        tokio::select! {
            biased;
            () = submitted => {}
            () = timeout => {}
            () = stop.cancelled() => {}
        }
    }

    /// Hands a frame to the actor. False: nothing more is read.
    fn take(
        &mut self,
        message: Option<Result<Message, Error>>,
        permit: tokio::sync::OwnedSemaphorePermit,
    ) -> bool {
        let msg = match message {
            // What a client sends as text, the sieve hands on as binary, and the other way round.
            Some(Ok(Message::Binary(text))) => {
                let frame = self.first.take().unwrap_or(self.limits.frame);
                if text.len() <= frame && std::str::from_utf8(&text).is_err() {
                    return self.fail(1007, "text that is not UTF-8");
                }
                let limits = Limits {
                    frame,
                    ..self.limits
                };
                let frame = ClientFrame::read(&text, &limits);
                let id = match &frame {
                    Ok(ClientFrame::Publish { .. }) => {
                        self.has_published = true;
                        None
                    }
                    Ok(frame) => Some(frame.id()),
                    Err(wrong) => Some(wrong.id),
                };
                match (self.hear(id), frame) {
                    (Some(refused), _) => Msg::Bad(refused, permit),
                    (None, Ok(frame)) => Msg::Frame(Box::new(frame), permit),
                    (None, Err(wrong)) => Msg::Bad(*wrong, permit),
                }
            }
            Some(Ok(Message::Text(_))) => Msg::Bad(BadFrame::binary(), permit),
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => return true,
            Some(Err(_)) if self.socket.get_ref().pace.is_over() => {
                self.guard.actor().tell(Msg::End(too_many()));
                return false;
            }
            Some(Err(Error::Utf8(_))) => return self.fail(1007, "text that is not UTF-8"),
            Some(Err(Error::Capacity(_))) => return self.fail(1009, "far too large"),
            Some(Err(error)) if breaks_rules(&error) => {
                return self.fail(1002, "not a valid WebSocket frame");
            }
            // The Close was answered on the wire; nothing of ours follows it.
            Some(Ok(Message::Close(_)) | Err(_)) | None => {
                self.delivery.close();
                return false;
            }
        };
        self.guard.actor().tell(msg)
    }

    /// Counts a frame, by the `id` it has, unless it is a publish. What it is refused with, if so.
    fn hear(&mut self, id: Option<Option<u64>>) -> Option<BadFrame> {
        let shared = self.socket.get_mut();
        let heard = shared
            .pace
            .hear(shared.clock.now(), u32::from(id.is_some()));
        (heard != PaceVerdict::Fine).then(|| BadFrame {
            id: id.flatten(),
            refusal: too_many(),
            fatal: heard == PaceVerdict::Over,
        })
    }

    /// Ends the connection of a client that breaks the rules of WebSocket itself (RFC 6455, 7.1.7).
    fn fail(&self, status: u16, why: &str) -> bool {
        let mut close = Vec::new();
        put_close(&mut close, status, why);
        self.delivery.with_wire(|wire| wire.push(close.into()));
        self.delivery.close();
        false
    }
}

fn too_many() -> Refusal {
    let why = "more frames per second than a session may send, not counting publishes";
    Refusal::new(Code::RateLimited, why).retry_after(1_000)
}

/// True if the client is there and sent what is no frame, false if it is gone.
fn breaks_rules(error: &Error) -> bool {
    let gone = ProtocolError::ResetWithoutClosingHandshake;
    if let Error::Protocol(how) = error {
        return *how != gone;
    }
    false
}

/// Why a pump stopped.
enum Stopped {
    /// The session is over and all was said.
    SessionEvent,
    /// The other end is gone.
    Gone,
    /// It was clogged, and is not any more.
    Eased,
}

/// Pumps until the session is over, or until a clogged wire has room again.
async fn pump(
    delivery: &Delivery<WsWire>,
    fetch: &mut Fetch,
    stream: &Stream,
    clogged: bool,
) -> Stopped {
    poll_fn(|cx| {
        loop {
            let pumped = delivery.poll_pump(cx, fetch);
            match pumped {
                Pumped::Over => return Poll::Ready(Stopped::SessionEvent),
                Pumped::Broken => return Poll::Ready(Stopped::Gone),
                Pumped::Idle | Pumped::Waits => {}
            }
            if clogged && !delivery.take_from(|wire| wire.is_clogged()) {
                return Poll::Ready(Stopped::Eased);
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

/// What tungstenite reads from and writes its own small frames to.
struct Shared {
    stream: Stream,
    delivery: Arc<Delivery<WsWire>>,
    vitals: Arc<Vitals>,
    clock: Arc<dyn Clock>,
    sieve: Sieve,
    pace: Pace,
    /// What came through the sieve and is not read yet.
    ready: Vec<u8>,
}

impl AsyncRead for Shared {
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
            this.vitals.hear(now);
            this.sieve.push(read.filled(), &mut this.ready);
            match this.pace.hear(now, this.sieve.take_idle()) {
                PaceVerdict::Fine | PaceVerdict::Refused { again: true } => {}
                PaceVerdict::Refused { again: false } => {
                    let (id, problem) = (None, too_many().into());
                    let error = ServerFrame::Error { id, problem };
                    this.delivery.say(&SessionEvent::Answer(error));
                }
                PaceVerdict::Over => return Poll::Ready(Err(io::Error::other("too many frames"))),
            }
        }
        let count = buf.remaining().min(this.ready.len());
        buf.put_slice(&this.ready[..count]);
        this.ready.drain(..count);
        if this.ready.is_empty() {
            // An idle connection keeps nothing.
            this.ready = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Shared {
    /// tungstenite writes whole frames at once: they join the wire as they are.
    fn poll_write(
        self: Pin<&mut Self>,
        _cx: &mut Context<'_>,
        frames: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.delivery
            .with_wire(|wire| wire.push(Bytes::copy_from_slice(frames)));
        Poll::Ready(Ok(frames.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
