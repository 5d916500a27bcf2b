//! Orders the client tasks that wait for the CPU.
//!
//! A *pass* is one round through the runtime's run queue. Client tasks get a *time budget* in each
//! pass, and the tasks that do not fit wait in [`Turns`]. Client tasks therefore delay a raft task by
//! one time budget at most.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fair_queue::{FairQueue, Ticket};
use super::report::Tally;
use super::{BOUNDED_CALLERS, Class, Flow};

/// The least and the most time that a CPU gives client tasks in a pass. Longer passes delay raft
/// commits, which take dozens of passes. Shorter passes collect fewer messages for each batch.
pub(super) const BUDGET: (Duration, Duration) =
    (Duration::from_millis(1), Duration::from_millis(7));
/// The assumed length of a turn before it has been measured.
const TYPICAL_TURN: Duration = Duration::from_micros(50);
/// A turn counts as at least this long, which limits the number of tasks in a pass.
const SHORTEST_TURN: Duration = Duration::from_micros(10);
/// A turn counts as at most this long, because a longer turn was probably interrupted by the kernel.
const LONGEST_TURN: Duration = Duration::from_millis(10);
/// The moving average of a class's turn length covers about this many turns, so that a turn which the
/// kernel interrupted has little effect.
const AVERAGED_TURNS: u32 = 64;
/// A publisher's task that has waited this long may pass other flows. A request needs several turns, and
/// all of them must fit into its timeout, also if many workers share its flow.
const LONG_WAIT: Duration = Duration::from_millis(200);
/// Every this-many-th turn of a publisher goes in fair order, however long others have waited.
const FAIR_EVERY: u32 = 4;
/// A batch has one task that reads its lines, and one that writes their results.
const TASKS_PER_CALLER: usize = 2;

/// Returns the cost of a turn in its class's queue.
fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// The tasks that wait for a turn. `T` is the handle that wakes a task.
#[derive(Debug)]
pub struct Turns<T> {
    classes: [ClassQueue<T>; Class::ALL.len()],
    /// The CPU time ([`ClassQueue::served`]) of the most recently chosen class, just before that turn.
    /// When an idle class gets work, its `served` is raised to at least this value, so that the class
    /// cannot save up its idle time and then starve the others.
    virtual_time: Duration,
}

#[derive(Debug)]
struct ClassQueue<T> {
    tasks: FairQueue<T>,
    /// The estimated CPU time that the class has received. The waiting class with the least time goes
    /// next.
    served: Duration,
    average_turn: Duration,
    longest_wait: Duration,
    /// The number of tasks that have been taken.
    taken: u32,
    /// The waiting tasks of [`Class::Publish`], in the order of [`Ticket::arrival`].
    arrivals: BTreeMap<(Option<Duration>, u64), Ticket>,
    class: Class,
}

impl<T> ClassQueue<T> {
    fn pop(&mut self, now: Duration) -> Option<(Ticket, T)> {
        self.taken = self.taken.wrapping_add(1);
        let (ticket, task) = match self.out_of_turn(now) {
            Some(ticket) => (ticket, self.tasks.remove(ticket)?),
            // Behind a proxy all new connections are one flow. The queue alternates between the flow's
            // oldest and newest handshake, so that a client that connects after a burst does not wait
            // for the whole burst.
            None if self.class == Class::Handshake && self.taken.is_multiple_of(2) => {
                self.tasks.pop_newest(now)?
            }
            None => self.tasks.pop(now)?,
        };
        self.arrivals.remove(&ticket.arrival());
        Some((ticket, task))
    }

    /// Returns a task that may pass other flows while the waiting callers are few. It has waited long,
    /// or it is urgent, in which case a window has chosen it and may be holding a place for it.
    fn out_of_turn(&self, now: Duration) -> Option<Ticket> {
        let (_, &ticket) = self.arrivals.first_key_value()?;
        let are_few = self.tasks.len() <= TASKS_PER_CALLER * BOUNDED_CALLERS;
        let is_due = ticket.since.is_none_or(|since| now >= since + LONG_WAIT);
        (are_few && is_due && !self.taken.is_multiple_of(FAIR_EVERY)).then_some(ticket)
    }
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self {
            classes: Class::ALL.map(|class| ClassQueue {
                class,
                taken: 0,
                arrivals: BTreeMap::new(),
                tasks: FairQueue::default(),
                served: Duration::ZERO,
                average_turn: TYPICAL_TURN,
                longest_wait: Duration::ZERO,
            }),
            virtual_time: Duration::ZERO,
        }
    }
}

impl<T> Turns<T> {
    /// Returns the time that a CPU gives client tasks in a pass. `others` is the time that the
    /// node's own tasks took in the previous pass.
    pub fn budget(&self, others: Duration) -> Duration {
        let equal = others.clamp(BUDGET.0, BUDGET.1);
        let waits = |class| !self.queue(class).is_empty();
        // Give client tasks twice the time if publishes are waiting and no read or catch-up is. More
        // messages then reach the brokers at once, so the brokers write a few large log entries instead
        // of many small ones.
        match waits(Class::Publish) && !waits(Class::Read) && !waits(Class::CatchUp) {
            true => 2 * equal,
            false => equal,
        }
    }

    /// Queues a task. An urgent task continues work that has already been admitted, and goes before the
    /// other tasks of its flow.
    pub fn push(
        &mut self,
        now: Duration,
        (class, flow): (Class, &Flow),
        is_urgent: bool,
        task: T,
    ) -> Ticket {
        let queue = &mut self.classes[class as usize];
        // Advance an idle class to the `served` time of the busy classes. Otherwise the class could
        // save up its idle time, and then starve the other classes.
        queue.served = queue.served.max(self.virtual_time);
        let since = (!is_urgent).then_some(now);
        let ticket = (queue.tasks).push(now, flow, since, micros(TYPICAL_TURN), task);
        if class == Class::Publish {
            queue.arrivals.insert(ticket.arrival(), ticket);
        }
        ticket
    }

    /// Dequeues and returns the tasks to run in the next pass. Tasks are added until their estimated
    /// CPU time reaches `budget`.
    pub fn next_pass(&mut self, now: Duration, mut budget: Duration) -> Vec<T> {
        let mut tasks = Vec::new();
        while !budget.is_zero()
            && let waiting = self.classes.iter_mut().filter(|one| !one.tasks.is_empty())
            && let Some(queue) = waiting.min_by_key(|one| one.served)
            && let Some((ticket, task)) = queue.pop(now)
        {
            self.virtual_time = queue.served;
            queue.served += queue.average_turn;
            budget = budget.saturating_sub(queue.average_turn);
            let waited = now.saturating_sub(ticket.since.unwrap_or(now));
            queue.longest_wait = queue.longest_wait.max(waited);
            tasks.push(task);
        }
        tasks
    }

    /// Records how long a task of a pass took. The task had waited in `class`, and has ended its turn
    /// as work of `owner`.
    pub fn on_turn(&mut self, class: Class, owner: (Class, &Flow), took: Duration) {
        let took = took.clamp(SHORTEST_TURN, LONGEST_TURN);
        let queue = &mut self.classes[class as usize];
        let assumed = queue.average_turn;
        queue.average_turn = (assumed * (AVERAGED_TURNS - 1) + took) / AVERAGED_TURNS;
        // A request waits as a handshake until its head has been read. Its own class pays for that
        // turn, so that a flood's heads do not pile up before another client's on a shared proxy.
        // Sessions are excepted, because their reads must keep up with their handshakes.
        if class == Class::Handshake && !matches!(owner.0, Class::Handshake | Class::Read) {
            queue.served = queue.served.saturating_sub(assumed);
            let payer = &mut self.classes[owner.0 as usize];
            payer.served = payer.served.max(self.virtual_time) + took;
        }
        if took > 2 * TYPICAL_TURN {
            let tasks = &mut self.classes[owner.0 as usize].tasks;
            tasks.charge(owner.1.id(), micros(took - TYPICAL_TURN));
        }
    }

    pub fn is_waiting(&self, class: Class, ticket: Ticket) -> bool {
        self.queue(class).get(ticket).is_some()
    }

    /// Removes a task. Returns `None` if a pass has already taken it.
    pub fn cancel(&mut self, class: Class, ticket: Ticket) -> Option<T> {
        let queue = &mut self.classes[class as usize];
        queue.arrivals.remove(&ticket.arrival());
        queue.tasks.remove(ticket)
    }

    pub fn is_empty(&self) -> bool {
        self.classes.iter().all(|queue| queue.tasks.is_empty())
    }

    pub(super) fn queue(&self, class: Class) -> &FairQueue<T> {
        &self.classes[class as usize].tasks
    }

    pub(super) fn report(&mut self, now: Duration, class: Class, tally: &mut Tally) {
        let queue = &mut self.classes[class as usize];
        tally.add(now, &queue.tasks, std::mem::take(&mut queue.longest_wait));
    }
}
