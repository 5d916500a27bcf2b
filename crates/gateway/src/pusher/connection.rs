//! The state of one connection, and the dispatch of its requests.

mod client_events;
mod prepare;
mod retry;
mod subscribe;
mod user;
mod watchers;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::limit::DEFAULT_HEARTBEAT;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::{Principal, Validity};
use fanfare_edge::session::Options;

use super::app::App;
use super::channel::Channel;
use super::decode::Request;
use super::encode;
use super::errors::{CLIENT_EVENT_REFUSED, UNAUTHORIZED};
use super::event::CLIENT_PREFIX;
use super::socket_id::SocketId;
use super::wire::PusherWire;
use crate::cluster::{Members, Watch};
use crate::socket::{Closed, Incoming, Protocol};
use prepare::Attempt;
use subscribe::Subscription;
use user::{Online, User};

/// How long a member stays after a Close frame. It is enough for a page to reload.
const GRACE_AFTER_CLOSE: Duration = Duration::from_secs(3);

type Link<'a> = crate::socket::Link<'a, Connection>;

pub(super) struct Connection {
    app: Arc<App>,
    socket: SocketId,
    /// The wall time at which the client got its socket id. None of its signatures is older.
    opened_ms: u64,
    subscriptions: Vec<Subscription>,
    user: Option<Box<User>>,
    /// Numbers the requests that need background work, so that an outdated result is recognized.
    last_serial: u64,
    /// The state of the rate limit of client events.
    client_events_spent: Duration,
}

/// The result of background work for the request with this serial.
pub(super) struct Done(u64, Work);

enum Work {
    Subscribe(Box<Attempt>),
    Count(Box<Result<(Members, Watch), Refusal>>),
    Watchlist(Box<Result<Online, Refusal>>),
}

impl Connection {
    pub(super) fn new(app: Arc<App>, socket: SocketId) -> Self {
        Self {
            app,
            socket,
            opened_ms: 0,
            subscriptions: Vec::new(),
            user: None,
            last_serial: 0,
            client_events_spent: Duration::ZERO,
        }
    }

    fn next_serial(&mut self) -> u64 {
        self.last_serial += 1;
        self.last_serial
    }

    fn principal(&self, link: &Link<'_>, user: Option<&str>) -> Result<Principal, Refusal> {
        // A signature has no time, so `check_revocations` has ruled out an old one.
        let validity = Validity {
            issued_ms: user.map(|_| link.edge().deps().clock.wall_ms()),
            ..Validity::default()
        };
        let (grants, client) = (
            self.app.client_grants.clone(),
            link.control().principal()?.client,
        );
        link.edge()
            .access()
            .principal(user, grants, validity, client)
    }

    /// Refuses a signature if its user or its channel's tenant was revoked during this connection. An
    /// old signature equals a new one, so the client must reconnect and ask its backend again.
    fn check_revocations(
        &self,
        link: &Link<'_>,
        user: Option<&str>,
        channel: &Channel,
    ) -> Result<(), Refusal> {
        let check = |issued_ms| {
            let validity = Validity {
                issued_ms: Some(issued_ms),
                ..Validity::default()
            };
            let rights = validity.permit_rights(user.map(Arc::from), channel.topic());
            link.edge().access().check_still_valid(&rights)
        };
        if check(self.opened_ms).is_ok() {
            return Ok(());
        }
        check(link.edge().deps().clock.wall_ms())?;
        let why = "the signature may be older than a revocation: reconnect for a new one";
        Err(Refusal::new(Code::SessionExpired, why))
    }

    fn handle(&mut self, link: &mut Link<'_>, request: Request) {
        match request {
            Request::Ping => send(link, encode::pong()),
            Request::Pong => {}
            Request::Subscribe(request) => self.subscribe(link, &request),
            Request::Unsubscribe(request) => {
                if let Ok(channel) = Channel::parse(self.app.id(), &request.channel) {
                    self.unsubscribe(link, &channel);
                }
            }
            Request::SignIn(request) => {
                if let Err(why) = self.sign_in(link, &request) {
                    fail(link, Some(UNAUTHORIZED), why);
                }
            }
            Request::ClientEvent(frame) => {
                if let Err(why) = self.send_client_event(link, frame) {
                    refuse(link, Some(CLIENT_EVENT_REFUSED), &why);
                }
            }
        }
    }
}

impl Protocol for Connection {
    type Wire = PusherWire;
    type Done = Done;

    fn open(&mut self, link: &mut Link<'_>) {
        self.opened_ms = link.edge().deps().clock.wall_ms();
        let options = Options {
            heartbeat: DEFAULT_HEARTBEAT,
            fixed_heartbeat: false,
            // The user's channel does not count against the limit.
            extra_topics: 1,
            name: Some(self.socket.to_string()),
        };
        let principal = self.principal(link, None);
        match principal.and_then(|principal| link.control().open(&principal, options)) {
            Ok(()) => send(link, encode::established(self.socket)),
            Err(why) => link.control().disconnect(why),
        }
    }

    fn receive(&mut self, link: &mut Link<'_>, message: Incoming) {
        if let Err(why) = link.pace() {
            return link.control().disconnect(why);
        }
        let malformed = |why: &str| Refusal::new(Code::ProtocolError, why);
        match message {
            Incoming::Data(message) => match Request::decode(&message) {
                Ok(request) => self.handle(link, request),
                Err(why) => refuse(link, None, &malformed(&why.detail)),
            },
            Incoming::Binary => refuse(link, None, &malformed("a message must be text")),
            Incoming::TooLarge { start, limit } => {
                let is_client_event = String::from_utf8_lossy(&start).contains(CLIENT_PREFIX);
                let why = format!("a message can have at most {limit} bytes");
                let why = Refusal::new(Code::PayloadTooLarge, why);
                refuse(link, is_client_event.then_some(CLIENT_EVENT_REFUSED), &why);
            }
        }
    }

    fn done(&mut self, link: &mut Link<'_>, Done(serial, work): Done) {
        match work {
            Work::Subscribe(attempt) => self.on_prepared(link, serial, *attempt),
            Work::Count(result) => self.on_counted(link, serial, *result),
            Work::Watchlist(result) => self.on_online(link, serial, *result),
        }
    }

    fn woken(&mut self, link: &mut Link<'_>) {
        for (serial, why) in link
            .handle()
            .with_wire(|wire| std::mem::take(&mut wire.lost))
        {
            self.fail_subscription(link, serial, why);
        }
    }

    fn closed(&mut self, how: Closed) {
        let of_user = self.user.take().and_then(|user| user.membership);
        let of_channels = self
            .subscriptions
            .drain(..)
            .filter_map(|one| one.membership);
        for mut membership in of_channels.chain(of_user) {
            if matches!(how, Closed::ByClient) {
                membership.set_grace(GRACE_AFTER_CLOSE);
            }
        }
    }
}

fn send(link: &Link<'_>, frames: Bytes) {
    link.handle().write(|wire| wire.push(frames));
}

/// Records a refusal and sends it as `pusher:error`. The connection stays open.
fn refuse(link: &Link<'_>, code: Option<u16>, why: &Refusal) {
    link.control().refused(why.topic.as_ref(), why);
    send(link, encode::error(code, &why.detail));
}

/// Like [`refuse`], but a temporary failure closes the connection, because clients repeat a request
/// only when they reconnect.
fn fail(link: &Link<'_>, code: Option<u16>, why: Refusal) {
    match why.is_retryable() || why.code == Code::SessionExpired {
        true => link.control().disconnect(why),
        false => refuse(link, code, &why),
    }
}
