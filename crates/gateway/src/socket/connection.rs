//! The task of one WebSocket. It passes incoming messages to the protocol, and pumps the output that
//! relays could not write themselves.
//!
//! tungstenite only parses frames. Its own responses (Pong and Close) go through the session's wire.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_edge::admission::checkpoint;
use fanfare_edge::session::{Pumped, Session, Wire as _};
use fanfare_host::{Cancelled, Stream, within};
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::error::{Error, ProtocolError};

use super::frames::SocketWire as _;
use super::handshake::{CLOSE_TIMEOUT, shut_down};
use super::protocol::{Closed, Incoming, Link, LinkState, Protocol};
use super::reader::{MessageLimits, Reader};
use super::work::Work;
use crate::Gateway;

/// How long a connection that has ended waits for its last publishes to be submitted.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens and serves a connection. Opening needs a much larger future than serving, so that future is
/// boxed and freed early.
pub(crate) fn run<P: Protocol>(
    open: impl Future<Output = Option<Box<Connection<P>>>> + Send,
) -> impl Future<Output = ()> + Send {
    let open = Box::pin(open);
    async move {
        if let Some(connection) = open.await {
            connection.serve().await;
        }
    }
}

pub(crate) struct Connection<P: Protocol> {
    stream: Stream,
    link: LinkState<P>,
    protocol: P,
    /// True once the protocol has been told that the connection ends.
    is_closed: bool,
}

impl<P: Protocol> Connection<P> {
    /// Creates the connection of a session. `early` has the bytes that arrived with the handshake.
    pub(crate) fn open(
        gateway: Gateway,
        stream: Stream,
        early: &[u8],
        limits: MessageLimits,
        session: Session<P::Wire>,
        mut protocol: P,
    ) -> Box<Self> {
        let handle = session.handle().clone();
        let gate = Arc::new(Semaphore::new(
            gateway.edge().config().sessions.ws_in_flight,
        ));
        let mut link = LinkState {
            reader: Reader::new(stream.clone(), early, handle, gateway.clone(), limits),
            gateway,
            session,
            work: Work::default(),
            permit: gate.clone().try_acquire_owned().ok(),
            gate,
            is_reading: true,
            has_published: false,
        };
        protocol.open(&mut Link(&mut link));
        Box::new(Self {
            stream,
            link,
            protocol,
            is_closed: false,
        })
    }

    /// Serves the connection until it ends.
    async fn serve(mut self: Box<Self>) {
        let clock = self.link.gateway.edge().deps().clock.clone();
        let handle = self.link.session.handle().clone();
        // Set once `disconnect` has been queued, to limit how long the client has to read it.
        let mut closing: Option<BoxFuture<'static, ()>> = None;
        // All connections wait in one list for the node to stop, so each enters that list only once.
        let mut node_stops = Cancelled::new(&self.link.gateway.edge().deps().stop);
        loop {
            checkpoint().await;
            let (congested, has_sent_close) = handle.with_wire(|wire| {
                let frames = wire.frames();
                (frames.is_congested(), frames.is_closed())
            });
            if has_sent_close {
                self.report(Closed::ByServer);
            }
            let (stream, wakes) = (&self.stream, P::WAKES && !self.is_closed);
            let LinkState {
                reader,
                session,
                work,
                gate,
                permit,
                is_reading,
                ..
            } = &mut self.link;
            let may_read = *is_reading && permit.is_some() && !congested && !work.is_busy();
            let (needs_permit, has_unread) = (*is_reading && permit.is_none(), work.has_unread());
            tokio::select! {
                biased;
                () = &mut node_stops => return self.report(Closed::ByServer),
                () = handle.disconnected(), if closing.is_none() => {
                    closing = Some(clock.sleep(CLOSE_TIMEOUT));
                    self.report(Closed::ByServer);
                }
                Some(()) = OptionFuture::from(closing.as_mut()) => return,
                stopped = poll_fn(move |cx| pump::<P>(cx, session, stream, congested, wakes)) => match stopped {
                    // The next iteration resumes reading.
                    Stopped::Decongested => {}
                    Stopped::Woken => self.protocol.woken(&mut Link(&mut self.link)),
                    Stopped::Gone => {
                        Box::pin(self.finish(self.link.is_reading)).await;
                        return self.report(Closed::Cut);
                    }
                    Stopped::Ended => {
                        self.report(Closed::ByServer);
                        Box::pin(self.finish(false)).await;
                        // This ends when both sides have closed, or the client is gone.
                        Box::pin(within(&*clock, CLOSE_TIMEOUT, shut_down(&mut self.stream))).await;
                        return;
                    }
                },
                free = gate.clone().acquire_owned(), if needs_permit => self.link.permit = free.ok(),
                done = poll_fn(move |cx| work.poll_done(cx)) => {
                    self.protocol.done(&mut Link(&mut self.link), done);
                }
                // A message with thousands of commands must not keep other tasks from running.
                () = consume_budget(), if may_read && has_unread => self.take_unread(),
                message = reader.next(), if may_read && !has_unread => {
                    if matches!(message, Some(Ok(Message::Close(_)))) {
                        // The Close is echoed only after the client's publishes have been
                        // submitted.
                        Box::pin(self.finish(false)).await;
                        // This sends the Close that tungstenite has queued.
                        self.link.reader.flush().await;
                    }
                    let admission = &self.link.gateway.edge().deps().admission;
                    if matches!(message, Some(Ok(Message::Binary(_))))
                        && let Some(wait) = admission.first_request_wait()
                        && let Err(why) = wait.await
                    {
                        self.link.is_reading = false;
                        self.link.session.disconnect(why);
                        continue;
                    }
                    self.take(message);
                }
            }
        }
    }

    /// Waits until the client's last publishes have been submitted. `read_rest` is true if writing
    /// has failed, but frames that arrived earlier may still be unread.
    async fn finish(&mut self, read_rest: bool) {
        let deps = self.link.gateway.edge().deps();
        let (timeout, stop) = (deps.clock.sleep(SUBMIT_TIMEOUT), deps.stop.clone());
        let submitted = async {
            if read_rest {
                self.read_rest().await;
            }
            if std::mem::take(&mut self.link.has_published) {
                self.link.session.publishes_submitted().await;
            }
        };
        tokio::select! {
            biased;
            () = submitted => {}
            () = timeout => {}
            () = stop.cancelled() => {}
        }
    }

    async fn read_rest(&mut self) {
        self.link.session.handle().close();
        self.stop_writing();
        while self.link.is_reading && !self.link.work.is_busy() {
            if self.link.permit.is_none() {
                self.link.permit = self.link.gate.clone().acquire_owned().await.ok();
            }
            if self.link.work.has_unread() {
                self.take_unread();
            } else {
                let message = self.link.reader.next().await;
                self.take(message);
            }
        }
    }

    fn take_unread(&mut self) {
        let rest = self.link.work.take_unread();
        self.receive(Incoming::Data(rest));
    }

    /// Handles the result of a read.
    fn take(&mut self, message: Option<Result<Message, Error>>) {
        let reader = &mut self.link.reader;
        match message {
            // The filter swaps the opcodes, so this is a message that the protocol allows.
            Some(Ok(Message::Binary(data))) => {
                let limit = reader.take_limit(data.len());
                if data.len() > limit {
                    self.receive(Incoming::TooLarge { start: data, limit });
                } else if reader.allows_binary || std::str::from_utf8(&data).is_ok() {
                    self.receive(Incoming::Data(data));
                } else {
                    self.fail(1007, "text that is not UTF-8");
                }
            }
            Some(Ok(Message::Text(_))) => self.receive(Incoming::Binary),
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
            Some(Err(_)) if reader.pace().is_over() => {
                Link(&mut self.link).disconnect_for_flooding()
            }
            Some(Err(Error::Utf8(_))) => self.fail(1007, "text that is not UTF-8"),
            Some(Err(Error::Capacity(_))) => self.fail(1009, "far too large"),
            Some(Err(Error::Protocol(how)))
                if how != ProtocolError::ResetWithoutClosingHandshake =>
            {
                self.fail(1002, "not a valid WebSocket frame");
            }
            // The Close has been echoed, and nothing may be sent after it.
            Some(Ok(Message::Close(_))) => self.close(Closed::ByClient),
            Some(Err(_)) | None => self.close(Closed::Cut),
        }
    }

    fn receive(&mut self, message: Incoming) {
        match self.is_closed {
            true => self.link.is_reading = false,
            false => self.protocol.receive(&mut Link(&mut self.link), message),
        }
    }

    /// Closes the connection of a client that violates the WebSocket protocol (RFC 6455, 7.1.7).
    fn fail(&mut self, status: u16, why: &str) {
        let handle = self.link.session.handle();
        handle.write(|wire| wire.frames().close(status, why));
        self.close(Closed::ByServer);
    }

    fn close(&mut self, how: Closed) {
        self.link.is_reading = false;
        self.stop_writing();
        self.report(how);
        self.link.session.handle().close();
    }

    fn stop_writing(&self) {
        let handle = self.link.session.handle();
        handle.with_wire(|wire| wire.frames().mark_closed());
    }

    /// Tells the protocol how the connection ends, unless it already knows.
    fn report(&mut self, how: Closed) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.protocol.closed(how);
            self.link.work = Work::default();
        }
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
    /// The wire has work for the protocol.
    Woken,
}

/// Pumps until the session ends, a congested wire has room again, or (if `wakes`) the wire asks for
/// the protocol.
fn pump<P: Protocol>(
    cx: &mut Context<'_>,
    session: &mut Session<P::Wire>,
    stream: &Stream,
    congested: bool,
    wakes: bool,
) -> Poll<Stopped> {
    loop {
        let pumped = session.poll_pump(cx);
        match pumped {
            Pumped::Over => return Poll::Ready(Stopped::Ended),
            Pumped::Broken => return Poll::Ready(Stopped::Gone),
            Pumped::Idle | Pumped::Blocked => {}
        }
        if wakes && session.handle().with_wire(|wire| wire.wants_wake()) {
            return Poll::Ready(Stopped::Woken);
        }
        if congested
            && !session
                .handle()
                .with_wire(|wire| wire.frames().is_congested())
        {
            return Poll::Ready(Stopped::Decongested);
        }
        if pumped == Pumped::Idle {
            return Poll::Pending;
        }
        if std::task::ready!(stream.socket().poll_write_ready(cx)).is_err() {
            return Poll::Ready(Stopped::Gone);
        }
    }
}
