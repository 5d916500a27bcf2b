//! The interface between a WebSocket connection and the protocol that is spoken on it.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::session::{BadCommand, Command, Control, Session, SessionHandle};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::frames::SocketWire;
use super::pace::{PaceVerdict, too_many};
use super::reader::{OwnLimit, Reader};
use super::work::Work;
use crate::Gateway;

/// A protocol's state for one connection. The methods run in the connection's task, outside the
/// lock of the wire.
pub(crate) trait Protocol: Sized + Send + 'static {
    type Wire: SocketWire;
    /// The output of the futures that the protocol spawns.
    type Done: Send + 'static;

    /// False if the wire never wants a wake-up, which saves checking for one.
    const WAKES: bool = true;

    /// Runs before the first message is read.
    fn open(&mut self, _link: &mut Link<'_, Self>) {}

    /// Handles one command. If the message has more, pass them to [`Link::unread`].
    fn receive(&mut self, link: &mut Link<'_, Self>, message: Incoming);

    /// Handles the output of a spawned future.
    fn done(&mut self, link: &mut Link<'_, Self>, done: Self::Done);

    /// Runs while the wire's `wants_wake` returns true, and must therefore make it return false.
    fn woken(&mut self, _link: &mut Link<'_, Self>) {}

    /// Runs once, as soon as the connection is known to end. No other method runs afterwards.
    fn closed(&mut self, _how: Closed) {}
}

/// A message from the client.
pub(crate) enum Incoming {
    /// The content, which is valid UTF-8 unless the protocol allows binary messages.
    Data(Bytes),
    /// The beginning of a message that has more than `limit` bytes. The rest is skipped.
    TooLarge { start: Bytes, limit: usize },
    /// A binary message, if the protocol does not allow those.
    Binary,
}

/// How a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Closed {
    /// The client has sent a Close frame.
    ByClient,
    ByServer,
    /// The connection was lost without a Close frame.
    Cut,
}

/// The parts of a connection on which its protocol can act.
pub(super) struct LinkState<P: Protocol> {
    pub(super) gateway: Gateway,
    pub(super) reader: Reader<P::Wire>,
    pub(super) session: Session<P::Wire>,
    pub(super) work: Work<P::Done>,
    /// Limits the commands in flight. No command is read without a permit.
    pub(super) gate: Arc<Semaphore>,
    pub(super) permit: Option<OwnedSemaphorePermit>,
    pub(super) is_reading: bool,
    /// True if a publish was read that the session may not have submitted yet.
    pub(super) has_published: bool,
}

/// A protocol's access to its connection.
pub(crate) struct Link<'a, P: Protocol>(pub(super) &'a mut LinkState<P>);

impl<P: Protocol> Link<'_, P> {
    pub(crate) fn gateway(&self) -> &Gateway {
        &self.0.gateway
    }

    pub(crate) fn edge(&self) -> &Edge {
        self.0.gateway.edge()
    }

    pub(crate) fn control(&self) -> Control<P::Wire> {
        self.0.session.control()
    }

    pub(crate) fn handle(&self) -> &SessionHandle<P::Wire> {
        self.0.session.handle()
    }

    /// Runs a future in the connection's task while further commands are handled. It is dropped if
    /// the connection ends first.
    pub(crate) fn spawn(&mut self, work: impl Future<Output = P::Done> + Send + 'static) {
        self.0.work.spawn(work, false);
    }

    /// Like [`spawn`](Self::spawn), but further commands wait for the future.
    pub(crate) fn spawn_exclusive(&mut self, work: impl Future<Output = P::Done> + Send + 'static) {
        self.0.work.spawn(work, true);
    }

    /// Returns the rest of a message, which is received next, under the same back-pressure as a
    /// message of its own.
    pub(crate) fn unread(&mut self, rest: Bytes) {
        self.0.work.set_unread(rest);
    }

    /// Lets further messages exceed the endpoint's size limit, as far as `limit` allows when they
    /// arrive. This is for clients that have shown a credential.
    pub(crate) fn allow_large_messages(&mut self, limit: OwnLimit) {
        self.0.reader.set_own_limit(limit);
    }

    /// Counts a command against the rate limit, and disconnects a client that keeps exceeding it.
    pub(crate) fn pace(&mut self) -> Result<(), Refusal> {
        match self.count(1) {
            PaceVerdict::Fine => return Ok(()),
            PaceVerdict::Refused { .. } => {}
            PaceVerdict::Over => self.disconnect_for_flooding(),
        }
        Err(too_many())
    }

    /// Counts commands against the rate limit, and leaves the consequences to the caller.
    pub(crate) fn count(&mut self, commands: u32) -> PaceVerdict {
        let now = self.edge().deps().clock.now();
        self.0.reader.pace().count(now, commands)
    }

    pub(super) fn disconnect_for_flooding(&mut self) {
        self.0.session.disconnect(too_many());
        self.0.is_reading = false;
    }

    /// Passes a command to the session, which responds with an event. A publish is completed even
    /// if the client closes the connection.
    pub(crate) fn submit(&mut self, command: Command) {
        self.0.has_published |= matches!(command, Command::Publish { .. });
        self.forward(Ok(command));
    }

    /// Makes the session report an error, in order with its responses to commands.
    pub(crate) fn reject(&mut self, command: BadCommand) {
        self.forward(Err(command));
    }

    fn forward(&mut self, command: Result<Command, BadCommand>) {
        // Only `receive` is sure to have a permit. The limit on futures bounds the other callers.
        let extra = || Arc::new(Semaphore::new(1)).try_acquire_owned().ok();
        if let Some(permit) = self.0.permit.take().or_else(extra) {
            self.0.is_reading &= self.0.session.submit(command, permit);
        }
    }
}
