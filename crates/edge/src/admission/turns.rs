//! Times the polls of client tasks, and parks the tasks that exceed the budget of a pass.
//!
//! While the budget lasts and nobody waits, a poll costs two readings of the clock and takes no lock.

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use fanfare_core::admission::{Budget, Class, Flow, Ticket};
use fanfare_core::injected::bug;
use fanfare_host::{ClientTasks, Clock, TaskOrigin};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::runtime::{Handle, RuntimeMetrics};
use tokio::sync::Notify;

use super::AdmissionQueue;
use super::current::{self, Label};

type Turns = fanfare_core::admission::Turns<Waker>;

/// A long loop ends its turn after this time. Waiting for the next one costs a few microseconds.
const SLICE: Duration = Duration::from_millis(1);
/// A pass is cut short this far beyond each CPU's budget. Less may be due to the kernel's scheduler.
const MAX_OVERDRAFT: Duration = Duration::from_millis(20);
/// A TLS handshake and a request head need at most this many further turns, which go before newer
/// connections.
const HANDSHAKE_TURNS: u8 = 6;

pub(super) struct Scheduler {
    runtime: Option<RuntimeMetrics>,
    /// The nanoseconds that are left of the budget of this pass.
    credit: AtomicI64,
    /// True if any task is parked, so that no other may pass it.
    has_parked: AtomicBool,
    state: Mutex<State>,
    /// Notified when tasks are parked, and all those of the current pass have begun.
    pass_ended: Notify,
}

struct State {
    parked: Turns,
    budget: Budget,
    /// The tasks of the current pass that have been woken but not polled.
    woken: usize,
    /// True once there are no more passes. All tasks then run freely, so that they can end.
    is_stopped: bool,
}

fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

impl Scheduler {
    pub(super) fn new() -> Self {
        let runtime = Handle::try_current().ok().map(|runtime| runtime.metrics());
        let threads = runtime.as_ref().map_or(1, RuntimeMetrics::num_workers);
        Self {
            runtime,
            credit: AtomicI64::new(nanos(SLICE)),
            has_parked: AtomicBool::new(false),
            state: Mutex::new(State {
                parked: Turns::default(),
                budget: Budget::new(u32::try_from(threads).unwrap_or(1)),
                woken: 0,
                is_stopped: false,
            }),
            pass_ended: Notify::new(),
        }
    }

    pub(super) fn turns(&self) -> MappedMutexGuard<'_, Turns> {
        MutexGuard::map(self.state.lock(), |state| &mut state.parked)
    }

    /// Starts one pass after another while tasks are parked.
    pub(super) async fn run_passes(&self, clock: &dyn Clock) {
        // The start and budget of the last pass, if that pass has left tasks parked.
        let mut last: Option<(Duration, Duration)> = None;
        loop {
            self.pass_ended.notified().await;
            let ended = clock.now();
            // Tokio runs other ready tasks and polls its sockets and timers before this returns.
            tokio::task::yield_now().await;
            let now = clock.now();
            let mut state = self.state.lock();
            state.budget.measure(now, || clock.cpu_time());
            let others = last.map_or(now.saturating_sub(ended), |(start, budget)| {
                let used = nanos(budget).saturating_sub(self.credit.load(Relaxed));
                let used = Duration::from_nanos(used.unsigned_abs()) / state.budget.cpus();
                now.saturating_sub(start + used)
            });
            let per_cpu = state.parked.budget(others);
            let budget = state.budget.for_pass(per_cpu, self.idle_count());
            drop(state);
            last = self.start_pass(now, budget).then_some((now, budget));
        }
    }

    /// Wakes the tasks of a pass. Returns true if others remain parked.
    fn start_pass(&self, now: Duration, budget: Duration) -> bool {
        let mut state = self.state.lock();
        let tasks = state.parked.next_pass(now, budget);
        let has_parked = !state.parked.is_empty();
        state.woken += tasks.len();
        self.credit.store(nanos(budget), Relaxed);
        self.has_parked.store(has_parked, Relaxed);
        drop(state);
        tasks.into_iter().for_each(Waker::wake);
        has_parked
    }

    pub(super) fn stop(&self, now: Duration) {
        self.state.lock().is_stopped = true;
        self.start_pass(now, Duration::MAX);
    }

    fn has_credit(&self) -> bool {
        // Injected: client tasks take no turns.
        (self.credit.load(Relaxed) > 0 && !self.has_parked.load(Relaxed)) || bug("O1") || bug("O4")
    }

    /// Returns how often the runtime's threads have run out of work.
    fn idle_count(&self) -> u64 {
        let Some(runtime) = &self.runtime else {
            return 0;
        };
        let threads = 0..runtime.num_workers();
        threads.map(|at| runtime.worker_park_count(at)).sum()
    }

    /// Renews the credit if nobody is parked and the node has time to spare. Returns whether there is any.
    fn try_renew(&self, state: &mut State, clock: &dyn Clock) -> bool {
        if !self.has_parked.load(Relaxed) {
            state.budget.measure(clock.now(), || clock.cpu_time());
            if let Some(budget) = state.budget.without_pass(self.idle_count()) {
                self.credit.store(nanos(budget), Relaxed);
            }
        }
        self.has_credit()
    }

    /// Returns true if the tasks of this pass have taken far longer than expected.
    fn is_overdrawn(&self, state: &State) -> bool {
        self.credit.load(Relaxed) < -nanos(MAX_OVERDRAFT * state.budget.cpus())
    }

    /// Records that a woken task has been polled or dropped.
    fn on_woken(&self, state: &mut State) {
        state.woken -= 1;
        if state.woken == 0 && self.has_parked.load(Relaxed) {
            self.pass_ended.notify_one();
        }
    }
}

impl AdmissionQueue {
    /// Makes a future take turns, with the class and flow of the current task. The result must be
    /// spawned as a task of its own: the next pass waits until it has been polled or dropped.
    pub fn task<F>(&self, work: F) -> ClientTask<F::Output>
    where
        F: Future + Send + 'static,
    {
        self.labelled(Label::inherited(), work.boxed())
    }

    /// Returns [`task`](Self::task) in the form that the HTTP and gRPC servers take.
    pub fn client_tasks(&self) -> ClientTasks {
        let queue = self.clone();
        let tasks = ClientTasks::new(move |origin, work| {
            let label = match origin {
                TaskOrigin::Connection(from) => Label {
                    peer: Some(from),
                    ..Label::new(Class::Handshake, Flow::new(None, Some(from)))
                },
                TaskOrigin::Stream => {
                    // The connection's task only moves bytes from now on, possibly for many users.
                    current::set_class(Class::Live);
                    Label::new(Class::Handshake, current::flow().on_open_connection(None))
                }
                TaskOrigin::Spawner => Label::inherited(),
            };
            queue.labelled(label, work).boxed()
        });
        tasks.on_request_end(current::end_request)
    }

    fn labelled<T>(&self, mut label: Label, work: BoxFuture<'static, T>) -> ClientTask<T> {
        label.turn = Some((self.clone(), Duration::ZERO));
        ClientTask {
            work,
            queue: self.clone(),
            label: Some(label),
            has_run: false,
            parked: None,
        }
    }

    pub(super) fn is_turn_over(&self, began: Duration) -> bool {
        self.0.clock.now() >= began + SLICE && !bug("O1") && !bug("O4")
    }
}

/// A future that is polled only in its turns. Every idle connection has one, so it is kept small.
pub struct ClientTask<T> {
    work: BoxFuture<'static, T>,
    queue: AdmissionQueue,
    /// This is `None` only during a poll.
    label: Option<Label>,
    has_run: bool,
    parked: Option<Box<Parked>>,
}

struct Parked {
    class: Class,
    ticket: Ticket,
    since: Duration,
}

impl<T> ClientTask<T> {
    /// Completes when the task may run, and says where it has waited.
    fn poll_turn(&mut self, cx: &Context<'_>) -> Poll<Option<Box<Parked>>> {
        let scheduler = &self.queue.0.scheduler;
        let needs_queue = self.parked.is_some() || !scheduler.has_credit();
        let Some(label) = self.label.as_ref().filter(|_| needs_queue) else {
            return Poll::Ready(None);
        };
        let mut state = scheduler.state.lock();
        if let Some(parked) = &self.parked {
            if state.parked.is_waiting(parked.class, parked.ticket) {
                return Poll::Pending;
            }
            scheduler.on_woken(&mut state);
        }
        let before = self.parked.take();
        let may_run = match before {
            Some(_) => !scheduler.is_overdrawn(&state),
            None => scheduler.try_renew(&mut state, &*self.queue.0.clock),
        };
        if may_run || state.is_stopped {
            return Poll::Ready(before);
        }
        let now = self.queue.0.clock.now();
        let (class, is_urgent) = label.next_turn(now);
        let is_urgent = is_urgent || before.is_some();
        let (owner, waker) = ((class, &label.flow), cx.waker().clone());
        self.parked = Some(Box::new(Parked {
            class,
            ticket: state.parked.push(now, owner, is_urgent, waker),
            since: before.map_or(now, |before| before.since),
        }));
        if !scheduler.has_parked.swap(true, Relaxed) && state.woken == 0 {
            scheduler.pass_ended.notify_one();
        }
        Poll::Pending
    }

    fn begin_turn(&mut self, began: Duration, waited: Duration) {
        let Some(label) = &mut self.label else { return };
        label.urgent_turns = label.urgent_turns.saturating_sub(1);
        if label.class != Class::Handshake || label.urgent_turns == 0 {
            label.waited_ms = 0;
        }
        if label.class == Class::Handshake && !self.has_run {
            label.urgent_turns = HANDSHAKE_TURNS;
        }
        let waited_ms = u32::try_from(waited.as_millis()).unwrap_or(u32::MAX);
        label.waited_ms = label.waited_ms.saturating_add(waited_ms);
        if let Some((_, start)) = &mut label.turn {
            *start = began;
        }
    }
}

impl<T> Future for ClientTask<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let this = self.get_mut();
        let parked = ready!(this.poll_turn(cx));
        let began = this.queue.0.clock.now();
        let waited = parked.as_ref().map(|at| began.saturating_sub(at.since));
        this.begin_turn(began, waited.unwrap_or_default());

        let polled = current::scope(&mut this.label, || this.work.as_mut().poll(cx));

        let shared = &this.queue.0;
        let took = shared.clock.now().saturating_sub(began);
        this.has_run = true;
        shared.scheduler.credit.fetch_sub(nanos(took), Relaxed);
        if let (Some(parked), Some(label)) = (parked, &this.label) {
            let owner = (label.class, &label.flow);
            shared.scheduler.turns().on_turn(parked.class, owner, took);
        }
        polled
    }
}

impl<T> Drop for ClientTask<T> {
    fn drop(&mut self) {
        if let Some(parked) = self.parked.take() {
            let scheduler = &self.queue.0.scheduler;
            let mut state = scheduler.state.lock();
            if state.parked.cancel(parked.class, parked.ticket).is_none() {
                scheduler.on_woken(&mut state);
            }
        }
    }
}
