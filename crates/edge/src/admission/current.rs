//! The class and flow of the task that is being polled.
//!
//! A task learns whom it serves only after it has read a request, deep in a protocol's code. The
//! label therefore travels with the task. Outside a labelled task, these functions do nothing.

use std::cell::RefCell;
use std::future::poll_fn;
use std::net::IpAddr;
use std::task::Poll;
use std::time::Duration;

use fanfare_core::admission::{Class, Flow};

use super::AdmissionQueue;

/// The first request of an older session is not part of its handshake. No library waits longer.
const NEW_FOR: Duration = Duration::from_secs(10);

thread_local! {
    static CURRENT: RefCell<Option<Label>> = const { RefCell::new(None) };
}

/// What the admission queue knows about a task.
pub(super) struct Label {
    pub(super) class: Class,
    pub(super) flow: Flow,
    /// The number of coming turns for which the task goes before the others of its flow.
    pub(super) urgent_turns: u8,
    /// How long the task has waited for this turn, or for all turns of its handshake.
    pub(super) waited_ms: u32,
    /// When the task's session arrived, if it has not asked for anything yet.
    pub(super) unpaced_since: Option<Duration>,
    /// The other end of the task's connection, if the task serves a whole connection.
    pub(super) peer: Option<IpAddr>,
    /// The task's queue, and the time at which its turn began. `None` if it needs no turns.
    pub(super) turn: Option<(AdmissionQueue, Duration)>,
}

impl Label {
    pub(super) fn new(class: Class, flow: Flow) -> Self {
        Self {
            class,
            flow,
            urgent_turns: 0,
            waited_ms: 0,
            unpaced_since: None,
            peer: None,
            turn: None,
        }
    }

    /// Returns the class of the task's next turn, and whether that turn is urgent.
    pub(super) fn next_turn(&self, now: Duration) -> (Class, bool) {
        let is_opening = self.unpaced_since.is_some_and(|at| now < at + NEW_FOR);
        // A wait for a turn has no deadline, so a new session must not wait behind the reads of others
        // before it can be refused.
        match self.class == Class::Read && is_opening {
            true => (Class::Handshake, true),
            false => (self.class, self.urgent_turns > 0),
        }
    }

    /// Returns the label for a task that the current one spawns.
    pub(super) fn inherited() -> Self {
        let inherited = with(|label| Self {
            urgent_turns: label.urgent_turns.min(1),
            unpaced_since: label.unpaced_since,
            ..Self::new(label.class, label.flow.clone())
        });
        inherited.unwrap_or_else(|| Self::new(Class::Live, Flow::default()))
    }
}

/// Makes `label` the current one while `poll` runs, and takes it back even after a panic.
pub(super) fn scope<T>(label: &mut Option<Label>, poll: impl FnOnce() -> T) -> T {
    struct Restore<'a>(&'a mut Option<Label>);
    impl Drop for Restore<'_> {
        fn drop(&mut self) {
            CURRENT.with_borrow_mut(|current| std::mem::swap(current, self.0));
        }
    }
    CURRENT.with_borrow_mut(|current| std::mem::swap(current, label));
    let _restore = Restore(label);
    poll()
}

fn with<T>(act: impl FnOnce(&mut Label) -> T) -> Option<T> {
    CURRENT.with_borrow_mut(|current| current.as_mut().map(act))
}

/// Gives a future the flow of the current task, without making it wait for turns. This suits work
/// that several clients share, or that a window limits.
pub fn on_behalf<F: Future>(work: F) -> impl Future<Output = F::Output> {
    Owner::current().run(work)
}

/// The class and flow of a task, for work that begins later.
pub(crate) struct Owner {
    class: Class,
    flow: Flow,
}

impl Owner {
    pub(crate) fn current() -> Self {
        let Label { class, flow, .. } = Label::inherited();
        Self { class, flow }
    }

    /// Like [`on_behalf`].
    pub(crate) fn run<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        let mut label = Some(Label::new(self.class, self.flow.clone()));
        let mut work = Box::pin(work);
        poll_fn(move |cx| scope(&mut label, || work.as_mut().poll(cx)))
    }
}

/// Gives a callback the class and flow of the current task. The callback reports the result of
/// admitted work, so a task that it spawns is urgent.
pub(crate) fn continuation<T>(callback: impl FnOnce(T)) -> impl FnOnce(T) {
    let mut label = Some(Label {
        urgent_turns: 1,
        ..Label::inherited()
    });
    move |result| scope(&mut label, || callback(result))
}

/// Sets the class of the current task's next turns.
pub fn set_class(class: Class) {
    with(|label| label.class = class);
}

/// Records whom the current task serves, which ends its handshake.
pub(crate) fn identify(flow: &Flow) {
    with(|label| {
        if label.class == Class::Handshake {
            (label.class, label.urgent_turns) = (Class::Read, 0);
        }
        // A publisher's flow has a prefix, which the client's own flow lacks.
        let is_known = label.flow == *flow
            || (label.flow.prefix().is_some() && label.flow.has_client_of(flow));
        if !is_known {
            label.flow = flow.clone();
        }
    });
}

/// Forgets whom a connection's task has served. On a proxy's connection, the next request may be any
/// client's.
pub(super) fn end_request() {
    with(|label| {
        label.flow = Flow::new(None, label.peer).on_open_connection(Some(label.class));
        label.class = Class::Handshake;
        (label.urgent_turns, label.waited_ms, label.unpaced_since) = (0, 0, None);
    });
}

/// Records that the current task publishes for this flow.
pub(crate) fn set_publisher(flow: &Flow) {
    with(|label| {
        label.class = Class::Publish;
        if label.flow != *flow {
            label.flow = flow.clone();
        }
    });
}

/// Puts the task's next turn before the others of its flow, so that work that has begun ends first.
pub(crate) fn make_urgent() {
    with(|label| label.urgent_turns = 1);
}

/// Replaces the time at which the task's new session arrived, and returns the old value.
pub(crate) fn replace_unpaced(since: Option<Duration>) -> Option<Duration> {
    with(|label| std::mem::replace(&mut label.unpaced_since, since)).flatten()
}

/// Records that the task's session has sent a request. Returns when the session arrived, if the
/// session is new and the request is its first.
pub(super) fn take_opening(now: impl FnOnce() -> Duration) -> Option<Duration> {
    replace_unpaced(None).filter(|since| arrival(now()) < *since + NEW_FOR)
}

pub(super) fn flow() -> Flow {
    with(|label| label.flow.clone()).unwrap_or_default()
}

/// Returns when the work that the task is doing now became ready.
pub(crate) fn arrival(now: Duration) -> Duration {
    let waited_ms = with(|label| label.waited_ms).unwrap_or(0);
    now.saturating_sub(Duration::from_millis(waited_ms.into()))
}

/// Returns true if the current task has used up its turn, and should let others run.
pub fn turn_is_over() -> bool {
    let is_over = |(queue, began): &(AdmissionQueue, Duration)| queue.is_turn_over(*began);
    with(|label| label.turn.as_ref().is_some_and(is_over)).unwrap_or(false)
}

/// Waits for the next turn if this one is used up. A long loop calls this in each iteration.
pub async fn checkpoint() {
    let mut must_yield = turn_is_over();
    poll_fn(move |cx| {
        if !std::mem::take(&mut must_yield) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
