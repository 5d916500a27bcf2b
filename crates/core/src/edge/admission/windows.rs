//! Grants and refuses the places in all windows of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::fair_queue::Ticket;
use super::flow::Flow;
use super::read_sizes::ReadSizes;
use super::refusals::{Demand, Overloaded, Wait};
use super::report::{Report, Tally};
use super::request::Request;
use super::saturation::{Bottleneck, Saturation, Saturations};
use super::session_gate::SessionGate;
use super::waiters::{Waiter, Waiters};
use super::window::{Load, Place, QUANTUM, Response, Urgency, Window};
use super::{BOUNDED_CALLERS, Class, Stage, Turns};
use crate::id::NodeId;
use crate::injected::bug;

/// Once this many requests wait at a stage, a flow that already has a waiting request is refused
/// further ones. Any other flow may still queue one request, because the limit on connections
/// bounds the number of flows.
const MAX_WAITING: usize = 32_768;

/// Publishes go by their deadlines for at least this long, because the queue's rate would otherwise
/// fall again before the requests at risk have been served.
const MIN_HURRY: Duration = Duration::from_millis(500);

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
    saturations: Saturations,
    /// The resources for which requests have waited since the last report.
    bottlenecks: BTreeSet<Bottleneck>,
    read_sizes: ReadSizes,
    /// When publishes may return to their fair order.
    hurry_end: Duration,
    gate: SessionGate,
    decisions: Vec<Decision<T>>,
}

#[derive(Debug)]
struct StageQueue<T> {
    window: Window,
    waiters: Waiters<T>,
    demand: Demand,
    longest_wait: Duration,
}

impl<T> Windows<T> {
    /// The interval of [`tick`](Self::tick), which is short compared with the target.
    pub const TICK: Duration = Duration::from_millis(25);

    /// `publish_bytes` is the node's memory budget for messages in flight.
    pub fn new(target: Duration, publish_bytes: u64) -> Self {
        Self {
            target,
            // Each window may have an eighth of `publish_bytes` in flight. Messages therefore queue
            // at a full window well before the node's memory budget refuses publishes.
            max_bytes: (publish_bytes / 8).max(1),
            stages: BTreeMap::new(),
            saturations: Saturations::default(),
            bottlenecks: BTreeSet::new(),
            read_sizes: ReadSizes::default(),
            hurry_end: Duration::ZERO,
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
            wait,
            deadline,
            ..
        } = *request;
        let flow = request.flow.id();
        let load = request.read.map_or(request.load, |kind| {
            // A flow's first read may take an express place, however much other flows read.
            let of_others = || self.read_sizes.predict(flow, kind).min(Load::LIGHT_BYTES);
            Load::of(
                self.read_sizes
                    .of_flow(flow, kind)
                    .unwrap_or_else(of_others),
            )
        });
        let request = &Request { load, ..*request };
        let queue = self.stages.entry(stage).or_insert_with(|| StageQueue {
            window: Window::new(stage, self.target, self.max_bytes),
            waiters: Waiters::default(),
            demand: Demand::default(),
            longest_wait: Duration::ZERO,
        });
        queue.window.advance(now);
        // The client of a request that has spent its timeout waiting for turns may have given up.
        let has_expired = wait == Wait::Request && deadline <= now;
        if !has_expired && let Some(place) = queue.try_admit(request) {
            queue.demand.on_admitted(now);
            return Entry::Admitted(place);
        }
        if !queue.may_wait(now, request) {
            return Entry::Refused(queue.refuse(now, wait));
        }
        let weight = request.quantum();
        let waiter = Waiter {
            load: Load { weight, ..load },
            read: request.read,
            wait,
            queued_at: now,
            deadline,
            notify: notify(),
        };
        let ticket = queue.waiters.push(request.flow, request.since, waiter);
        self.fill(now, stage);
        Entry::Waiting(ticket)
    }

    /// Decides whether a read that has timed out is reported as overload. Returns a refusal if requests
    /// are queued at any stage outside [`Class::Publish`], and otherwise `None`.
    pub fn refuse_if_queued(&mut self, now: Duration) -> Option<Overloaded> {
        let mut stages = self.stages.iter_mut();
        let (_, queue) =
            stages.find(|(stage, queue)| stage.class() != Class::Publish && queue.has_waiters())?;
        Some(queue.refuse(now, Wait::Read))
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
        let (stage, bytes) = (place.stage, place.load.bytes);
        queue.window.reduce(&mut place, Load::default());
        if let Some(response) = response.filter(|_| stage != Stage::Leaderless) {
            if let Some((kind, bytes)) = response.read {
                self.read_sizes.on_response(place.flow, kind, bytes);
            }
            let served = if response.has_succeeded { bytes } else { 0 };
            if queue.window.on_response(now, response.sent, served) {
                let saturated = self.saturations.wait(now, stage).map(|(time, _)| time);
                let urgency = match (sessions_wait, queue.waiters.hurries) {
                    (true, _) => Urgency::Sessions,
                    (false, true) => Urgency::Deadlines,
                    (false, false) => Urgency::Usual,
                };
                queue.window.adapt(now, saturated, urgency);
                if queue.window.is_slow() {
                    self.saturations.ask(now, stage);
                }
            }
        }
        if queue.has_waiters() {
            self.fill(now, stage);
        }
    }

    /// Returns true if [`take_nodes_to_ask`](Self::take_nodes_to_ask) would return any.
    pub fn has_nodes_to_ask(&self) -> bool {
        !self.saturations.to_ask.is_empty()
    }

    /// Returns the nodes to ask for their saturation. Call [`on_saturation`](Self::on_saturation) once
    /// for each.
    pub fn take_nodes_to_ask(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.saturations.to_ask)
    }

    /// Takes a node's answer, or `None` if the node has not responded, and opens the node's full windows
    /// unless a resource is saturated. `own_cpu` is this node's [`Saturation::cpu`] during the call.
    pub fn on_saturation(
        &mut self,
        now: Duration,
        node: NodeId,
        answer: Option<Saturation>,
        own_cpu: Duration,
    ) {
        self.saturations.on_answer(now, node, answer, own_cpu);
        for stage in [Stage::Publish, Stage::Read, Stage::Page].map(|stage| stage(node)) {
            let Some(queue) = self.stages.get_mut(&stage).filter(|one| one.has_waiters()) else {
                continue;
            };
            match answer.and(self.saturations.wait(now, stage)) {
                // Twice the window could double the wait, which must still meet the target.
                Some((time, bottleneck)) if time >= self.target / 2 => {
                    self.bottlenecks.insert(bottleneck);
                }
                Some(_) if queue.window.may_grow() => {
                    queue.window.open();
                    self.saturations.expire_interval(node);
                    self.fill(now, stage);
                }
                Some(_) => drop(self.bottlenecks.insert(Bottleneck::Memory(node))),
                None => {}
            }
        }
    }

    /// Returns true if a new session of this flow has to enter [`Stage::Session`].
    pub fn must_session_wait<W>(&self, now: Duration, turns: &Turns<W>, flow: &Flow) -> bool {
        self.do_sessions_wait() || self.are_reads_slow(now, turns, flow)
    }

    /// Opens waiting sessions, and refuses the requests that have waited too long. Call this at
    /// every [`TICK`](Self::TICK) unless [`is_idle`](Self::is_idle).
    pub fn tick<W>(&mut self, now: Duration, turns: &Turns<W>) {
        self.open_sessions(now, turns);
        self.choose_order(now);
        for stage in Vec::from_iter(self.stages.keys().copied()) {
            self.fill(now, stage);
            self.refuse_overdue(now, stage);
            if self.stages.get(&stage).is_some_and(StageQueue::has_waiters) {
                self.saturations.ask(now, stage);
            }
        }
    }

    /// Returns true if small publish requests must enter [`Stage::Bulk`] too. Their callers would
    /// otherwise send one after another, and use the time that the large requests need.
    pub fn must_small_requests_queue(&self) -> bool {
        let bulk = self.stages.get(&Stage::Bulk);
        bulk.is_some_and(|queue| queue.waiters.hurries && queue.has_waiters())
    }

    /// Returns true if no request waits.
    pub fn is_idle(&self) -> bool {
        !self.stages.values().any(StageQueue::has_waiters)
    }

    pub fn take_decisions(&mut self) -> Vec<Decision<T>> {
        std::mem::take(&mut self.decisions)
    }

    /// Reports the waits and the refusals since the previous call.
    pub fn take_report<W>(&mut self, now: Duration, turns: &mut Turns<W>) -> Report {
        let mut tallies = Class::ALL.map(|_| Tally::default());
        let mut bottlenecks = std::mem::take(&mut self.bottlenecks);
        for (class, tally) in Class::ALL.into_iter().zip(&mut tallies) {
            turns.report(now, class, tally);
            bottlenecks.extend((tally.delay > self.target / 2).then_some(Bottleneck::OwnCpu));
        }
        for (stage, queue) in &mut self.stages {
            let tally = &mut tallies[stage.class() as usize];
            tally.add(
                now,
                queue.waiters.queue(),
                std::mem::take(&mut queue.longest_wait),
            );
            tally.refused += std::mem::take(&mut queue.demand.unreported);
        }
        Report {
            classes: tallies.map(Tally::finish),
            target: self.target,
            bottlenecks,
        }
    }

    fn do_sessions_wait(&self) -> bool {
        let sessions = self.stages.get(&Stage::Session);
        sessions.is_some_and(StageQueue::has_waiters)
    }

    /// Lets a bounded number of publishes go by their deadlines while time is tight. All their stages
    /// do so together, because large requests advance only as fast as the messages of earlier ones.
    fn choose_order(&mut self, now: Duration) {
        let is_publish = |stage: &Stage| stage.class() == Class::Publish;
        let publishes = || {
            let stages = self.stages.iter().filter(|(stage, _)| is_publish(stage));
            stages.map(|(_, queue)| &queue.waiters)
        };
        let waiting: usize = publishes().map(|waiters| waiters.queue().len()).sum();
        // Publishes advance slowly while sessions wait, and could not spare a part for quiet clients.
        let may_hurry = waiting <= BOUNDED_CALLERS
            && !self.do_sessions_wait()
            && !publishes().any(Waiters::has_overrun);
        if may_hurry && publishes().any(|one| one.is_tight(now)) {
            self.hurry_end = now + MIN_HURRY;
        }
        let hurries = may_hurry && now < self.hurry_end;
        for (stage, queue) in &mut self.stages {
            queue.waiters.hurries = hurries && is_publish(stage);
        }
    }

    /// Admits waiting requests for as long as the stage's window has room.
    fn fill(&mut self, now: Duration, stage: Stage) {
        let Some(queue) = self.stages.get_mut(&stage) else {
            return;
        };
        queue.window.advance(now);
        while stage != Stage::Session
            && queue.window.has_room(0)
            && let Some(next) = queue.waiters.pop_among(now, |_| true)
        {
            self.decisions
                .push(queue.admit(now, next, &self.read_sizes));
        }
    }

    /// Returns true if a read of this flow would wait for over half a target, for a turn or for a
    /// place. The threshold is low because a new session needs several turns and reads in a row.
    fn are_reads_slow<W>(&self, now: Duration, turns: &Turns<W>, flow: &Flow) -> bool {
        let is_read = |(stage, _): &(&Stage, _)| stage.class() == Class::Read;
        let reads = self.stages.iter().filter(is_read);
        let delays = reads.map(|(_, queue)| queue.waiters.queue().delay_for(now, flow));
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
            let may_open = |flow: &Flow| {
                (opened == 0 && self.gate.is_starved()) || !self.are_reads_slow(now, turns, flow)
            };
            let Some(next) = queue.waiters.pop_among(now, may_open) else {
                break;
            };
            self.decisions
                .push(queue.admit(now, next, &self.read_sizes));
            opened += 1;
        }
        match queue.has_waiters() {
            true => self.gate.on_tick(opened),
            false => self.gate = SessionGate::default(),
        }
        self.stages.insert(Stage::Session, queue);
    }

    fn refuse_overdue(&mut self, now: Duration, stage: Stage) {
        let Some(queue) = self.stages.get_mut(&stage) else {
            return;
        };
        let mut waiting = queue.waiters.queue().len();
        for waiter in queue.waiters.take_overdue(now) {
            queue.note_wait(now, &waiter);
            waiting -= 1;
            let refusal = queue.demand.refuse(now, waiter.wait, waiting);
            self.decisions.push((waiter.notify, Err(refusal)));
        }
    }
}

impl<T> StageQueue<T> {
    fn has_waiters(&self) -> bool {
        !self.waiters.queue().is_empty()
    }

    fn try_admit(&mut self, request: &Request<'_>) -> Option<Place> {
        let (flow, window, waiters) = (request.flow.id(), &mut self.window, &mut self.waiters);
        let is_next = match request.has_quantum {
            true => window.has_room(QUANTUM.min(window.limit / 2)),
            false => window.has_room(0) && waiters.queue().is_empty(),
        };
        // Injected: nothing waits.
        let is_next = is_next || bug("O4");
        let mut may_pass = || {
            window.has_express_room(flow, request.load)
                && !waiters.queue().has_flow(flow)
                && waiters.try_pass(request.load.weight)
        };
        let admits = request.stage != Stage::Session && (is_next || may_pass());
        admits.then(|| window.take(flow, request.load, !is_next))
    }

    /// Returns false if a request that has found no place must be refused at once.
    fn may_wait(&self, now: Duration, request: &Request<'_>) -> bool {
        let (flow, waiting) = (request.flow.id(), self.waiters.queue());
        let is_crowded = waiting.len() >= MAX_WAITING && waiting.has_flow(flow);
        match request.wait {
            // A message that waits for a leader would block later messages for healthy shards: those of its
            // stream, or those of the large requests behind its own.
            Wait::Stream | Wait::Admitted if request.stage == Stage::Leaderless => false,
            Wait::Admitted => true,
            _ if is_crowded || request.deadline <= now => false,
            Wait::Request => !self.waiters.is_hopeless(now, flow, request.deadline),
            Wait::Stream | Wait::Read | Wait::Session => true,
        }
    }

    fn admit(
        &mut self,
        now: Duration,
        (ticket, waiter): (Ticket, Waiter<T>),
        sizes: &ReadSizes,
    ) -> Decision<T> {
        self.note_wait(now, &waiter);
        self.demand.on_admitted(now);
        // Responses that have arrived during the wait may have revealed the size of the flow's reads.
        let predicted = |kind| Load::of(sizes.predict(ticket.flow, kind));
        let load = waiter.read.map_or(waiter.load, predicted);
        let place = self.window.take(ticket.flow, load, false);
        (waiter.notify, Ok(place))
    }

    fn refuse(&mut self, now: Duration, wait: Wait) -> Overloaded {
        self.demand.refuse(now, wait, self.waiters.queue().len())
    }

    fn note_wait(&mut self, now: Duration, waiter: &Waiter<T>) {
        self.longest_wait = self.longest_wait.max(now.saturating_sub(waiter.queued_at));
    }
}
