//! Turns the time budget of one CPU into that of the node, and renews it while the node has time to spare.
//!
//! The number of threads says little about a node's CPU time. A container with a low weight has a thread
//! for each core of its host, and may get one CPU for all of them. So the budget follows the CPU time that
//! the process has recently used. That does not hold back a node on a quiet host, whose passes are only
//! more frequent until the budget has grown.

use std::time::Duration;

use super::turns::BUDGET;

/// A measurement lasts at least this long, which is two periods of a cgroup's quota.
const MEASUREMENT: Duration = Duration::from_millis(200);
/// The budget is for this many times the measured CPUs, so that a node can use more than it has so far.
const HEADROOM: f64 = 1.25;
/// The budget is for at least this many CPUs, if there are as many threads. Passes of that length do not
/// endanger a lease, and shorter ones would collect fewer messages for each batch.
const MIN_CPUS: u32 = 2;

/// What a node knows about the CPU time that it gets.
#[derive(Debug)]
pub struct Budget {
    threads: u32,
    cpus: u32,
    /// When the current measurement began, and the process's CPU time then.
    began: Option<(Duration, Duration)>,
    /// How often threads had run out of work when the budget was last renewed.
    idle_count: u64,
}

impl Budget {
    pub fn new(threads: u32) -> Self {
        Self {
            threads,
            cpus: threads.min(MIN_CPUS),
            began: None,
            idle_count: 0,
        }
    }

    /// Returns the number of CPUs that the budget is for.
    pub fn cpus(&self) -> u32 {
        self.cpus
    }

    /// Ends a measurement if that is due, and only then calls `cpu_time` for the CPU time of the process.
    /// Where that is unknown, each thread counts as a CPU.
    pub fn measure(&mut self, now: Duration, cpu_time: impl FnOnce() -> Option<Duration>) {
        if self.began.is_some_and(|(at, _)| now < at + MEASUREMENT) {
            return;
        }
        let Some(total) = cpu_time() else {
            self.cpus = self.threads;
            return;
        };
        if let Some((at, before)) = self.began.replace((now, total)) {
            let used = total.saturating_sub(before).div_duration_f64(now - at);
            let cpus = (used * HEADROOM).ceil() as u32;
            self.cpus = cpus.max(MIN_CPUS).min(self.threads);
        }
    }

    /// Returns the budget of a pass in which each CPU gives client tasks `per_cpu`. `idle_count` says how
    /// often the runtime's threads have run out of work so far.
    pub fn for_pass(&mut self, per_cpu: Duration, idle_count: u64) -> Duration {
        self.idle_count = idle_count;
        per_cpu * self.cpus
    }

    /// Returns a budget that needs no pass, if a thread has run out of work since the last one was given.
    /// No task of the node was waiting then, so parking a client's task would only delay it.
    pub fn without_pass(&mut self, idle_count: u64) -> Option<Duration> {
        (idle_count != self.idle_count).then(|| self.for_pass(BUDGET.0, idle_count))
    }
}
