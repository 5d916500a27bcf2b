//! The async runtime that openraft runs on. It differs from openraft's Tokio runtime in two ways:
//!
//! - A replica's election timer is extended after a process pause.
//! - A panic in any of a replica's tasks marks the replica as broken.

use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};
use tokio_util::sync::CancellationToken;

tokio::task_local! {
    static GRACE: Duration;
    static BROKEN: CancellationToken;
}

thread_local! {
    /// The grace period and failure token for tasks that are being spawned on this thread.
    static SPAWN_CONTEXT: RefCell<Option<(Duration, CancellationToken)>> = const { RefCell::new(None) };
}

/// Calls `begin`, and gives the timers of the openraft tasks that it spawns a `grace` period.
///
/// `broken` is cancelled if one of those tasks, or a task that they spawn, panics. openraft would
/// otherwise keep running without it, and might never again elect a leader or replicate.
pub(crate) fn with_grace<T>(
    grace: Duration,
    broken: CancellationToken,
    begin: impl FnOnce() -> T,
) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            SPAWN_CONTEXT.set(None);
        }
    }
    SPAWN_CONTEXT.set(Some((grace, broken)));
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
        if let Some((grace, broken)) = SPAWN_CONTEXT.with_borrow(Clone::clone) {
            return TokioRuntime::spawn(GRACE.scope(grace, cancel_on_panic(broken, future)));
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
        let timer = match GRACE.try_with(|grace| *grace) {
            Ok(grace) => sleep_with_grace(at, grace).boxed(),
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
