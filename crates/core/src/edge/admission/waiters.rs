//! The requests that wait at one stage: which one goes next, and which ones cannot be served in time.
//!
//! Requests normally go in fair order. That order can let one flow's requests expire although there is
//! time for all requests, so a bounded number of them go by their deadlines while time is *tight*.
//!
//! A flow has *overrun* once one of its requests has expired in a queue that kept advancing. Only then
//! are its new requests refused early, and only until the flow's queue has drained.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use foldhash::fast::FixedState;

use super::fair_queue::{FairQueue, Ticket};
use super::flow::{Flow, FlowId};
use super::read_sizes::ReadKind;
use super::refusals::Wait;
use super::window::Load;

/// A queue from which nothing has been admitted for this long has stalled. The flows are not to blame
/// for the requests that expire because of a stall.
const STALL: Duration = Duration::from_millis(500);
/// A request is refused early if its flow's queue is this many times what could be served in time.
/// Callers that never retry lose one request after another once refusals are quick, so the factor
/// leaves no doubt.
const HOPELESS: f64 = 2.0;
/// Time is tight if a request could miss its deadline even in the order of deadlines, should the queue
/// slow down by this factor and pause for [`STALL`].
const SLOWDOWN: f64 = 1.25;
/// While time is tight, every this-many-th request still goes in fair order.
const FAIR_EVERY: u32 = 8;
/// While time is tight, light flows may pass the queue with one unit of weight for this many that the
/// queue has served. That suits a few quiet clients, but not a crowd of callers with quick requests.
const SERVED_PER_PASSING: u64 = 6;
/// The most weight that light flows can save up for passing the queue.
const MAX_PASSING: u64 = 64;
/// The rate at which a queue advances is measured over at least the first, and about the second of
/// these times.
const RATE_SPAN: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));
/// A session that will not open by its deadline is refused after this time. Several client libraries
/// give up after 5 s, and would not learn when to return.
const SESSION_NOTICE: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(super) struct Waiter<T> {
    pub(super) load: Load,
    pub(super) read: Option<ReadKind>,
    pub(super) wait: Wait,
    pub(super) queued_at: Duration,
    /// The deadline of the whole request, which only a waiter with [`Wait::Admitted`] may pass.
    pub(super) deadline: Duration,
    pub(super) notify: T,
}

/// The queue of one flow.
#[derive(Debug, Default)]
struct Backlog {
    weight: u64,
    pace: Pace,
    has_overrun: bool,
}

/// The weight that a queue has served since some time.
#[derive(Debug, Default)]
struct Pace {
    since: Duration,
    served: u64,
}

impl Pace {
    fn starting(since: Duration) -> Self {
        Self { since, served: 0 }
    }

    fn add(&mut self, now: Duration, weight: u64) {
        self.served += weight;
        let span = now.saturating_sub(self.since);
        if span > RATE_SPAN.1 {
            (self.since, self.served) = (now - span / 2, self.served.div_ceil(2));
        }
    }

    /// Returns the seconds that serving this weight will take. They are 0 until the rate is known.
    fn seconds_for(&self, now: Duration, weight: u64) -> f64 {
        match now.saturating_sub(self.since) {
            span if span < RATE_SPAN.0 => 0.0,
            span => span.as_secs_f64() * weight as f64 / self.served.max(1) as f64,
        }
    }
}

#[derive(Debug)]
pub(super) struct Waiters<T> {
    queue: FairQueue<Waiter<T>>,
    by_deadline: BTreeSet<(Duration, Ticket)>,
    backlogs: HashMap<FlowId, Backlog, FixedState>,
    pace: Pace,
    /// When a request was last admitted, or the queue was last empty.
    advanced_at: Duration,
    /// The end of the last stall.
    steady_since: Duration,
    /// True if requests go by their deadlines.
    pub(super) hurries: bool,
    /// The served weight that light flows have not used for passing the queue.
    passing_credit: u64,
    pops: u32,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Self {
            queue: FairQueue::default(),
            by_deadline: BTreeSet::new(),
            backlogs: HashMap::default(),
            pace: Pace::default(),
            advanced_at: Duration::ZERO,
            steady_since: Duration::ZERO,
            hurries: false,
            passing_credit: SERVED_PER_PASSING * MAX_PASSING,
            pops: 0,
        }
    }
}

impl<T> Waiters<T> {
    pub(super) fn queue(&self) -> &FairQueue<Waiter<T>> {
        &self.queue
    }

    /// Queues a request that arrived at `since`.
    pub(super) fn push(&mut self, flow: &Flow, since: Duration, waiter: Waiter<T>) -> Ticket {
        let (now, deadline, weight) = (waiter.queued_at, waiter.deadline, waiter.load.weight);
        if self.queue.is_empty() {
            (self.pace, self.advanced_at) = (Pace::starting(now), now);
        }
        let ticket = self.queue.push(now, flow, Some(since), weight, waiter);
        self.by_deadline.insert((deadline, ticket));
        let backlog = self.backlogs.entry(ticket.flow).or_insert_with(|| Backlog {
            pace: Pace::starting(now),
            ..Backlog::default()
        });
        backlog.weight += weight;
        ticket
    }

    /// Removes the request to admit next, among the flows that `is_eligible` accepts.
    pub(super) fn pop_among(
        &mut self,
        now: Duration,
        is_eligible: impl Fn(&Flow) -> bool,
    ) -> Option<(Ticket, Waiter<T>)> {
        self.pops = self.pops.wrapping_add(1);
        let (ticket, waiter) = match self.hurries && !self.pops.is_multiple_of(FAIR_EVERY) {
            true => {
                let (_, ticket) = *self.by_deadline.first()?;
                (ticket, self.queue.remove(ticket)?)
            }
            false => self.queue.pop_among(now, is_eligible)?,
        };
        self.note_stall(now);
        self.advanced_at = now;
        self.pace.add(now, waiter.load.weight);
        let credit = self.passing_credit + waiter.load.weight;
        self.passing_credit = credit.min(SERVED_PER_PASSING * MAX_PASSING);
        if let Some(backlog) = self.backlogs.get_mut(&ticket.flow) {
            backlog.pace.add(now, waiter.load.weight);
        }
        self.forget(ticket, &waiter);
        Some((ticket, waiter))
    }

    /// Returns true if a light flow's request may pass the queue, and records that it does.
    pub(super) fn try_pass(&mut self, weight: u64) -> bool {
        if !self.hurries || self.queue.is_empty() {
            return true;
        }
        let left = self.passing_credit.checked_sub(SERVED_PER_PASSING * weight);
        left.inspect(|left| self.passing_credit = *left).is_some()
    }

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<Waiter<T>> {
        let waiter = self.queue.remove(ticket)?;
        self.forget(ticket, &waiter);
        Some(waiter)
    }

    fn forget(&mut self, ticket: Ticket, waiter: &Waiter<T>) {
        self.by_deadline.remove(&(waiter.deadline, ticket));
        if !self.queue.has_flow(ticket.flow) {
            self.backlogs.remove(&ticket.flow);
        } else if let Some(backlog) = self.backlogs.get_mut(&ticket.flow) {
            backlog.weight -= waiter.load.weight;
        }
    }

    fn note_stall(&mut self, now: Duration) {
        if now >= self.advanced_at + STALL {
            self.steady_since = now;
        }
    }

    /// Returns true if a new request of this flow has no chance of being admitted by `deadline`.
    pub(super) fn is_hopeless(&self, now: Duration, flow: FlowId, deadline: Duration) -> bool {
        // A stall lowers the measured rate for a while.
        let is_steady = now < self.advanced_at + STALL && now >= self.steady_since + RATE_SPAN.1;
        self.backlogs.get(&flow).is_some_and(|backlog| {
            let needed = backlog.pace.seconds_for(now, backlog.weight);
            let allowed = deadline.saturating_sub(now).as_secs_f64();
            is_steady && backlog.has_overrun && needed > HOPELESS * allowed
        })
    }

    /// Returns true if a flow asks for more than there is time for, in any order.
    pub(super) fn has_overrun(&self) -> bool {
        self.backlogs.values().any(|backlog| backlog.has_overrun)
    }

    /// Returns true if only the order of deadlines can still serve all requests in time.
    pub(super) fn is_tight(&self, now: Duration) -> bool {
        let mut weight = 0;
        let tickets = self.by_deadline.iter();
        let mut waiters = tickets.filter_map(|(_, ticket)| self.queue.get(*ticket));
        waiters.any(|waiter| {
            weight += waiter.load.weight;
            let left = waiter.deadline.saturating_sub(now + STALL).as_secs_f64();
            waiter.wait != Wait::Admitted && SLOWDOWN * self.pace.seconds_for(now, weight) >= left
        })
    }

    /// Removes the requests that must be refused now.
    pub(super) fn take_overdue(&mut self, now: Duration) -> Vec<Waiter<T>> {
        self.note_stall(now);
        let (mut overdue, mut ahead) = (Vec::new(), 0);
        for (deadline, ticket) in &self.by_deadline {
            let Some(waiter) = self.queue.get(*ticket) else {
                continue;
            };
            let is_overdue = match waiter.wait {
                Wait::Admitted => now >= waiter.queued_at + Wait::Admitted.limit(),
                _ if *deadline <= now => true,
                Wait::Session if *deadline + SESSION_NOTICE <= now + Wait::Session.limit() => {
                    let needed = self.pace.seconds_for(now, ahead + 1);
                    needed > deadline.saturating_sub(now).as_secs_f64()
                }
                Wait::Request | Wait::Stream | Wait::Read | Wait::Session => break,
            };
            ahead += u64::from(!is_overdue);
            overdue.extend(is_overdue.then_some(*ticket));
        }
        let remove = |ticket: Ticket| {
            let waiter = self.remove(ticket)?;
            if let Some(backlog) = self.backlogs.get_mut(&ticket.flow) {
                backlog.has_overrun |= waiter.queued_at >= self.steady_since;
            }
            Some(waiter)
        };
        overdue.into_iter().filter_map(remove).collect()
    }
}
