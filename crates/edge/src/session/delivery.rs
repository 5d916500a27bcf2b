//! The delivery state of one session: subscriptions and the wire, behind one small lock. Whoever
//! has news drains under it: the relay for a topic at head, the pump for all else.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Answer, Page, Policy, Resumed};
use fanfare_core::link::Run;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::Span;
use fanfare_core::session::IoTimes;
use fanfare_core::subscription::{PageOutcome, Subscription};
use fanfare_host::{Clock, Counter};
use parking_lot::{Mutex, MutexGuard};

use super::event::Event;
use super::held::Held;
pub(crate) use super::locked::SessionStatus;
use super::locked::{AHEAD, DrainResult, SPARE_PLACES, State, Sub};
use super::pager::{Pager, Want};
use super::sink::{Counts, Source};
use super::wire::{Flush, Wire};
use crate::relay::{Block, EdgeRun, LiveReader};
use crate::state::EdgeState;

/// Pages and drains of one turn of the pump before others get the processor.
const TURNS: usize = 16;

/// A session's delivery as its actor sees it, whatever the wire.
pub(crate) trait SessionOutput: LiveReader {
    /// Says something that is no item. After [`Event::Disconnect`] nothing is said any more.
    fn send(&self, event: Event);
    /// The answer to an attachment: says it, with the session's cursor if `with_cursor`, then delivers.
    fn begin(
        self: Arc<Self>,
        id: Option<u64>,
        topic: &TopicName,
        source: Source,
        resumed: &Resumed,
        with_cursor: bool,
    );
    /// A position was presented for a topic: cursors carry it until the topic has its answer.
    fn present(&self, topic: &TopicName, at: Position);
    /// No item of the topic is said any more, and no cursor has it. False if it had no answer yet.
    fn end(&self, topic: &TopicName) -> bool;
    /// No item of the topic is said any more, and cursors keep its place: its client will come back to it.
    fn leave(&self, topic: &TopicName);
    /// The topic of a subscription that a relay speaks of.
    fn topic_of(&self, id: u64) -> Option<TopicName>;
    /// Where the session stands.
    fn cursor(&self) -> Option<String>;
    /// When it last said something; a subscription that waits in vain is looked at.
    fn pulse(&self) -> IoTimes;
    /// Messages that it has not got.
    fn lag(&self) -> u64;
    /// Nothing is said any more; all topics are let go.
    fn close(&self);
    /// Closes the session and aborts the wire of a client that has stopped reading.
    fn abort(&self);
    /// Sends a cursor with every delivery from now on.
    fn enable_cursors(&self);
    /// Messages delivered.
    fn delivered(&self) -> u64;
    /// Where it stands, with at most so many topics by name; `None`: it has not the topic that is
    /// wanted.
    fn status(&self, wanted: Option<&TopicName>, named: usize) -> Option<SessionStatus>;
    /// The code it ended by, if by one.
    fn ended_by(&self) -> Option<Code>;
}

/// Told of a subscription that the relay lost, and why.
type OnLost = Box<dyn Fn(u64, &Refusal) + Send + Sync>;

/// One session's delivery.
pub(crate) struct Delivery<W> {
    state: Mutex<State<W>>,
    clock: Arc<dyn Clock>,
    /// Called when the relay loses a topic.
    on_lost: OnLost,
    counts: Counts,
    ended_by: Mutex<Option<Code>>,
}

/// What was on the wire, and where the session stands behind it.
pub(crate) struct Taken<T> {
    pub(crate) wire: T,
    pub(crate) cursor: String,
    pub(crate) positions: Vec<(TopicName, Position)>,
    /// Every subscription has all there is.
    pub(crate) at_head: bool,
}

/// What the pump is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pumped {
    /// News.
    Idle,
    /// Room on the wire.
    Blocked,
    /// Nothing: the session is over and all is with the transport.
    Over,
    /// The other end is gone.
    Broken,
}

impl<W: Wire> Delivery<W> {
    /// A session that says nothing yet. `cursor`: positions that were presented, carried until
    /// their topics have their answers. `on_lost`: told of topics that the relay lost.
    pub(crate) fn new(
        wire: W,
        cursor: Cursor,
        edge: &EdgeState,
        on_lost: impl Fn(u64, &Refusal) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let EdgeState { deps, config, .. } = edge;
        let (clock, metrics) = (deps.clock.clone(), deps.metrics.clone());
        let sent = clock.now();
        let state = State {
            subs: Vec::new(),
            wire,
            cursor,
            places: config.sessions.topics + SPARE_PLACES,
            cursors: false,
            waker: None,
            news: false,
            over: false,
            next_sub: 0,
            sent,
            stuck: None,
            held: Held::new(metrics.clone()),
        };
        Arc::new(Self {
            state: Mutex::new(state),
            clock,
            on_lost: Box::new(on_lost),
            counts: Counts {
                delivered: Counter::default(),
                metrics,
                waiting: config.sessions.waiting_bytes,
            },
            ended_by: Mutex::default(),
        })
    }

    /// Brings all that can be brought, as far as the wire takes it. Wakes `cx` when there is news.
    pub(crate) fn poll_pump(&self, cx: &mut Context<'_>, fetch: &mut Pager) -> Pumped {
        for _ in 0..TURNS {
            let now = self.clock.now();
            let mut state = self.state.lock();
            // Cleared before looking: news that comes after this wakes again.
            state.news = false;
            if !state
                .waker
                .as_ref()
                .is_some_and(|waker| waker.will_wake(cx.waker()))
            {
                state.waker = Some(cx.waker().clone());
            }
            match state.flush(now, &self.counts) {
                Flush::Broken => return Pumped::Broken,
                Flush::Clear if state.over => return Pumped::Over,
                // Where something waits all the time there would be no turn for the others.
                Flush::Pending if state.over || !state.wire.has_room() => return Pumped::Blocked,
                Flush::Clear | Flush::Pending => {}
            }
            let DrainResult { wanted, blocked } = state.drain(now, &self.counts);
            if let Some(want) = wanted {
                let sub = want.sub;
                if fetch.start(want) {
                    state.served(sub);
                }
            }
            let flush = state.flush(now, &self.counts);
            drop(state);
            if flush == Flush::Broken {
                return Pumped::Broken;
            }
            // Also while the wire waits: a topic that needs pages has its turn beside a busy one.
            let page = fetch.poll(cx);
            match (page, flush) {
                (Poll::Ready((want, result)), _) => self.on_page(&want, result),
                (Poll::Pending, Flush::Pending | Flush::Broken) => return Pumped::Blocked,
                // The wire took all of it at once, so nobody else will say that there is room.
                (Poll::Pending, Flush::Clear) if blocked => {}
                (Poll::Pending, Flush::Clear) => return Pumped::Idle,
            }
        }
        // Others get the processor; nothing else would wake this one.
        cx.waker().wake_by_ref();
        Pumped::Idle
    }

    fn on_page(&self, want: &Want, result: Result<Page, Refusal>) {
        let mut state = self.state.lock();
        let Some(sub) = state.subs.iter_mut().find(|sub| sub.id == want.sub) else {
            return;
        };
        if sub.core.at() != want.after {
            return;
        }
        let page = match result {
            Ok(page) => page,
            Err(refusal) if refusal.code == Code::TopicNotFound => {
                drop(state);
                return (self.on_lost)(want.sub, &refusal);
            }
            Err(_) => {
                (sub.fruitless, sub.ask_leader) = (true, true);
                return;
            }
        };
        let after = page.gap.map_or(want.after, |gap| gap.to);
        let run = Run {
            after,
            messages: page.messages.clone(),
        };
        let run = Span::of(&run).map(|span| (span, Arc::new(EdgeRun::new(sub.topic.clone(), run))));
        match sub.core.on_page(&page, run) {
            PageOutcome::Progress => {
                (sub.fruitless, sub.ask_leader, sub.ahead_since) = (false, false, None);
            }
            // A replica may be behind: the leader is not.
            PageOutcome::Nothing => (sub.fruitless, sub.ask_leader) = (want.leader, true),
        }
    }

    /// Does something with the wire, then moves it on.
    pub(crate) fn write(&self, act: impl FnOnce(&mut W)) {
        let mut state = self.state.lock();
        act(&mut state.wire);
        self.settle(state, false);
    }

    /// True if every subscription has all there is.
    pub(crate) fn is_at_head(&self) -> bool {
        self.state.lock().is_at_head()
    }

    /// Takes all from the wire, with where the session stands after just that: relays go on bringing.
    pub(crate) fn take_all<T>(&self, take: impl FnOnce(&mut W) -> T) -> Taken<T> {
        let mut state = self.state.lock();
        let subs = state.subs.iter();
        Taken {
            positions: subs.map(|sub| (sub.topic.clone(), sub.core.at())).collect(),
            at_head: state.is_at_head(),
            cursor: state.cursor().unwrap_or_default(),
            wire: take(&mut state.wire),
        }
    }

    /// Takes something from the wire.
    pub(crate) fn with_wire<T>(&self, take: impl FnOnce(&mut W) -> T) -> T {
        take(&mut self.state.lock().wire)
    }

    /// Flushes, lets go of the lock and wakes the pump if something waits.
    fn settle(&self, mut state: MutexGuard<'_, State<W>>, wake: bool) {
        let flush = state.flush(self.clock.now(), &self.counts);
        let news = wake || flush != Flush::Clear || state.wire.wants_wake();
        let waker = if news { state.wake() } else { None };
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    /// What `send` does under the lock, and that the last word was said.
    fn put(&self, state: &mut State<W>, event: Event) {
        if state.over {
            return;
        }
        if let Event::Disconnect { why, .. } = &event {
            state.over = true;
            self.ended_by.lock().get_or_insert(why.code);
        }
        state.wire.send(event);
    }
}

impl<W: Wire> LiveReader for Delivery<W> {
    fn offer(&self, id: u64, blocks: &[Block], moved: bool) {
        let mut state = self.state.lock();
        let wants_cursor = state.wants_cursor();
        let State {
            subs,
            wire,
            cursor,
            over,
            ..
        } = &mut *state;
        let Some(sub) = subs.iter_mut().find(|sub| sub.id == id && !*over) else {
            return;
        };
        let (core, _, mut sink) = sub.parts(wire, cursor, wants_cursor, &self.counts);
        let mut wake = moved;
        for block in blocks {
            wake |= core.offer(block, &mut sink);
        }
        if moved {
            core.doubt();
        }
        self.settle(state, wake);
    }

    fn rule(&self, id: u64, policy: Policy) {
        let mut state = self.state.lock();
        if let Some(sub) = state.subs.iter_mut().find(|sub| sub.id == id) {
            sub.core.set_policy(policy);
        }
    }

    fn lost(&self, id: u64, why: &Refusal) {
        (self.on_lost)(id, why);
    }
}

impl<W: Wire> SessionOutput for Delivery<W> {
    fn send(&self, event: Event) {
        if let Some(code) = event.code() {
            self.counts.metrics.refusals.note(code);
        }
        let mut state = self.state.lock();
        self.put(&mut state, event);
        self.settle(state, true);
    }

    fn begin(
        self: Arc<Self>,
        id: Option<u64>,
        topic: &TopicName,
        source: Source,
        resumed: &Resumed,
        with_cursor: bool,
    ) {
        let mut core = Subscription::default();
        let at = core.begin(resumed);
        if resumed.answer != Answer::Latest {
            self.counts.metrics.resumes.inc();
        }
        let mut state = self.state.lock();
        if state.over {
            return;
        }
        let sub = state.next_sub;
        state.next_sub += 1;
        let hash = topic.hash64();
        state.cursor.set(hash, at);
        let subscribed = Event::Subscribed {
            id,
            topic: topic.clone(),
            resumed: resumed.clone(),
            cursor: with_cursor.then(|| state.cursor.to_string()),
        };
        self.put(&mut state, subscribed);
        // From here on runs are offered; what came before is in the tail, where the pump looks.
        let reader: Weak<dyn LiveReader> = Arc::downgrade(&(self.clone() as Arc<dyn LiveReader>));
        let (place, refused) = match &source {
            Source::Relay(relay) => (Some(relay.join(sub, reader)), relay.is_refused()),
            Source::UpTo(_) => (None, false),
        };
        // Of a change before this the relay told others; of one after it, this one too.
        if let Source::Relay(relay) = &source
            && let Some(policy) = relay.policy()
        {
            core.set_policy(policy);
        }
        let row = Sub {
            id: sub,
            place,
            topic: topic.clone(),
            hash,
            source,
            core,
            ahead_since: None,
            ask_leader: false,
            fruitless: false,
        };
        // Most sessions have one topic, and a list that grows by itself has room for four.
        if state.subs.is_empty() {
            state.subs.reserve_exact(1);
        }
        state.subs.push(row);
        self.settle(state, true);
        if refused {
            (self.on_lost)(sub, &crate::relay::not_found());
        }
    }

    fn present(&self, topic: &TopicName, at: Position) {
        let mut state = self.state.lock();
        if state.subs.iter().all(|sub| sub.topic != *topic) {
            state.cursor.set(topic.hash64(), at);
        }
    }

    fn end(&self, topic: &TopicName) -> bool {
        let mut state = self.state.lock();
        state.cursor.remove(topic.hash64());
        let at = state.subs.iter().position(|sub| sub.topic == *topic);
        at.map(|at| state.subs.remove(at)).is_some()
    }

    fn leave(&self, topic: &TopicName) {
        self.state.lock().leave(topic);
    }

    fn topic_of(&self, id: u64) -> Option<TopicName> {
        let state = self.state.lock();
        state
            .subs
            .iter()
            .find(|sub| sub.id == id)
            .map(|sub| sub.topic.clone())
    }

    fn cursor(&self) -> Option<String> {
        self.state.lock().cursor()
    }

    fn pulse(&self) -> IoTimes {
        let now = self.clock.now();
        let mut state = self.state.lock();
        let late = |sub: &Sub| {
            sub.ahead_since
                .is_some_and(|then| now.saturating_sub(then) >= AHEAD)
        };
        let waker = if state.subs.iter().any(late) {
            state.wake()
        } else {
            None
        };
        let pulse = IoTimes {
            heard: None,
            sent: state.sent,
            stuck: state.stuck,
        };
        drop(state);
        waker.into_iter().for_each(Waker::wake);
        pulse
    }

    fn lag(&self) -> u64 {
        self.state.lock().lag()
    }

    fn close(&self) {
        let mut state = self.state.lock();
        state.over = true;
        let subs = std::mem::take(&mut state.subs);
        let waker = state.wake();
        drop(state);
        drop(subs);
        waker.into_iter().for_each(Waker::wake);
    }

    fn abort(&self) {
        self.close();
        self.with_wire(W::abort);
    }

    fn enable_cursors(&self) {
        self.state.lock().cursors = true;
    }

    fn delivered(&self) -> u64 {
        self.counts.delivered.get()
    }

    fn status(&self, wanted: Option<&TopicName>, named: usize) -> Option<SessionStatus> {
        self.state.lock().status(wanted, named)
    }

    fn ended_by(&self) -> Option<Code> {
        *self.ended_by.lock()
    }
}
