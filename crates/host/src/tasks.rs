//! Spawns and tracks a node's tasks. A panic is reported to the task's owner. Fail points let tests
//! make tasks and actors panic.

use std::fmt;
use std::panic::{AssertUnwindSafe, Location, resume_unwind};
use std::sync::Arc;

use futures_util::future::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerWaitFuture;

/// A task panicked, or an actor failed permanently.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task started at {}:{} failed: {why}", at.file(), at.line())]
pub struct Panicked {
    /// The source location that spawned the task.
    pub at: &'static Location<'static>,
    pub why: String,
}

type PanicHandler = dyn Fn(Panicked) + Send + Sync;

/// Spawns tasks and waits for them to finish.
///
/// A panic is reported to the handler of the `Tasks` that spawned the task, which can, for example,
/// stop the node or restart an actor. Clones share the tracker and the handler.
#[derive(Clone)]
pub struct Tasks {
    tracker: TaskTracker,
    /// The panic handler, if any.
    on_panic: Option<Arc<PanicHandler>>,
    fail_points: FailPoints,
}

impl Tasks {
    /// Creates a set of tasks that calls `on_panic` for each task that panics.
    pub fn new(
        fail_points: FailPoints,
        on_panic: impl Fn(Panicked) + Send + Sync + 'static,
    ) -> Self {
        Self {
            tracker: TaskTracker::new(),
            on_panic: Some(Arc::new(on_panic)),
            fail_points,
        }
    }

    /// Returns a handle to the same set of tasks with a different panic handler.
    #[must_use]
    pub fn under(&self, on_panic: impl Fn(Panicked) + Send + Sync + 'static) -> Self {
        Self {
            on_panic: Some(Arc::new(on_panic)),
            ..self.clone()
        }
    }

    /// Returns a handle to the same set of tasks with no panic handler. Use it for independent
    /// tasks, whose failure only closes their own connection or channel.
    #[must_use]
    pub fn without_panic_handler(&self) -> Self {
        Self {
            on_panic: None,
            ..self.clone()
        }
    }

    /// Like [`Tasks::without_panic_handler`], but returns the plain tracker, which also has no fail
    /// points.
    #[must_use]
    pub fn unwatched(&self) -> TaskTracker {
        self.tracker.clone()
    }

    /// Spawns a task.
    #[track_caller]
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        // Without the box, Tokio's task code is compiled again for each caller.
        self.tracker.spawn(self.watch(task.boxed()))
    }

    /// Spawns a task and calls `end` with its output, or with its panic. The task is not boxed,
    /// because a session spawns one whenever it wakes up.
    #[track_caller]
    pub fn spawn_with_callback<F>(
        &self,
        task: F,
        end: impl FnOnce(Result<F::Output, Panicked>) + Send + 'static,
    ) where
        F: Future<Output: Send> + Send + 'static,
    {
        let at = Location::caller();
        let task = AssertUnwindSafe(self.fail_points.over(at, task)).catch_unwind();
        let task = task.map(move |done| end(done.map_err(|why| panicked(at, &*why))));
        self.tracker.spawn(self.watched(at, task));
    }

    /// Adds panic reporting and fail points to a future that is spawned elsewhere.
    #[track_caller]
    pub fn watch<F>(&self, task: F) -> impl Future<Output = F::Output> + Send + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let at = Location::caller();
        self.watched(at, self.fail_points.over(at, task))
    }

    /// Monitors an actor that has no supervisor. Reports a failure if the actor stops while `over`
    /// returns false.
    #[track_caller]
    pub fn monitor_actor(&self, running: JoinHandle<()>, over: impl Fn() -> bool + Send + 'static) {
        let (at, tasks) = (Location::caller(), self.clone());
        self.tracker.spawn(async move {
            let ended = running.await;
            if !over() {
                let why = match ended {
                    Ok(()) => "it ended early".to_owned(),
                    Err(error) => error.to_string(),
                };
                tasks.report(Panicked { at, why });
            }
        });
    }

    /// Reports a permanent failure: a task or actor has failed and will not be restarted again.
    #[track_caller]
    pub fn give_up(&self, why: String) {
        let at = Location::caller();
        self.report(Panicked { at, why });
    }

    fn report(&self, why: Panicked) {
        if let Some(on_panic) = &self.on_panic {
            on_panic(why);
        }
    }

    /// Marks a fail point at which a test can make an actor panic. It does nothing otherwise.
    #[track_caller]
    pub fn fail_point(&self) {
        self.fail_points.here(Location::caller());
    }

    fn watched<F>(
        &self,
        at: &'static Location<'static>,
        task: F,
    ) -> impl Future<Output = F::Output> + Send + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let on_panic = self.on_panic.clone();
        AssertUnwindSafe(task).catch_unwind().map(move |done| {
            done.unwrap_or_else(|why| {
                if let Some(on_panic) = on_panic {
                    on_panic(panicked(at, &*why));
                }
                // Propagate the panic, so that the `JoinHandle` reports it too.
                resume_unwind(why)
            })
        })
    }

    /// Closes the tracker, so that `wait` returns when the last task finishes.
    pub fn close(&self) {
        self.tracker.close();
    }

    /// Waits until the tracker is closed and all tasks have finished.
    pub fn wait(&self) -> TaskTrackerWaitFuture<'_> {
        self.tracker.wait()
    }

    /// Returns the number of running tasks.
    pub fn len(&self) -> usize {
        self.tracker.len()
    }

    /// Returns true if no task is running.
    pub fn is_empty(&self) -> bool {
        self.tracker.is_empty()
    }
}

/// Creates a set of tasks with no panic handler, as unit tests need.
impl Default for Tasks {
    fn default() -> Self {
        Self::from(TaskTracker::new())
    }
}

impl From<TaskTracker> for Tasks {
    fn from(tracker: TaskTracker) -> Self {
        Self {
            tracker,
            on_panic: None,
            fail_points: FailPoints::default(),
        }
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tasks").field(&self.len()).finish()
    }
}

fn panicked(at: &'static Location<'static>, why: &(dyn std::any::Any + Send)) -> Panicked {
    let text = why.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| why.downcast_ref::<String>().cloned());
    Panicked {
        at,
        why: text.unwrap_or_else(|| "without a message".to_owned()),
    }
}

type FailPredicate = dyn Fn(&'static Location<'static>) -> bool + Send + Sync;

/// Injects panics for tests, and does nothing by default.
///
/// The predicate is called after each poll of a task, with the location that spawned it, and
/// whenever an actor reaches [`Tasks::fail_point`].
#[derive(Clone, Default)]
pub struct FailPoints(Option<Arc<FailPredicate>>);

impl FailPoints {
    /// Creates fail points that panic at each location for which `fails` returns true.
    pub fn new(fails: impl Fn(&'static Location<'static>) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(fails)))
    }

    fn here(&self, at: &'static Location<'static>) {
        if self.0.as_ref().is_some_and(|fails| fails(at)) {
            panic!("failure injected by a test");
        }
    }

    fn over<F: Future + Send>(
        &self,
        at: &'static Location<'static>,
        task: F,
    ) -> impl Future<Output = F::Output> + Send + use<F> {
        use futures_util::future::Either;
        if self.0.is_none() {
            return Either::Left(task);
        }
        let fail_points = self.clone();
        let mut task = Box::pin(task);
        Either::Right(std::future::poll_fn(move |cx| {
            let polled = task.as_mut().poll(cx);
            fail_points.here(at);
            polled
        }))
    }
}

impl fmt::Debug for FailPoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Trials").field(&self.0.is_some()).finish()
    }
}

#[cfg(test)]
mod tests;
