//! The sessions of an edge. Each gets a resume response and then items, as far as its connection
//! has room.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Gap, LastDeletion, Page, Resumed, Since};
use fanfare_core::id::NodeId;
use fanfare_core::link::Run;
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::{Block, Follow, Next, Span, Tail};
use fanfare_core::rule::Class;
use fanfare_core::subscription::{Drained, PageOutcome, Phase, Sink, Subscription};

use crate::reads::{ReadKind, Requester};
use crate::relay::Relay;
use crate::sabotage::Sabotage;
use crate::world::World;

/// A run as the model stores and delivers it.
pub(crate) type Items = Arc<Vec<Arc<Message>>>;

/// A session of one topic.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) subscriber: usize,
    pub(crate) topic: TopicName,
    core: Subscription<Items>,
    pub(crate) wire: Wire,
    ahead_since: Option<Duration>,
    ask_leader: bool,
    /// The topic's last deletion of a message when the session began.
    deletion: LastDeletion,
    /// After an empty page, the next one is not requested before this time.
    retry_at: Duration,
    awaits_page: bool,
    pub(crate) news: bool,
}

/// The items in flight to a client.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) queue: VecDeque<SessionEvent>,
    room: usize,
    skips: bool,
}

#[derive(Debug)]
pub(crate) enum SessionEvent {
    Response(Resumed, Position),
    Message(Arc<Message>),
    Gap(Gap),
    End(Code),
}

/// How long a session waits for a lagging relay before it asks the leader.
const AHEAD: Duration = Duration::from_secs(2);
/// The delay before an empty page is requested again.
const PAUSE: Duration = Duration::from_millis(200);
/// The number of messages in a page. It is small, so that several pages are needed.
pub(crate) const PAGE: u32 = 3;

impl Session {
    fn end(&mut self, code: Code) {
        self.core.detach();
        self.wire.queue.push_back(SessionEvent::End(code));
    }
}

impl Sink<Items> for Wire {
    fn run(&mut self, span: &Span, run: &Items, skip: u32) -> u32 {
        let free = self.room.saturating_sub(self.queue.len());
        let rest = &run[skip as usize..];
        let taken = rest.len().min(free);
        let events = rest[..taken]
            .iter()
            .map(|message| SessionEvent::Message(message.clone()));
        self.queue.extend(events);
        match self.skips {
            true => span.count - skip,
            false => u32::try_from(taken).unwrap_or(0),
        }
    }

    fn gap(&mut self, gap: &Gap) -> bool {
        let free = self.queue.len() < self.room;
        if free {
            self.queue.push_back(SessionEvent::Gap(*gap));
        }
        free
    }
}

/// A relay as one session reads it: without the messages that were deleted before it began.
struct Current<'a>(&'a Relay, LastDeletion);

impl Follow<Items> for Current<'_> {
    fn next(&self, at: Position) -> Next<Items> {
        self.0.topic.next_after(at, self.1)
    }

    fn last(&self) -> Option<Position> {
        self.0.topic.last()
    }
}

impl World {
    /// Opens a session. The relay gives the resume response if it can, and otherwise the leader
    /// does.
    pub(crate) fn open(
        &mut self,
        edge: NodeId,
        subscriber: usize,
        topic: &TopicName,
        since: Since,
    ) -> u64 {
        let id = self.fresh();
        let wire = Wire {
            queue: VecDeque::new(),
            room: self.room,
            skips: self.sabotage == Some(Sabotage::SkipWhenSlow),
        };
        let session = Session {
            subscriber,
            topic: topic.clone(),
            core: Subscription::default(),
            wire,
            ahead_since: None,
            ask_leader: false,
            deletion: LastDeletion::NONE,
            retry_at: Duration::ZERO,
            awaits_page: false,
            news: false,
        };
        self.lease(edge, topic);
        let stale = self.sabotage == Some(Sabotage::LatestFromRelay);
        let state = self.edge(edge);
        state.sessions.insert(id, session);
        let relay = &state.relays[topic];
        let known = match since {
            Since::After(at) => relay.topic.resume_from(at),
            Since::Latest if stale => relay.topic.resume_latest(),
            Since::Latest | Since::Earliest | Since::Last(_) => None,
        };
        match known {
            Some(resumed) => self.begin(edge, id, Ok(resumed)),
            None => self.start_read(edge, topic, ReadKind::Resume(since), Requester::Session(id)),
        }
        id
    }

    /// Handles the resume response or its refusal.
    pub(crate) fn begin(&mut self, edge: NodeId, id: u64, result: Result<Resumed, Refusal>) {
        let Some(session) = self.edge(edge).sessions.get_mut(&id) else {
            return;
        };
        match result {
            Ok(resumed) => {
                let at = session.core.begin(&resumed);
                session.deletion = LastDeletion::from(&resumed);
                session
                    .wire
                    .queue
                    .push_back(SessionEvent::Response(resumed, at));
                session.news = true;
                let topic = session.topic.clone();
                self.lease(edge, &topic);
                if let Some(relay) = self.edge(edge).relays.get_mut(&topic) {
                    relay.members.insert(id);
                    if relay.topic.is_refused() {
                        self.lose_topic(edge, id);
                    }
                }
            }
            Err(refusal) => session.end(refusal.code),
        }
    }

    /// Ends a session whose topic is no longer available.
    pub(crate) fn lose_topic(&mut self, edge: NodeId, id: u64) {
        if let Some(session) = self.edge(edge).sessions.get_mut(&id) {
            session.end(Code::TopicNotFound);
        }
    }

    /// Offers a relay's new blocks to its sessions. `moved` is true if the tail also changed in
    /// another way afterwards.
    pub(crate) fn offer(
        &mut self,
        edge: NodeId,
        topic: &TopicName,
        blocks: &[Block<Items>],
        moved: bool,
    ) {
        let is_silent = self.sabotage == Some(Sabotage::SilentJump);
        let state = self.edge(edge);
        let Some(relay) = state.relays.get(topic) else {
            return;
        };
        for id in &relay.members {
            let Some(session) = state.sessions.get_mut(id) else {
                continue;
            };
            for block in blocks {
                session.news |= session.core.offer(block, &mut session.wire);
            }
            if moved && !(is_silent && session.core.phase() == Phase::Live) {
                session.core.leave_live_phase();
                session.news = true;
            }
        }
    }

    /// Returns true if a session's pump has work to do.
    pub(crate) fn may_drain(&self, session: &Session) -> bool {
        session.news && !session.awaits_page && session.core.phase() == Phase::Behind
    }

    /// Runs a session's pump as far as it can go.
    pub(crate) fn drain(&mut self, edge: NodeId, id: u64) {
        let now = self.now;
        let state = self.edge(edge);
        let Some(session) = state.sessions.get_mut(&id) else {
            return;
        };
        if !session.news || session.awaits_page {
            return;
        }
        session.news = false;
        let drained = match state.relays.get(&session.topic) {
            Some(relay) => session
                .core
                .drain(&Current(relay, session.deletion), &mut session.wire),
            None => session.core.drain(&Tail::default(), &mut session.wire),
        };
        let page = match drained {
            Drained::Head | Drained::Idle | Drained::Wait { ahead: false } => {
                session.ahead_since = None;
                false
            }
            Drained::Blocked => false,
            Drained::Page(_) => true,
            Drained::Wait { ahead: true } => {
                let since = *session.ahead_since.get_or_insert(now);
                session.ask_leader = true;
                now.saturating_sub(since) >= AHEAD
            }
        };
        let page = page && now >= session.retry_at;
        session.awaits_page = page;
        let topic = session.topic.clone();
        let ephemeral = session.core.policy().class == Class::Ephemeral;
        let what = ReadKind::Page {
            after: session.core.at(),
            leader: session.ask_leader || ephemeral,
        };
        if drained == Drained::Blocked {
            self.oracle.reach("session: slow");
        }
        if drained == (Drained::Wait { ahead: true }) {
            self.oracle.reach("session: ahead of its relay");
        }
        if page {
            self.start_read(edge, &topic, what, Requester::Session(id));
        }
    }

    /// Handles a page that a session requested.
    pub(crate) fn on_session_page(
        &mut self,
        edge: NodeId,
        id: u64,
        after: Position,
        leader: bool,
        result: Result<Page, Refusal>,
    ) {
        let now = self.now;
        let Some(session) = self.edge(edge).sessions.get_mut(&id) else {
            return;
        };
        (session.awaits_page, session.news) = (false, true);
        if session.core.at() != after {
            return;
        }
        let page = match result {
            Ok(page) if !session.deletion.outdates_page(&page) => page,
            Err(refusal) if refusal.code == Code::TopicNotFound => {
                return self.lose_topic(edge, id);
            }
            Ok(_) | Err(_) => {
                session.ask_leader = true;
                session.retry_at = now + PAUSE;
                return;
            }
        };
        let run = Run {
            after: page.gap.map_or(after, |gap| gap.to),
            messages: page.messages.clone(),
        };
        let run = Span::of(&run).map(|span| (span, Items::new(run.messages)));
        let paged = session.core.on_page(&page, run);
        match paged {
            PageOutcome::Progress => (session.ask_leader, session.ahead_since) = (false, None),
            PageOutcome::Nothing => {
                session.ask_leader = true;
                if leader {
                    session.retry_at = now + PAUSE;
                }
            }
        }
        self.oracle.reach(match paged {
            PageOutcome::Progress => "session: page",
            PageOutcome::Nothing => "session: page in vain",
        });
    }

    /// Rechecks stalled sessions.
    pub(crate) fn tick_sessions(&mut self, edge: NodeId) {
        let now = self.now;
        for session in self.edge(edge).sessions.values_mut() {
            let late = |since: Duration| now.saturating_sub(since) >= AHEAD;
            let rested = session.retry_at > Duration::ZERO && now >= session.retry_at;
            session.news |= session.ahead_since.is_some_and(late) || rested;
        }
    }

    /// Removes a session.
    pub(crate) fn close(&mut self, edge: NodeId, id: u64) {
        let state = self.edge(edge);
        if let Some(session) = state.sessions.remove(&id)
            && let Some(relay) = state.relays.get_mut(&session.topic)
        {
            relay.members.remove(&id);
        }
    }

    /// Returns true if a session is live, which means that it is at the head.
    pub(crate) fn is_live(&self, edge: NodeId, id: u64) -> bool {
        let session = self.nodes[&edge].edge.sessions.get(&id);
        session.is_some_and(|session| session.core.phase() == Phase::Live)
    }
}
