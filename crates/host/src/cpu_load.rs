//! Measures whether a node's CPU is the limit, so that waiting for larger batches pays.
//!
//! The CPU is *busy* if the runtime's workers work three quarters of the time. It is also busy if they work a
//! little and wait long for a core, as next to other processes or under a container's weight. The
//! measurement needs no timer, because it is renewed by those who ask.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::system::thread_times;
use crate::{Clock, RealClock};

/// The shortest period that is measured. It spans several of the kernel's time slices.
const PERIOD: Duration = Duration::from_millis(100);
/// Queues form before the workers are always at work, so this percentage counts as busy.
const BUSY_PERCENT: u32 = 75;
/// Below this percentage of a single core, waiting would save too little, however contended the cores are.
const CONTENDED_PERCENT: u32 = 20;

/// What a runtime has done so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuUse {
    pub workers: u32,
    /// The total time for which they were not asleep.
    pub worked: Duration,
    /// Whether they have lately waited for a core at least half as long as they have run.
    pub is_contended: bool,
}

/// The latest measurement of one node.
#[derive(Debug, Default)]
pub struct CpuLoad {
    /// When it was made, and [`CpuUse::worked`] at that time.
    last: Mutex<(Duration, Duration)>,
    is_busy: AtomicBool,
}

impl CpuLoad {
    /// Returns true if the CPU was busy in the last period. Calls `measure` if that has ended.
    pub fn is_busy(&self, now: Duration, measure: impl FnOnce() -> CpuUse) -> bool {
        let due = self.last.try_lock().filter(|last| now >= last.0 + PERIOD);
        if let Some(mut last) = due {
            let used = measure();
            let (period, worked) = (now - last.0, used.worked.saturating_sub(last.1));
            let is_busy = worked * 100 >= period * BUSY_PERCENT * used.workers.max(1)
                || (used.is_contended && worked * 100 >= period * CONTENDED_PERCENT);
            self.is_busy.store(is_busy, Ordering::Relaxed);
            *last = (now, used.worked);
        }
        self.is_busy.load(Ordering::Relaxed)
    }
}

/// The system clock of a node that has a runtime to itself.
#[derive(Debug)]
pub struct NodeClock {
    clock: RealClock,
    load: CpuLoad,
}

impl From<RealClock> for NodeClock {
    fn from(clock: RealClock) -> Self {
        let load = CpuLoad::default();
        Self { clock, load }
    }
}

impl Clock for NodeClock {
    fn now(&self) -> Duration {
        self.clock.now()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    fn cpu_time(&self) -> Option<Duration> {
        self.clock.cpu_time()
    }

    fn is_cpu_busy(&self) -> bool {
        self.load.is_busy(self.now(), of_runtime)
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.clock.sleep_until(at)
    }
}

/// Measures the calling task's runtime. The calling thread stands for all its workers' waits.
fn of_runtime() -> CpuUse {
    thread_local! {
        static LAST: Cell<(Duration, Duration)> = const { Cell::new((Duration::ZERO, Duration::ZERO)) };
    }
    let Ok(runtime) = tokio::runtime::Handle::try_current() else {
        return CpuUse::default();
    };
    let metrics = runtime.metrics();
    let workers = 0..metrics.num_workers();
    CpuUse {
        workers: u32::try_from(workers.len()).unwrap_or(u32::MAX),
        worked: workers
            .map(|at| metrics.worker_total_busy_duration(at))
            .sum(),
        is_contended: thread_times().is_some_and(|(ran, waited)| {
            let before = LAST.replace((ran, waited));
            waited.saturating_sub(before.1) * 2 > ran.saturating_sub(before.0)
        }),
    }
}

#[cfg(test)]
mod tests;
