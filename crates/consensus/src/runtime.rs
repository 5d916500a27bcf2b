//! The async runtime that openraft runs on. It differs from openraft's Tokio runtime in two ways:
//!
//! - A replica's ticks follow its `Timer`, and are postponed after a process pause.
//! - A panic in any of a replica's tasks marks the replica as broken.

use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::FutureExt as _;
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;

use crate::pace::Timer;

/// Besides the ticks, one task that `Raft::run` spawns uses `sleep_until`: it waits for at most this
/// long before it reports a completed write. That wait must not be extended to the next tick.
const WRITE_REPORT_DELAY: Duration = Duration::from_micros(1);

tokio::task_local! {
    static TIMER: Arc<Timer>;
    static BROKEN: CancellationToken;
}

thread_local! {
    /// The timer and failure token for tasks that are being spawned on this thread.
    static SPAWN_CONTEXT: RefCell<Option<(Arc<Timer>, CancellationToken)>> = const { RefCell::new(None) };
}

/// Calls `begin`, and makes the openraft tasks that it spawns follow `timer`.
///
/// `broken` is cancelled if one of those tasks, or a task that they spawn, panics. openraft would
/// otherwise keep running without it, and might never again elect a leader or replicate.
pub(crate) fn with_timer<T>(
    timer: Arc<Timer>,
    broken: CancellationToken,
    begin: impl FnOnce() -> T,
) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            SPAWN_CONTEXT.set(None);
        }
    }
    SPAWN_CONTEXT.set(Some((timer, broken)));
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

/// The sleep future that openraft uses.
pub(crate) struct PacedSleep {
    sleep: Pin<Box<Sleep>>,
    /// If the sleep wakes at least this late, it is extended once by this long.
    pause_grace: Option<Duration>,
}

impl PacedSleep {
    fn new(sleep: Sleep, pause_grace: Option<Duration>) -> Self {
        let sleep = Box::pin(sleep);
        Self { sleep, pause_grace }
    }
}

impl Future for PacedSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        ready!(self.sleep.as_mut().poll(context));
        let late = self.sleep.deadline().elapsed();
        match self.pause_grace.take() {
            Some(pause_grace) if late >= pause_grace => {
                let now = self.sleep.deadline() + late;
                self.sleep.as_mut().reset(now + pause_grace);
                self.sleep.as_mut().poll(context)
            }
            Some(_) | None => Poll::Ready(()),
        }
    }
}

/// The Tokio runtime, with replica ticks aligned to their schedule.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = PacedSleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        if let Some((timer, broken)) = SPAWN_CONTEXT.with_borrow(Clone::clone) {
            return TokioRuntime::spawn(TIMER.scope(timer, cancel_on_panic(broken, future)));
        }
        match BROKEN.try_with(Clone::clone) {
            Ok(broken) => TokioRuntime::spawn(cancel_on_panic(broken, future)),
            // This task belongs to a caller of openraft, which notices if it fails.
            Err(_) => TokioRuntime::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> PacedSleep {
        PacedSleep::new(TokioRuntime::sleep(duration), None)
    }

    fn sleep_until(deadline: TokioInstant) -> PacedSleep {
        if deadline <= TokioInstant::now() + WRITE_REPORT_DELAY {
            return PacedSleep::new(TokioRuntime::sleep_until(deadline), None);
        }
        let paced = TIMER.try_with(|timer| (timer.next(deadline), timer.pause_grace()));
        let (deadline, pause_grace) = paced.unwrap_or((deadline, None));
        PacedSleep::new(TokioRuntime::sleep_until(deadline), pause_grace)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: TokioInstant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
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
mod tests {
    use fanfare_core::id::ReplicaId;

    use super::*;
    use crate::pace::Pace;

    #[tokio::test]
    async fn only_tasks_started_by_run_have_aligned_timers() {
        let timer = Timer::new(Pace::default(), ReplicaId(1), Duration::from_millis(150));
        timer.set_leads(true);
        let began = TokioInstant::now();
        // The first request sets the origin of the schedule.
        timer.next(began);
        let wanted = began + Duration::from_millis(30);
        let ask = || async move { Runtime::sleep_until(wanted).sleep.deadline() };
        let broken = CancellationToken::new();
        let paced = with_timer(Arc::new(timer), broken, || Runtime::spawn(ask()));
        let other = Runtime::spawn(ask());
        let requested = Runtime::sleep_until(wanted).sleep.deadline();
        assert_eq!(other.await.unwrap(), requested);
        let later = paced.await.unwrap().duration_since(requested);
        assert_eq!(later, Duration::from_millis(170));
    }

    #[tokio::test(start_paused = true)]
    async fn the_report_of_a_completed_write_does_not_wait_for_a_tick() {
        let timer = Timer::new(Pace::default(), ReplicaId(1), Duration::from_millis(150));
        let wanted = TokioInstant::now() + WRITE_REPORT_DELAY;
        timer.next(wanted + Duration::from_millis(30));
        let ask = move || async move { Runtime::sleep_until(wanted).sleep.deadline() };
        let broken = CancellationToken::new();
        let deadline = with_timer(Arc::new(timer), broken, || Runtime::spawn(ask()));
        assert_eq!(deadline.await.unwrap(), ask().await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_replica_handles_pending_messages_before_its_timer() {
        let period = Duration::from_millis(200);
        let look = async |leads: bool, stood: Duration| {
            let timer = Timer::new(Pace::default(), ReplicaId(0), Duration::from_millis(150));
            timer.set_leads(leads);
            let wanted = TokioInstant::now();
            let look = async move { Runtime::sleep_until(wanted + period).await };
            let look = with_timer(Arc::new(timer), CancellationToken::new(), || {
                Runtime::spawn(look)
            });
            // Let the task start its sleep, then simulate a process pause.
            tokio::task::yield_now().await;
            tokio::time::advance(period + stood).await;
            let went_on = TokioInstant::now();
            look.await.unwrap();
            went_on.elapsed()
        };
        let long = Duration::from_secs(3);
        assert!(look(false, long).await >= period);
        assert!(look(false, Duration::from_millis(20)).await < period);
        assert!(look(true, long).await < period);
    }

    #[tokio::test]
    async fn a_panic_in_any_task_fails_the_replica() {
        let timer = || Timer::new(Pace::default(), ReplicaId(1), Duration::from_millis(150));
        let (broken, other) = (CancellationToken::new(), CancellationToken::new());
        let fails = || async { panic!("failure injected by a test") };
        let begins = move || async move { Runtime::spawn(fails()).await };
        with_timer(
            Arc::new(timer()),
            other.clone(),
            || Runtime::spawn(async {}),
        );
        with_timer(Arc::new(timer()), broken.clone(), || {
            Runtime::spawn(begins())
        });
        broken.cancelled().await;
        assert!(Runtime::spawn(fails()).await.is_err());
        assert!(!other.is_cancelled());
    }
}
