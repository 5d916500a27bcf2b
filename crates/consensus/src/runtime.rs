//! The async runtime that openraft runs on. It differs from openraft's Tokio runtime in two ways:
//!
//! - A replica's election timer is extended after a process pause, and otherwise wakes the process
//!   together with the node's other timers.
//! - A panic in any of a replica's tasks marks the replica as broken.

use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_host::Clock;
use futures_util::future::{BoxFuture, FutureExt as _};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};
use tokio_util::sync::CancellationToken;

/// What the timers of a replica's tasks need.
#[derive(Clone)]
pub(crate) struct Timing {
    /// The time that a timer adds after a pause, which is also the period of the leaders' ticks.
    pub(crate) grace: Duration,
    pub(crate) clock: Arc<dyn Clock>,
}

tokio::task_local! {
    static TIMING: Timing;
    static BROKEN: CancellationToken;
}

thread_local! {
    /// The timing and failure token for tasks that are being spawned on this thread.
    static SPAWN_CONTEXT: RefCell<Option<(Timing, CancellationToken)>> = const { RefCell::new(None) };
}

/// Calls `begin`, and gives the timers of the openraft tasks that it spawns a grace period.
///
/// `broken` is cancelled if one of those tasks, or a task that they spawn, panics. openraft would
/// otherwise keep running without it, and might never again elect a leader or replicate.
pub(crate) fn with_grace<T>(
    timing: Timing,
    broken: CancellationToken,
    begin: impl FnOnce() -> T,
) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            SPAWN_CONTEXT.set(None);
        }
    }
    SPAWN_CONTEXT.set(Some((timing, broken)));
    let _reset = Reset;
    begin()
}

/// Wraps a task so that a panic in it cancels `broken`.
fn cancel_on_panic<T>(
    broken: CancellationToken,
    task: T,
) -> impl Future<Output = T::Output> + OptionalSend + 'static
where
    T: Future<Output: OptionalSend> + OptionalSend + 'static,
{
    let of_task = broken.clone();
    let task = AssertUnwindSafe(task).catch_unwind().map(move |done| {
        done.unwrap_or_else(|why| {
            broken.cancel();
            resume_unwind(why)
        })
    });
    BROKEN.scope(of_task, task)
}

/// Sleeps until `deadline`. If the process was paused, sleeps for at least `grace` after the pause,
/// because the leader's heartbeats may be waiting unread.
async fn sleep_with_grace(deadline: TokioInstant, grace: Duration) {
    // The first stop reveals a pause that ends only just after the deadline.
    let early = deadline.checked_sub(grace);
    let early = early.filter(|early| *early > TokioInstant::now());
    for stop in early.into_iter().chain([deadline]) {
        TokioRuntime::sleep_until(stop).await;
        if stop.elapsed() >= grace {
            return TokioRuntime::sleep(grace).await;
        }
    }
}

/// Like [`sleep_with_grace`], but ends at the last tick before the grace period, if one is still to come.
/// The deadline has usually moved by then, and openraft reads it again whenever its timer ends.
async fn sleep_until_tick(deadline: TokioInstant, Timing { grace, clock }: Timing) {
    let left = deadline.saturating_duration_since(TokioInstant::now());
    let (next, latest) = (
        clock.next_tick(grace),
        clock.now() + left.saturating_sub(grace),
    );
    let Some(ticks) = latest
        .checked_sub(next)
        .and_then(|rest| rest.as_nanos().checked_div(grace.as_nanos()))
    else {
        return sleep_with_grace(deadline, grace).await;
    };
    let wait = (next + grace * u32::try_from(ticks).unwrap_or(0)).saturating_sub(clock.now());
    let stop = TokioInstant::now() + wait;
    TokioRuntime::sleep_until(stop).await;
    if stop.elapsed() >= grace {
        TokioRuntime::sleep(grace).await;
    }
}

/// Work with a time limit. Unlike Tokio's, its timer can be any future.
pub(crate) struct Timeout<F> {
    work: Pin<Box<F>>,
    timer: BoxFuture<'static, ()>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, &'static str>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.work.poll_unpin(context) {
            Poll::Ready(done) => Poll::Ready(Ok(done)),
            Poll::Pending => self.timer.poll_unpin(context).map(|()| Err("timed out")),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = &'static str;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Without the box, Tokio's task code is compiled three times for each of openraft's tasks.
        let future = future.boxed();
        if let Some((timing, broken)) = SPAWN_CONTEXT.with_borrow(Clone::clone) {
            return TokioRuntime::spawn(TIMING.scope(timing, cancel_on_panic(broken, future)));
        }
        match BROKEN.try_with(Clone::clone) {
            Ok(broken) => TokioRuntime::spawn(cancel_on_panic(broken, future)),
            // This task belongs to a caller of openraft, which notices if it fails.
            Err(_) => TokioRuntime::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: TokioInstant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, work: F) -> Timeout<F> {
        let (work, timer) = (Box::pin(work), Self::sleep(duration).boxed());
        Timeout { work, timer }
    }

    /// openraft waits for its election deadline with this.
    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        at: TokioInstant,
        work: F,
    ) -> Timeout<F> {
        let timer = match TIMING.try_with(Timing::clone) {
            Ok(timing) => sleep_until_tick(at, timing).boxed(),
            Err(_) => Self::sleep_until(at).boxed(),
        };
        let work = Box::pin(work);
        Timeout { work, timer }
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests;
