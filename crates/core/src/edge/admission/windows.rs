//! Grants and refuses the places in all windows of a node.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fair_queue::{FairQueue, Ticket};
use super::flow::{Flow, FlowId};
use super::refusals::{Demand, LateFlows, Overloaded, Wait};
use super::report::{Report, Tally};
use super::session_gate::SessionGate;
use super::window::{Load, Place, QUANTUM, Response, Window};
use super::{Class, Stage, Turns};
use crate::injected::bug;

/// Once this many requests wait at a stage, a flow that already has a waiting request is refused
/// further ones. Any other flow may still queue one request, because the limit on connections
/// bounds the number of flows.
const MAX_WAITING: usize = 32_768;
/// A session's first request may wait at least this long, even if the handshake has used up the 4 s of
/// [`Wait::Long`]. Both waits together stay below the client libraries' timeout of 5 s.
const FIRST_REQUEST_WAIT: Duration = Duration::from_millis(750);

/// A request for a place.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub stage: Stage,
    pub flow: &'a Flow,
    pub load: Load,
    /// The number of further messages that the same stream of publishes has ready.
    pub backlog: u64,
    /// True if the request may go ahead of waiting requests. A publish stream that has waited for a
    /// place gets this right for its next messages, up to a total weight of [`QUANTUM`].
    pub has_quantum: bool,
    pub wait: Wait,
    /// When the work arrived at the node, which decides its order within the flow.
    pub since: Duration,
    /// The request is refused if it still waits at this time.
    pub deadline: Duration,
}

impl<'a> Request<'a> {
    /// Creates the request of one small piece of work.
    pub fn new(stage: Stage, flow: &'a Flow, wait: Wait, since: Duration) -> Self {
        Self {
            stage,
            flow,
            load: Load::of(0),
            backlog: 0,
            has_quantum: false,
            wait,
            since,
            deadline: since + wait.limit(),
        }
    }

    /// Creates the request that admits a new connection's first piece of work. Its order in the
    /// queue and its deadline count from `since`, when the connection arrived.
    pub fn first_of_session(flow: &'a Flow, since: Duration, now: Duration) -> Self {
        let request = Self::new(Stage::Session, flow, Wait::Long, since);
        Self {
            deadline: request.deadline.max(now + FIRST_REQUEST_WAIT),
            ..request
        }
    }

    /// Returns the weight of the place that the request gets if it has to wait. The place also has
    /// room for further messages that the same publish stream has ready, up to [`QUANTUM`].
    pub fn quantum(&self) -> u64 {
        let all = self.load.weight.saturating_mul(1 + self.backlog);
        all.min(QUANTUM).max(self.load.weight)
    }
}

/// The immediate result of a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Entry {
    Admitted(Place),
    Refused(Overloaded),
    /// The request is queued, and [`Windows::take_decisions`] will return the decision. A granted place
    /// has the weight of [`Request::quantum`] until [`Windows::reduce`] is called.
    Waiting(Ticket),
}

type Decision<T> = (T, Result<Place, Overloaded>);

/// The windows of a node, and the requests that wait for them. A `T` notifies a waiting request.
#[derive(Debug)]
pub struct Windows<T> {
    target: Duration,
    max_bytes: u64,
    /// The window and queue of each stage. Stages are never removed, but the map stays small: each node
    /// that has ever been in the cluster adds at most three stages.
    stages: BTreeMap<Stage, StageQueue<T>>,
    late: LateFlows,
    gate: SessionGate,
    decisions: Vec<Decision<T>>,
}

#[derive(Debug)]
struct StageQueue<T> {
    window: Window,
    waiters: FairQueue<Waiter<T>>,
    demand: Demand,
    longest_wait: Duration,
}

#[derive(Debug)]
struct Waiter<T> {
    load: Load,
    wait: Wait,
    queued_at: Duration,
    deadline: Duration,
    notify: T,
}

impl<T> Windows<T> {
    /// The interval of [`tick`](Self::tick), which is a tenth of the shortest wait before a refusal.
    pub const TICK: Duration = Duration::from_millis(25);

    /// `publish_bytes` is the node's memory budget for messages in flight.
    pub fn new(target: Duration, publish_bytes: u64) -> Self {
        Self {
            target,
            // Each window may have an eighth of `publish_bytes` in flight. Messages therefore queue
            // at a full window well before the node's memory budget refuses publishes.
            max_bytes: (publish_bytes / 8).max(1),
            stages: BTreeMap::new(),
            late: LateFlows::default(),
            gate: SessionGate::default(),
            decisions: Vec::new(),
        }
    }

    /// Admits, queues or refuses a request. `notify` is called only if the request has to wait.
    pub fn enter(
        &mut self,
        now: Duration,
        request: &Request<'_>,
        notify: impl FnOnce() -> T,
    ) -> Entry {
        let Request {
            stage,
            load,
            wait,
            since,
            deadline,
            ..
        } = *request;
        let flow = request.flow.id();
        let queue = self.stages.entry(stage).or_insert_with(|| StageQueue {
            window: Window::new(stage, self.target, self.max_bytes),
            waiters: FairQueue::default(),
            demand: Demand::default(),
            longest_wait: Duration::ZERO,
        });
        queue.window.advance(now);
        let is_late =
            wait == Wait::Request && self.late.refuses_unread(now, self.target, (flow, since));
        if !is_late && let Some(place) = queue.try_admit(request) {
            queue.demand.on_admitted(now);
            return Entry::Admitted(place);
        }
        let is_crowded = queue.waiters.len() >= MAX_WAITING && queue.waiters.has_flow(flow);
        // If the window for shards without a leader is full, refuse the message instead of queueing it.
        // A waiting message would block the client's later messages, even those for healthy shards.
        if is_late || is_crowded || stage == Stage::Leaderless || deadline <= now {
            return Entry::Refused(queue.demand.refuse(now, wait, queue.waiters.len()));
        }
        let weight = request.quantum();
        let waiter = Waiter {
            load: Load { weight, ..load },
            wait,
            queued_at: now,
            deadline,
            notify: notify(),
        };
        let ticket = (queue.waiters).push(now, request.flow, Some(since), weight, waiter);
        self.fill(now, stage);
        Entry::Waiting(ticket)
    }

    /// Decides whether a read that has timed out is reported as overload. Returns a refusal if requests
    /// are queued at any stage outside [`Class::Publish`], and otherwise `None`.
    pub fn refuse_if_queued(&mut self, now: Duration) -> Option<Overloaded> {
        let mut stages = self.stages.iter_mut();
        let (_, queue) = stages
            .find(|(stage, queue)| stage.class() != Class::Publish && !queue.waiters.is_empty())?;
        Some(queue.demand.refuse(now, Wait::Long, queue.waiters.len()))
    }

    /// Withdraws a request, unless it has been decided.
    pub fn cancel(&mut self, stage: Stage, ticket: Ticket) {
        if let Some(queue) = self.stages.get_mut(&stage) {
            queue.waiters.remove(ticket);
        }
    }

    /// Returns part of a place to its window, so that the place holds only `kept`.
    ///
    /// A publish stream that has waited gets one place for several messages. It shrinks that place
    /// to the first message, so that its next messages find room in the window.
    pub fn reduce(&mut self, place: &mut Place, kept: Load) {
        if let Some(queue) = self.stages.get_mut(&place.stage) {
            queue.window.reduce(place, kept);
        }
    }

    /// Gives a place back to its window, and admits the waiting requests that now fit.
    pub fn leave(&mut self, now: Duration, mut place: Place, response: Option<Response>) {
        let sessions_wait = self.do_sessions_wait();
        let Some(queue) = self.stages.get_mut(&place.stage) else {
            return;
        };
        queue.window.reduce(&mut place, Load::default());
        if let Some(response) = response.filter(|_| place.stage != Stage::Leaderless) {
            queue.window.on_response(now, response, sessions_wait);
        }
        if !queue.waiters.is_empty() {
            self.fill(now, place.stage);
        }
    }

    /// Returns true if a new session of this flow has to enter [`Stage::Session`].
    pub fn must_session_wait<W>(&self, now: Duration, turns: &Turns<W>, flow: &Flow) -> bool {
        self.do_sessions_wait() || self.are_reads_slow(now, turns, flow.id())
    }

    /// Opens waiting sessions, and refuses the requests that have waited too long. Call this at
    /// every [`TICK`](Self::TICK) unless [`is_idle`](Self::is_idle).
    pub fn tick<W>(&mut self, now: Duration, turns: &Turns<W>) {
        self.open_sessions(now, turns);
        for stage in Vec::from_iter(self.stages.keys().copied()) {
            self.fill(now, stage);
            self.refuse_overdue(now, stage);
        }
    }

    /// Returns true if no request waits.
    pub fn is_idle(&self) -> bool {
        self.stages.values().all(|queue| queue.waiters.is_empty())
    }

    pub fn take_decisions(&mut self) -> Vec<Decision<T>> {
        std::mem::take(&mut self.decisions)
    }

    /// Reports the waits and the refusals since the previous call.
    pub fn take_report<W>(&mut self, now: Duration, turns: &mut Turns<W>) -> Report {
        self.late.forget_old(now);
        let mut tallies = Class::ALL.map(|_| Tally::default());
        let mut slow_leaders = Vec::new();
        for (stage, queue) in &mut self.stages {
            let tally = &mut tallies[stage.class() as usize];
            tally.add(now, &queue.waiters, std::mem::take(&mut queue.longest_wait));
            tally.refused += std::mem::take(&mut queue.demand.unreported);
            if let Stage::Publish(leader) = stage
                && std::mem::take(&mut queue.window.was_too_slow)
            {
                slow_leaders.push(*leader);
            }
        }
        for (class, tally) in Class::ALL.into_iter().zip(&mut tallies) {
            turns.report(now, class, tally);
        }
        Report {
            classes: tallies.map(Tally::finish),
            target: self.target,
            slow_leaders,
        }
    }

    fn do_sessions_wait(&self) -> bool {
        let sessions = self.stages.get(&Stage::Session);
        sessions.is_some_and(|queue| !queue.waiters.is_empty())
    }

    /// Admits waiting requests for as long as the stage's window has room.
    fn fill(&mut self, now: Duration, stage: Stage) {
        let Some(queue) = self.stages.get_mut(&stage) else {
            return;
        };
        queue.window.advance(now);
        while stage != Stage::Session
            && queue.window.has_room(0)
            && let Some(next) = queue.waiters.pop(now)
        {
            self.decisions.push(queue.admit(now, next));
        }
    }

    /// Returns true if a read of this flow would wait for over half a target, for a turn or for a
    /// place. The threshold is low because a new session needs several turns and reads in a row.
    fn are_reads_slow<W>(&self, now: Duration, turns: &Turns<W>, flow: FlowId) -> bool {
        let is_read = |(stage, _): &(&Stage, _)| stage.class() == Class::Read;
        let reads = self.stages.iter().filter(is_read);
        let delays = reads.map(|(_, queue)| queue.waiters.delay_for(now, flow));
        let for_turn = turns.queue(Class::Read).delay_for(now, flow);
        delays.fold(for_turn, Duration::max) > self.target / 2
    }

    fn open_sessions<W>(&mut self, now: Duration, turns: &Turns<W>) {
        let Some(mut queue) = self.stages.remove(&Stage::Session) else {
            return;
        };
        // The sessions' own queue has been taken out, so this asks whether any other work waits.
        if turns.is_empty() && self.is_idle() {
            self.gate.on_idle();
        }
        let mut opened = 0;
        while opened < self.gate.quota() {
            let may_open = |flow| {
                (opened == 0 && self.gate.is_starved()) || !self.are_reads_slow(now, turns, flow)
            };
            let Some(next) = queue.waiters.pop_among(now, may_open) else {
                break;
            };
            self.decisions.push(queue.admit(now, next));
            opened += 1;
        }
        match queue.waiters.is_empty() {
            true => self.gate = SessionGate::default(),
            false => self.gate.on_tick(opened),
        }
        self.stages.insert(Stage::Session, queue);
    }

    fn refuse_overdue(&mut self, now: Duration, stage: Stage) {
        let Some(queue) = self.stages.get_mut(&stage) else {
            return;
        };
        let (mut overdue, mut previous) = (Vec::new(), None);
        for (ticket, waiter) in queue.waiters.iter() {
            let is_first = previous.replace(ticket.flow) != Some(ticket.flow)
                && queue.window.held_by(ticket.flow) == 0;
            let request = (ticket.flow, ticket.since.unwrap_or(now));
            let is_late = waiter.wait == Wait::Request
                && self.late.refuses(now, self.target, request, is_first);
            if is_late || waiter.deadline <= now {
                overdue.push(ticket);
            }
        }
        for ticket in overdue {
            if let Some(waiter) = queue.waiters.remove(ticket) {
                queue.note_wait(now, &waiter);
                let refusal = queue.demand.refuse(now, waiter.wait, queue.waiters.len());
                self.decisions.push((waiter.notify, Err(refusal)));
            }
        }
    }
}

impl<T> StageQueue<T> {
    fn try_admit(&mut self, request: &Request<'_>) -> Option<Place> {
        let (flow, window) = (request.flow.id(), &mut self.window);
        let is_next = match request.has_quantum {
            true => window.has_room(QUANTUM.min(window.limit / 2)),
            false => window.has_room(0) && self.waiters.is_empty(),
        };
        // Injected: nothing waits.
        let is_next = is_next || bug("O4");
        let is_light =
            || window.has_express_room(flow, request.load) && !self.waiters.has_flow(flow);
        let admits = request.stage != Stage::Session && (is_next || is_light());
        admits.then(|| window.take(flow, request.load, !is_next))
    }

    fn admit(&mut self, now: Duration, (ticket, waiter): (Ticket, Waiter<T>)) -> Decision<T> {
        self.note_wait(now, &waiter);
        self.demand.on_admitted(now);
        let place = self.window.take(ticket.flow, waiter.load, false);
        (waiter.notify, Ok(place))
    }

    fn note_wait(&mut self, now: Duration, waiter: &Waiter<T>) {
        self.longest_wait = self.longest_wait.max(now.saturating_sub(waiter.queued_at));
    }
}
