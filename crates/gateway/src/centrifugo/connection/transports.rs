//! Runs a connection on a WebSocket or on an event stream.

use std::pin::pin;
use std::sync::Arc;

use fanfare_core::receipt::Refusal;
use fanfare_edge::session::{Command, Control, SessionHandle};
use fanfare_host::Cancelled;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::Notify;

use super::{Connection, Phase, Transport, Work};
use crate::centrifugo::command::Connect;
use crate::centrifugo::wire::CentrifugoWire;
use crate::{Gateway, socket};

/// The methods call those of the same name that the type has itself.
impl Transport for socket::Link<'_, Connection> {
    fn gateway(&self) -> &Gateway {
        self.gateway()
    }

    fn control(&self) -> Control<CentrifugoWire> {
        self.control()
    }

    fn handle(&self) -> &SessionHandle<CentrifugoWire> {
        self.handle()
    }

    fn spawn(&mut self, work: Work) {
        self.spawn(work);
    }

    fn spawn_exclusive(&mut self, work: Work) {
        self.spawn_exclusive(work);
    }

    fn allow_granted_sizes(&mut self) {
        self.allow_large_messages(|gateway, grants| gateway.limits_for(grants).frame);
    }

    fn pace(&mut self) -> Result<(), Refusal> {
        self.pace()
    }

    fn submit(&mut self, command: Command) {
        self.submit(command);
    }
}

/// A transport on which the client sends no commands.
struct EventStream {
    gateway: Gateway,
    control: Control<CentrifugoWire>,
    running: FuturesUnordered<Work>,
}

impl Transport for EventStream {
    fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    fn control(&self) -> Control<CentrifugoWire> {
        self.control.clone()
    }

    fn handle(&self) -> &SessionHandle<CentrifugoWire> {
        self.control.handle()
    }

    fn spawn(&mut self, work: Work) {
        self.running.push(work);
    }

    fn spawn_exclusive(&mut self, work: Work) {
        self.running.push(work);
    }

    fn allow_granted_sizes(&mut self) {}

    fn pace(&mut self) -> Result<(), Refusal> {
        Ok(())
    }

    fn submit(&mut self, _: Command) {
        unreachable!("the client of a stream cannot publish")
    }
}

impl Connection {
    /// Connects, and then runs the wire's tasks until the session ends.
    pub(in crate::centrifugo) async fn serve_stream(
        mut self,
        gateway: Gateway,
        control: Control<CentrifugoWire>,
        request: Connect,
        wake: Arc<Notify>,
    ) {
        let (handle, edge) = (control.handle().clone(), gateway.edge().clone());
        let mut link = EventStream {
            gateway,
            control,
            running: FuturesUnordered::new(),
        };
        // Without an id, the reply has the form of a push.
        if let Err(why) = self.connect(&mut link, 0, request) {
            return link.control.disconnect(why);
        }
        let mut disconnected = pin!(handle.disconnected());
        let mut node_stops = Cancelled::new(&edge.deps().stop);
        loop {
            tokio::select! {
                biased;
                () = &mut node_stops => return,
                () = &mut disconnected => return,
                () = wake.notified(), if self.phase == Phase::Connected => {
                    // The client cannot respond to a ping. A write that fails or stalls ends it.
                    handle.record_activity(edge.deps().clock.now());
                    self.run_tasks(&mut link);
                }
                Some(continuation) = link.running.next() => continuation(&mut self, &mut link),
            }
        }
    }
}
