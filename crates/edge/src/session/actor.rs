//! A session's life: hello, subscribe, publish, refresh, heartbeat, the end. Messages to the subscriber do not pass
//! through it.

mod credentials;
mod presence;
mod publish;
mod subscribe;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::level;
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::session::{Due, Limits, Session};
use fanfare_protocol::json::client_frame::{BadFrame, ClientFrame, Subscribe};
use fanfare_protocol::json::server_frame::{
    DATA_AGE, IN_ORDER, PRESENCE, ServerFrame, Unsubscribed, Welcome, WelcomeLimits,
};
use tokio::sync::oneshot;

use super::common::Common;
use super::delivery::SessionOutput;
use super::mailbox::{Address, Hear, Wait};
use super::messages::{Lost, Msg, Permit};
use super::wire::SessionEvent;
use crate::presence::Visits;
use crate::publish::PublishStream;
use crate::sessions::opening::Opening;
use crate::sessions::vitals::Vitals;

/// Where a session is told something.
pub(crate) type SessionRef = Address<State>;

pub(crate) struct Args {
    pub(crate) common: Common,
    pub(crate) output: Arc<dyn SessionOutput>,
    pub(crate) vitals: Arc<Vitals>,
    /// The name of the session.
    pub(crate) name: String,
    pub(crate) opening: Opening,
    pub(crate) lost: Lost,
}

pub(crate) struct State {
    common: Common,
    output: Arc<dyn SessionOutput>,
    vitals: Arc<Vitals>,
    control: Session,
    name: String,
    /// Of `hello`, else of the URL: for the first `subscribe` of a topic that has none of its own.
    /// A topic's position goes once it was answered: what follows it would come again.
    cursor: Option<Cursor>,
    permits: BTreeMap<u64, Permit>,
    /// Attachments on their way: an answer with another serial is an old one's.
    attaching: BTreeMap<TopicName, u64>,
    serial: u64,
    /// Serials of attachments that a `refresh` has disallowed while they were on their way.
    disallowed: BTreeSet<u64>,
    stream: Option<Arc<PublishStream>>,
    /// Each with its `id`, and whether it is `in_order`.
    drafts: VecDeque<(u64, Draft, bool)>,
    /// Held while a connection that has ended waits for `drafts` to become empty.
    closing: Option<oneshot::Sender<()>>,
    /// Topics that it has joined; most sessions have none.
    visits: Option<Box<Visits>>,
    over: bool,
}

/// Begins a session.
pub(crate) fn begin(args: Args) -> SessionRef {
    let deps = &args.common.state.deps;
    let (tasks, stop) = (deps.tracker.apart(), deps.stop.clone());
    Address::begin(tasks, stop, |myself| State::new(myself, args))
}

impl Hear for State {
    type Msg = Msg;

    fn hear(&mut self, myself: &SessionRef, msg: Msg) -> Option<Wait<Self>> {
        self.common.state.deps.tracker.trial();
        if self.over {
            if matches!(msg, Msg::Tick) {
                self.leave();
            }
            return None;
        }
        match msg {
            Msg::Frame(frame, permit) => match self.newer_keys(&frame) {
                // Its token was signed with a key that is not known yet.
                Some(keys) => {
                    let then = |state: &mut Self, me: &SessionRef| state.frame(me, *frame, permit);
                    return Some((keys, Box::new(then)));
                }
                None => self.frame(myself, *frame, permit),
            },
            Msg::Bad(bad, _permit) => self.bad(bad),
            Msg::Attached {
                serial,
                id,
                topic,
                result,
            } => self.attached(serial, id, &topic, result),
            Msg::Room(room) => self.room(myself, room),
            Msg::Published { id, result } => self.published(id, result),
            Msg::Closing(done) => self.closing = Some(done).filter(|_| !self.drafts.is_empty()),
            Msg::Lost(sub, why) => self.lost(sub, why),
            Msg::Tick => self.tick(),
            Msg::End(why) => self.end(why),
        }
        None
    }

    /// One session's failure is its own: it is closed, the others go on.
    fn failed(&mut self) {
        self.end(Refusal::new(Code::Internal, Code::Internal.title()));
    }
}

impl State {
    fn new(myself: &SessionRef, args: Args) -> Self {
        let Args {
            common,
            output,
            vitals,
            name,
            opening,
            lost,
        } = args;
        let me = myself.downgrade();
        lost.set(move |msg| {
            // A session that is gone has lost all its topics.
            me.tell(msg);
        });
        let config = &common.state.config.sessions;
        let limits = Limits {
            topics: config.topics,
            in_flight: config.ws_in_flight,
            hello: config.hello_timeout,
            stall: config.write_stall,
        };
        let now = common.state.deps.clock.now();
        let rights = opening.bearer.rights;
        let control = Session::new(now, limits, opening.heartbeat, opening.open, rights);
        let mut state = Self {
            common,
            output,
            vitals,
            control,
            name,
            cursor: opening.cursor,
            permits: BTreeMap::new(),
            attaching: BTreeMap::new(),
            serial: 0,
            disallowed: BTreeSet::new(),
            stream: None,
            drafts: VecDeque::new(),
            closing: None,
            visits: opening.visits,
            over: false,
        };
        state.on_joins_changed();
        let count = opening.attached.len();
        for (number, one) in (1..).zip(opening.attached) {
            state.control.on_subscribe(&one.topic).ok();
            state.is_let_in_to(&one.topic);
            state.deliver(None, one, number == count);
        }
        if opening.requests.is_empty() {
            return state;
        }
        let mut requests = opening.requests.into_iter();
        match requests.try_for_each(|request| state.request(myself, None, request)) {
            Ok(()) => state.welcome(None),
            Err(refusal) => state.end(refusal),
        }
        state
    }

    fn frame(&mut self, myself: &SessionRef, frame: ClientFrame, permit: Permit) {
        let (id, publish) = match &frame {
            ClientFrame::Hello(hello) => return self.hello(hello),
            ClientFrame::Subscribe(Subscribe { id, .. })
            | ClientFrame::Unsubscribe { id, .. }
            | ClientFrame::Join { id, .. }
            | ClientFrame::Leave { id, .. }
            | ClientFrame::Refresh { id, .. } => (Some(*id), false),
            ClientFrame::Publish { id, .. } => (Some(*id), true),
            ClientFrame::Ping { id } => (*id, false),
        };
        if let Err(refusal) = self.control.on_request(id) {
            if !self.control.is_open() {
                return self.end(refusal);
            }
            let refusal = if publish {
                refusal.as_publish()
            } else {
                refusal
            };
            return self.tell_error(id, refusal);
        }
        if let Some(id) = id {
            self.permits.insert(id, permit);
        }
        match frame {
            ClientFrame::Hello(_) => {}
            ClientFrame::Subscribe(subscribe) => self.subscribe(myself, subscribe),
            ClientFrame::Unsubscribe { id, topic } => match self.control.on_unsubscribe(&topic) {
                Ok(()) => {
                    self.attaching.remove(&topic);
                    self.output.end(&topic);
                    let end = Unsubscribed::new(Some(id), topic, None);
                    self.answer(Some(id), ServerFrame::Unsubscribed(end));
                }
                Err(refusal) => {
                    // Cursors may keep its place, because it was refused for a moment.
                    self.output.end(&topic);
                    self.refuse(Some(id), refusal);
                }
            },
            ClientFrame::Publish {
                id,
                draft,
                in_order,
            } => {
                self.drafts.push_back((id, draft, in_order));
                if self.drafts.len() == 1 {
                    self.make_room(myself);
                }
            }
            ClientFrame::Join { id, join } => self.join(id, join),
            ClientFrame::Leave { id, topic } => self.leave_topic(id, topic),
            ClientFrame::Refresh { id, token } => {
                match self.common.state.access.rights_of_token(&token) {
                    Ok(rights) => self.refresh(id, rights),
                    // The old one still counts.
                    Err(refusal) => self.refuse(Some(id), refusal.field("token")),
                }
            }
            ClientFrame::Ping { id } => self.answer(id, ServerFrame::Pong { id }),
        }
    }

    fn bad(&mut self, BadFrame { id, refusal, fatal }: BadFrame) {
        if fatal || !self.control.is_open() {
            self.end(refusal);
        } else {
            self.tell_error(id, refusal);
        }
    }

    fn welcome(&mut self, id: Option<u64>) {
        // Nodes of older releases know nothing of them.
        let features = [
            (IN_ORDER, level::KEEPS_ORDER),
            (PRESENCE, level::PRESENCE),
            (DATA_AGE, level::PRESENCE),
        ];
        let now = self.common.state.deps.view.borrow().level;
        let features = features.into_iter().filter(|(_, from)| now >= *from);
        self.vitals.open.store(true, Ordering::Relaxed);
        self.tell(ServerFrame::Welcome(Welcome {
            id,
            session: self.name.clone(),
            node: self.common.state.node_name(),
            heartbeat_ms: u64::try_from(self.control.heartbeat().as_millis()).unwrap_or(u64::MAX),
            expires_in_ms: self.expires_in_ms(),
            limits: WelcomeLimits::from(&self.common.state.limits()),
            features: features.map(|(name, _)| name.to_owned()).collect(),
        }));
    }

    fn tick(&mut self) {
        self.vitals.ticked.store(false, Ordering::Release);
        let now = self.common.state.deps.clock.now();
        let pulse = self.vitals.pulse(&*self.output);
        match self.control.on_tick(now, pulse) {
            Due::Close(code) => {
                self.end(Refusal::new(code, code.title()));
                if code == Code::SlowConsumer {
                    self.output.close();
                    self.vitals.cut();
                }
                return;
            }
            Due::Heartbeat => self.output.say(&SessionEvent::Heartbeat),
            Due::Nothing => {}
        }
        let access = &self.common.state.access;
        if let Err(over) = access.check_still(self.control.rights()) {
            self.end(over);
        }
    }

    /// The last word was said. A client that does not take even that is not waited for.
    fn leave(&self) {
        self.vitals.ticked.store(false, Ordering::Release);
        let now = self.common.state.deps.clock.now();
        let stall = self.common.state.config.sessions.write_stall;
        let stuck = self.output.pulse().stuck;
        if stuck.is_some_and(|then| now.saturating_sub(then) >= stall) {
            self.output.close();
            self.vitals.cut();
        }
    }

    fn tell(&self, frame: ServerFrame) {
        self.output.say(&SessionEvent::Answer(frame));
    }

    fn tell_error(&self, id: Option<u64>, refusal: Refusal) {
        let problem = refusal.into();
        self.tell(ServerFrame::Error { id, problem });
    }

    fn answer(&mut self, id: Option<u64>, frame: ServerFrame) {
        self.tell(frame);
        self.answered(id);
    }

    fn answered(&mut self, id: Option<u64>) {
        self.control.on_answered(id);
        if let Some(id) = id {
            self.permits.remove(&id);
        }
        // An empty map keeps the memory of its last rows.
        if self.permits.is_empty() {
            self.permits = BTreeMap::new();
        }
        if self.attaching.is_empty() {
            self.attaching = BTreeMap::new();
        }
    }

    fn refuse(&mut self, id: Option<u64>, refusal: Refusal) {
        self.tell_error(id, refusal);
        self.answered(id);
    }

    /// The session is over: its last word, and whoever runs its connection is told.
    fn end(&mut self, why: Refusal) {
        self.over = true;
        self.visits = None;
        self.closing = None;
        let cursor = self.output.cursor();
        self.output.say(&SessionEvent::Disconnect { why, cursor });
        self.vitals.ended.notify_one();
    }
}
