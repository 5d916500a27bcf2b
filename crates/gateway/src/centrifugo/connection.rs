//! The state of one connection, and the order in which its commands run.
//!
//! Subscriptions are prepared concurrently, because a client sends all of them at once. A command
//! for a channel that is being prepared waits for the result, and later commands wait behind it.

mod login;
mod prepare;
mod publish;
mod renewal;
mod requests;
mod subscribe;
mod tasks;
mod transports;

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::publish::PublishStream;
use fanfare_edge::session::{self, Control, SessionHandle};
use futures_util::future::{BoxFuture, FutureExt as _};

use super::client_id::ClientId;
use super::codec::Format;
use super::command::{Command, Connect};
use super::config::Settings;
use super::errors::{Failure, UNKNOWN_METHOD, malformed, protocol_error};
use super::proxy::Caller;
use super::reply::{Body, ClientInfo, Empty, Reply};
use super::single_connection::Seat;
use super::token::Verifier;
use super::wire::CentrifugoWire;
use crate::Gateway;
use crate::socket::{self, Closed, Incoming, Protocol};
use renewal::Leases;
use subscribe::{Pending, Subscription};

type Link<'a> = dyn Transport + 'a;
type Work = BoxFuture<'static, Continuation>;
/// What remains to be done once a future has completed.
type Continuation = Box<dyn FnOnce(&mut Connection, &mut Link<'_>) + Send>;

/// What a connection needs from its WebSocket or event stream. [`socket::Link`] describes the methods.
pub(super) trait Transport {
    fn gateway(&self) -> &Gateway;
    fn control(&self) -> Control<CentrifugoWire>;
    fn handle(&self) -> &SessionHandle<CentrifugoWire>;
    fn spawn(&mut self, work: Work);
    fn spawn_exclusive(&mut self, work: Work);
    /// Lets further messages be as large as the client's grants allow.
    fn allow_granted_sizes(&mut self);
    fn pace(&mut self) -> Result<(), Refusal>;
    fn submit(&mut self, command: session::Command);

    fn edge(&self) -> &Edge {
        self.gateway().edge()
    }
}

pub(super) struct Connection {
    settings: Arc<Settings>,
    /// `None` if the node has no proxies.
    caller: Option<Box<Caller>>,
    format: Format,
    id: ClientId,
    phase: Phase,
    /// Empty for an anonymous client.
    user: Arc<str>,
    /// The connection token's `info`.
    info: Bytes,
    /// False if the client does not subscribe again after an `unsubscribe` push that asks for it.
    resubscribes: bool,
    subscriptions: Vec<Subscription>,
    pending: Vec<Pending>,
    /// The number of history, presence and RPC requests in progress.
    reads: u8,
    /// Orders the publications that no grant allows.
    publishes: Option<Box<PublishStream>>,
    /// Lets the user's next connection close this one.
    seat: Option<Box<Seat>>,
    /// `None` until a refresh proxy has something to extend.
    leases: Option<Box<Leases>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    New,
    /// `connect` is in progress, or has failed.
    Connecting,
    Connected,
}

impl Protocol for Connection {
    type Wire = CentrifugoWire;
    type Done = Continuation;

    fn receive(&mut self, link: &mut socket::Link<'_, Self>, message: Incoming) {
        let command = match message {
            Incoming::Data(data) if self.format.is_unidirectional() => {
                if let Err(why) = self.admit_unidirectional(link, &data) {
                    link.control().disconnect(why);
                }
                return;
            }
            Incoming::Data(mut data) => self
                .format
                .take_command(&mut data)
                .inspect(|_| link.unread(data)),
            Incoming::TooLarge { limit, .. } => Err(Refusal::new(
                Code::PayloadTooLarge,
                format!("a message can have at most {limit} bytes"),
            )),
            Incoming::Binary => unreachable!("the endpoint passes binary messages on as data"),
        };
        if let Err(why) = command.and_then(|command| self.admit(link, command)) {
            link.control().disconnect(why);
        }
    }

    fn done(&mut self, link: &mut socket::Link<'_, Self>, continuation: Continuation) {
        continuation(self, link);
    }

    fn woken(&mut self, link: &mut socket::Link<'_, Self>) {
        self.run_tasks(link);
    }

    fn closed(&mut self, _: Closed) {
        self.subscriptions.clear();
        self.seat = None;
    }
}

impl Connection {
    pub(super) fn new(
        settings: Arc<Settings>,
        caller: Option<Caller>,
        format: Format,
        id: ClientId,
    ) -> Self {
        Self {
            settings,
            caller: caller.map(Box::new),
            format,
            id,
            phase: Phase::New,
            user: Arc::default(),
            info: Bytes::new(),
            resubscribes: true,
            subscriptions: Vec::new(),
            pending: Vec::new(),
            reads: 0,
            publishes: None,
            seat: None,
            leases: None,
        }
    }

    /// Starts a command if it is allowed in this phase. An error closes the connection.
    fn admit(&mut self, link: &mut Link<'_>, mut command: Command) -> Result<(), Refusal> {
        // After a failed `connect`, errors would end the client's subscriptions for good.
        if self.phase == Phase::Connecting
            || command.send.is_some()
            || command == Command::default()
        {
            link.pace().ok();
            return Ok(());
        }
        match (self.phase == Phase::New, command.connect.take()) {
            _ if command.id == 0 => Err(protocol_error("a command needs an `id`")),
            (true, Some(request)) => self.connect(link, command.id, request),
            (true, None) => Err(protocol_error("the first command must be `connect`")),
            (false, Some(_)) => Err(protocol_error("the client is already connected")),
            (false, None) => {
                self.run_in_turn(link, command);
                Ok(())
            }
        }
    }

    /// Takes the first message as the request of `connect`, and ignores all others.
    fn admit_unidirectional(&mut self, link: &mut Link<'_>, message: &[u8]) -> Result<(), Refusal> {
        if self.phase != Phase::New {
            link.pace().ok();
            return Ok(());
        }
        let request = Connect::from_json(message)
            .map_err(|error| protocol_error(malformed("the first message", error)))?;
        self.connect(link, 0, request)
    }

    fn run_in_turn(&mut self, link: &mut Link<'_>, command: Command) {
        let topic = self
            .settings
            .naming
            .topic(command.channel().unwrap_or_default());
        if let Some(pending) = self
            .pending
            .iter_mut()
            .find(|one| topic.as_ref() == Ok(&one.topic))
        {
            return link.spawn_exclusive(then(pending.finished(), |this, link, ()| {
                this.run_in_turn(link, command)
            }));
        }
        let id = command.id;
        if let Err(failure) = self.run(link, command, topic) {
            respond(link, id, Err(failure));
        }
    }

    /// `topic` is that of [`Command::channel`].
    fn run(
        &mut self,
        link: &mut Link<'_>,
        command: Command,
        topic: Result<TopicName, Refusal>,
    ) -> Result<(), Failure> {
        let id = command.id;
        if let Some(request) = command.publish {
            // A publish that reaches the session counts against the limits for publishing instead.
            let submitted = self.publish(link, id, topic, request);
            return submitted.inspect_err(|_| drop(link.pace()));
        }
        link.pace()?;
        if let Some(request) = command.subscribe {
            let topic = self.settings.check_regex(topic?)?;
            self.subscribe(link, id, topic, request)?;
        } else if command.unsubscribe.is_some() {
            // Clients reconnect after an error here, so even an invalid channel has none.
            if let Ok(topic) = topic {
                self.remove(link, &topic);
            }
            respond(link, id, Ok(Body::Unsubscribe(Empty {})));
        } else if command.presence.is_some() || command.presence_stats.is_some() {
            let topic = self.settings.check_regex(topic?)?;
            self.presence(link, id, topic, command.presence.is_some())?;
        } else if let Some(request) = command.history {
            let topic = self.settings.check_regex(topic?)?;
            self.history(link, id, topic, request)?;
        } else if let Some(request) = command.sub_refresh {
            self.refresh_subscription(link, id, topic?, request)?;
        } else if let Some(request) = command.refresh {
            self.refresh(link, id, request.token)
                .map_err(Failure::fatal)?;
        } else if command.ping.is_some() {
            respond(link, id, Ok(Body::Ping(Empty {})));
        } else if let Some(request) = &command.rpc {
            self.rpc(link, id, request)?;
        } else {
            return Err(Failure::new(UNKNOWN_METHOD, "method not found"));
        }
        Ok(())
    }

    fn verifier(&self, link: &Link<'_>) -> Verifier {
        Verifier {
            edge: link.edge().clone(),
            settings: Arc::clone(&self.settings),
        }
    }

    fn client_info(&self, chan_info: Bytes) -> ClientInfo {
        ClientInfo {
            user: self.user.to_string(),
            client: self.id.to_string(),
            conn_info: self.info.clone(),
            chan_info,
        }
    }
}

/// Returns a future to spawn, after which `next` runs with the output of `work`.
fn then<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
    next: impl FnOnce(&mut Connection, &mut Link<'_>, T) + Send + 'static,
) -> Work {
    let work = work.map(|output| -> Continuation {
        Box::new(|connection, link| next(connection, link, output))
    });
    work.boxed()
}

fn respond(link: &Link<'_>, id: u32, result: Result<Body, Failure>) {
    let body = match result {
        Ok(body) => body,
        Err(failure) if failure.is_fatal => {
            if let Some(code) = failure.chosen_close_code() {
                link.handle()
                    .with_wire(|wire| wire.close_as = Some((failure.why.code, code)));
            }
            return link.control().disconnect(*failure.why);
        }
        Err(failure) => {
            if !failure.is_recorded {
                link.control()
                    .refused(failure.why.topic.as_ref(), &failure.why);
                link.control().depend_on_failed(link.edge(), &failure.why);
            }
            Body::Error(failure.into())
        }
    };
    link.handle()
        .write(|wire| wire.reply(&Reply::new(id, body)));
}
