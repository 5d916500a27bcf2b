//! The actor that handles a session's commands, heartbeats and end. Delivered messages do not pass
//! through it.

mod calls;
mod credentials;
mod patterns;
mod presence;
mod publish;
mod subscribe;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_core::activity::session_id;
use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::session::{Due, Limits, Session};
use tokio::sync::oneshot;

use super::command::{BadCommand, Command};
use super::common::Common;
use super::delivery::SessionOutput;
use super::event::{Event, Welcome};
use super::mailbox::{Address, Handler, Wait};
use super::messages::{Lost, Msg, Permit};
use crate::memberships::Memberships;
use crate::publish::PublishStream;
use crate::session::opening::Opening;
use crate::session::stats::SessionStats;
pub use calls::Options;

/// The address of a session's actor.
pub(crate) type SessionRef = Address<State>;

pub(crate) struct Args {
    pub(crate) common: Arc<Common>,
    pub(crate) output: Arc<dyn SessionOutput>,
    pub(crate) stats: Arc<SessionStats>,
    /// The session's number on this node.
    pub(crate) number: u64,
    pub(crate) opening: Opening,
    pub(crate) lost: Lost,
}

/// The actor's state. Every idle session has one, so fields that are large and usually absent are
/// boxed.
pub(crate) struct State {
    common: Arc<Common>,
    output: Arc<dyn SessionOutput>,
    stats: Arc<SessionStats>,
    control: Session,
    number: u64,
    /// The cursor from `hello` or the URL. A `subscribe` command without a cursor of its own
    /// resumes from this one. A topic's position is removed once it has been used, because
    /// subscribing to the topic again would otherwise repeat messages.
    cursor: Option<Box<Cursor>>,
    /// True if the client wants a cursor with every delivery.
    cursors: bool,
    /// The semaphore permit of each command that has no response yet, by the command's ID. Holding
    /// the permits limits the number of commands in flight.
    permits: BTreeMap<u64, Permit>,
    /// The topics that are being attached, each with the serial number of that attempt. A result
    /// with another number belongs to an attempt that was cancelled, and is not used.
    attaching: BTreeMap<TopicName, u64>,
    serial: u64,
    /// The serial numbers of cancelled attempts to attach, for topics that a `refresh` has made
    /// forbidden. The `subscribe` commands of these attempts fail with `forbidden`.
    disallowed: BTreeSet<u64>,
    stream: Option<Arc<PublishStream>>,
    /// The client's publishes that wait for the admission queue, in order.
    drafts: VecDeque<publish::WaitingDraft>,
    /// After the client has closed the connection, the transport waits until this sender is
    /// dropped. The actor drops the sender once `drafts` is empty.
    closing: Option<oneshot::Sender<()>>,
    /// The joined topics. Most sessions have none.
    memberships: Option<Box<Memberships>>,
    /// The users that an adapter has named for this session with
    /// [`Control::attribute_to`](super::Control::attribute_to). Revoking any of these users ends
    /// the session.
    named: Box<[calls::Named]>,
    over: bool,
}

/// Starts a session's actor.
pub(crate) fn begin(args: Args) -> SessionRef {
    let deps = &args.common.state.deps;
    let (tasks, stop) = (deps.tracker.without_panic_handler(), deps.stop.clone());
    let admission = deps.admission.clone();
    Address::begin(tasks, admission, stop, |myself| State::new(myself, args))
}

impl Handler for State {
    type Msg = Msg;

    fn handle(&mut self, myself: &SessionRef, msg: Msg) -> Option<Wait<Self>> {
        self.common.state.deps.tracker.fail_point();
        self.stats.claim_task();
        if self.over {
            if matches!(msg, Msg::Tick) {
                self.abort_if_stalled();
            }
            return None;
        }
        match msg {
            Msg::Command(command, permit) => match self.fetch_missing_key(&command) {
                // The command must wait until the key that signed its token has been fetched.
                Some(keys) => {
                    let then =
                        |state: &mut Self, me: &SessionRef| state.command(me, *command, permit);
                    return Some((keys, Box::new(then)));
                }
                None => self.command(myself, *command, permit),
            },
            Msg::Bad(bad, _permit) => self.bad(bad),
            Msg::Attached {
                serial,
                id,
                topic,
                result,
            } => self.attached(serial, id, &topic, result),
            Msg::PatternAttached {
                serial,
                id,
                pattern,
                result,
            } => self.pattern_attached(serial, id, &pattern, result),
            Msg::Reserved(room) => self.on_reserved(myself, room),
            Msg::Published { id, result } => self.published(id, result),
            Msg::Closing(done) => self.closing = (!self.drafts.is_empty()).then_some(done),
            Msg::Lost(sub, why) => self.lost(sub, why),
            Msg::Tick => self.tick(),
            Msg::End(why) => self.end(why),
        }
        None
    }

    fn begin_batch(&mut self) {
        self.output.cork();
    }

    fn end_batch(&mut self) {
        self.output.uncork();
    }

    /// Closes the session after a panic. Other sessions are not affected.
    fn failed(&mut self) {
        self.end(Refusal::new(Code::Internal, Code::Internal.title()));
    }
}

impl State {
    fn new(myself: &SessionRef, args: Args) -> Self {
        let Args {
            common,
            output,
            stats,
            number,
            opening,
            lost,
        } = args;
        let me = myself.downgrade();
        lost.set(move |msg| {
            // The send fails only if the session has ended, and then the message is not needed.
            me.send(msg);
        });
        let config = &common.state.config.sessions;
        let limits = Limits {
            topics: config.topics,
            in_flight: config.ws_in_flight,
            hello: config.hello_timeout,
            stall: config.write_stall,
        };
        let now = common.state.deps.clock.now();
        let rights = opening.principal.rights;
        let control = Session::new(now, limits, opening.heartbeat, opening.open, rights);
        let mut state = Self {
            common,
            output,
            stats,
            control,
            number,
            cursor: opening.cursor.map(Box::new),
            cursors: false,
            permits: BTreeMap::new(),
            attaching: BTreeMap::new(),
            serial: 0,
            disallowed: BTreeSet::new(),
            stream: None,
            drafts: VecDeque::new(),
            closing: None,
            memberships: opening.memberships,
            named: Box::default(),
            over: false,
        };
        if opening.cursors {
            state.enable_cursors();
        }
        state.update_tracer();
        state.on_joins_changed();
        let count = opening.attached.len();
        for (number, one) in (1..).zip(opening.attached) {
            state.control.on_subscribe(&one.topic).ok();
            state.count_if_open(&one.topic);
            state.deliver(None, one, number == count);
        }
        for attached in opening.attached_patterns {
            state.deliver_pattern(None, attached);
        }
        if opening.requests.is_empty() && opening.patterns.is_empty() {
            return state;
        }
        if let Err(refusal) = state.open_topics(myself, opening.requests, opening.patterns) {
            state.end(refusal);
        }
        state
    }

    fn command(&mut self, myself: &SessionRef, command: Command, permit: Permit) {
        let id = match command {
            Command::Hello(hello) => return self.hello(hello),
            Command::Subscribe { id, .. }
            | Command::Unsubscribe { id, .. }
            | Command::SubscribePattern { id, .. }
            | Command::UnsubscribePattern { id, .. }
            | Command::Publish { id, .. }
            | Command::Join { id, .. }
            | Command::Leave { id, .. }
            | Command::Refresh { id, .. } => Some(id),
            Command::Ping { id } => id,
        };
        if let Err(refusal) = self.control.on_request(id) {
            if !self.control.is_open() {
                return self.end(refusal);
            }
            let refusal = if matches!(command, Command::Publish { .. }) {
                refusal.as_publish()
            } else {
                refusal
            };
            return self.send_error(id, refusal);
        }
        if let Some(id) = id {
            self.permits.insert(id, permit);
        }
        match command {
            Command::Hello(_) => {}
            Command::Subscribe { id, start, cursor } => {
                self.subscribe(myself, id, &start, cursor.as_ref())
            }
            Command::Unsubscribe { id, topic } => match self.control.on_unsubscribe(&topic) {
                Ok(()) => {
                    self.attaching.remove(&topic);
                    self.output.end(&topic);
                    let (id, why) = (Some(id), None);
                    self.respond(id, Event::Unsubscribed { id, topic, why });
                }
                Err(refusal) => {
                    // The topic is not subscribed, but the cursor may still have its position from
                    // a subscription that failed with a temporary error. Remove that position.
                    self.output.end(&topic);
                    self.refuse(Some(id), refusal);
                }
            },
            Command::Publish {
                id,
                draft,
                in_order,
            } => self.publish(myself, id, draft, in_order),
            Command::SubscribePattern {
                id,
                pattern,
                cursor,
            } => match self.authorize_pattern(&pattern) {
                Ok(serial) => {
                    self.attach_pattern(myself, serial, Some(id), pattern, cursor.as_ref())
                }
                Err(refusal) => self.refuse(Some(id), refusal),
            },
            Command::UnsubscribePattern { id, pattern } => {
                self.unsubscribe_pattern(Some(id), pattern)
            }
            Command::Join { id, join } => self.join(id, join),
            Command::Leave { id, topic } => self.leave_topic(id, topic),
            Command::Refresh { id, token } => {
                match self.common.state.access.rights_of_token(&token) {
                    Ok(rights) => self.refresh(id, rights),
                    // The new token is invalid. The session continues with its old token.
                    Err(refusal) => {
                        // If the session has a subject, the error below goes into that subject's
                        // trace. An anonymous session has no trace, so record the refusal under the
                        // subject that the token names.
                        if self.control.rights().subject.is_none() {
                            self.trace_refusal(Some(&token), &refusal);
                        }
                        self.refuse(Some(id), refusal.field("token"));
                    }
                }
            }
            Command::Ping { id } => {
                let wall_ms = self.common.state.deps.clock.wall_ms();
                self.respond(id, Event::Pong { id, wall_ms });
            }
        }
    }

    fn enable_cursors(&mut self) {
        self.cursors = true;
        self.output.enable_cursors();
    }

    fn bad(&mut self, BadCommand { id, refusal, fatal }: BadCommand) {
        if fatal || !self.control.is_open() {
            self.end(refusal);
        } else {
            self.send_error(id, refusal);
        }
    }

    fn welcome(&mut self, id: Option<u64>) {
        self.stats.open.store(true, Ordering::Relaxed);
        let state = &self.common.state;
        let level = state.deps.view.borrow().level;
        let (grants, frame) = (
            &self.control.rights().grants,
            state.config.sessions.ws_frame,
        );
        let sizes = state.publisher.size_limits(grants, frame);
        self.output.send(Event::Welcome(Welcome {
            id,
            session: session_id(state.deps.node, self.number),
            node: state.node_name(),
            heartbeat: self.control.heartbeat(),
            expires_in_ms: self.expires_in_ms(),
            level,
            max_topics: state.config.sessions.topics,
            max_frame: sizes.frame,
            max_payload: sizes.payload,
            max_in_flight: state.config.sessions.ws_in_flight,
            wall_ms: state.deps.clock.wall_ms(),
        }));
    }

    fn tick(&mut self) {
        self.stats.ticked.store(false, Ordering::Release);
        let now = self.common.state.deps.clock.now();
        let pulse = self.stats.pulse(&*self.output);
        match self.control.on_tick(now, pulse) {
            Due::Close(code) => {
                self.end(Refusal::new(code, code.title()));
                if code == Code::SlowConsumer {
                    self.output.abort();
                }
                return;
            }
            Due::Heartbeat => self.output.heartbeat(),
            Due::Nothing => {}
        }
        let (access, rights) = (&self.common.state.access, self.control.rights());
        // After a restore from backup, a cluster refuses everyone but administrators for a while.
        // Skip that check until `hello` has arrived, because `hello` may bring an administrator's
        // token. The credential is checked in either case.
        let valid = if self.control.is_open() {
            access.check_still_valid(rights)
        } else {
            access.check_credential(rights)
        };
        if let Err(over) = valid.and_then(|()| self.check_named()) {
            return self.end(over);
        }
        self.check_permits();
        self.stats.set_deadlines(&self.control);
    }

    /// Drops the connection of a session that has ended, if the client has read nothing for too
    /// long. The session would otherwise wait forever to flush its final event.
    fn abort_if_stalled(&self) {
        self.stats.ticked.store(false, Ordering::Release);
        let now = self.common.state.deps.clock.now();
        let stall = self.common.state.config.sessions.write_stall;
        let stuck = self.output.pulse().stuck;
        if stuck.is_some_and(|then| now.saturating_sub(then) >= stall) {
            self.output.abort();
        }
    }

    fn send_error(&self, id: Option<u64>, refusal: Refusal) {
        self.output.send(Event::Error { id, refusal });
    }

    fn respond(&mut self, id: Option<u64>, event: Event) {
        self.output.send(event);
        self.mark_responded(id);
    }

    fn mark_responded(&mut self, id: Option<u64>) {
        self.control.on_responded(id);
        if let Some(id) = id {
            self.permits.remove(&id);
        }
        // An emptied `BTreeMap` keeps some memory, so replace it to keep idle sessions small.
        if self.permits.is_empty() {
            self.permits = BTreeMap::new();
        }
        if self.attaching.is_empty() {
            self.attaching = BTreeMap::new();
        }
    }

    fn refuse(&mut self, id: Option<u64>, refusal: Refusal) {
        self.send_error(id, refusal);
        self.mark_responded(id);
    }

    /// Sends the final event, and notifies the transport.
    pub(super) fn end(&mut self, why: Refusal) {
        self.over = true;
        self.memberships = None;
        self.closing = None;
        self.output.send(Event::Disconnect { why, cursor: None });
        self.stats.ended.notify_one();
    }
}
