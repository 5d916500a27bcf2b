//! Detects process pauses from late timer ticks. The caller runs the timer and passes in the times.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::millis;

/// Shorter delays are normal on a busy machine and do not count as pauses.
const MIN_PAUSE: Duration = Duration::from_millis(50);
/// The first pause of at least this length in a window is reported at once.
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// The other pauses in a window of this length are reported together, if they include another long
/// one or add up to a tenth of the window.
const WINDOW: Duration = Duration::from_secs(60);

/// Detects pauses and decides when to report them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pauses {
    /// When the current window began.
    since: Duration,
    /// The number of long pauses in the window.
    long: u32,
    /// The total of all pauses in the window except the first long one.
    others: Duration,
    /// The time of the previous tick, and the process's CPU time then.
    last_used: Option<(Duration, Duration)>,
}

/// The length of the pause before a timer tick, and the report that is due, if any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pause {
    pub duration: Duration,
    pub warning: Option<PauseWarning>,
}

/// A report for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseWarning {
    /// The process paused once for this long.
    Once(Duration),
    /// The process paused repeatedly. The fields are the total paused time and the period.
    Repeatedly(Duration, Duration),
}

impl Pauses {
    /// The interval between timer ticks.
    pub const TICK_INTERVAL: Duration = Duration::from_millis(100);
    /// The interval of an idle node, which its other timers wake this often anyway.
    const IDLE_INTERVAL: Duration = Duration::from_millis(250);
    /// A process that uses less than one part in this many of a core is idle, and no quota throttles it.
    const IDLE_PART: u32 = 25;

    /// Returns the interval until the next tick, given the process's CPU time if that is known. Short
    /// pauses are counted only while the node works, or has had a pause in this window.
    pub fn next_interval(&mut self, now: Duration, cpu_time: Option<Duration>) -> Duration {
        let before = std::mem::replace(&mut self.last_used, cpu_time.map(|used| (now, used)));
        let is_idle = before.zip(cpu_time).is_some_and(|((at, before), used)| {
            used.saturating_sub(before) * Self::IDLE_PART < now.saturating_sub(at)
        });
        match is_idle && self.long == 0 && self.others.is_zero() {
            true => Self::IDLE_INTERVAL,
            false => Self::TICK_INTERVAL,
        }
    }

    /// Records a tick that was scheduled for `due` and ran at `now`.
    pub fn record_tick(&mut self, due: Duration, now: Duration) -> Pause {
        let late = now.saturating_sub(due);
        let duration = if late < MIN_PAUSE {
            Duration::ZERO
        } else {
            late
        };
        self.long += u32::from(duration >= LONG_PAUSE);
        if duration >= LONG_PAUSE && self.long == 1 {
            let warning = Some(PauseWarning::Once(duration));
            return Pause { duration, warning };
        }
        self.others += duration;
        let period = now.saturating_sub(self.since);
        let mut warning = None;
        if period >= WINDOW {
            let Self { long, others, .. } = std::mem::take(self);
            self.since = now;
            warning = (long > 1 || others >= period / 10)
                .then_some(PauseWarning::Repeatedly(others, period));
        }
        Pause { duration, warning }
    }
}

/// Sums up the pauses of the last few seconds, for status queries.
#[derive(Clone, Copy, Debug, Default)]
pub struct PauseStats {
    since: Duration,
    paused: Duration,
    /// The integral of the waiting time over the span, in seconds squared. Divided by the span, it
    /// gives the mean wait of a request.
    wait_integral: f64,
}

/// A recent period in which the process was paused for a large part of the time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PauseSummary {
    pub paused: Duration,
    pub period: Duration,
    /// The mean time that a request waits for the process to run.
    pub wait: Duration,
}

impl PauseStats {
    /// The length of one measurement period.
    const SPAN: Duration = Duration::from_secs(10);

    /// Records a pause of `duration` before the tick at `now`.
    ///
    /// Returns `Some` at the end of each period. It contains a summary if the process was paused
    /// for at least a tenth of the period.
    pub fn record_tick(
        &mut self,
        duration: Duration,
        now: Duration,
    ) -> Option<Option<PauseSummary>> {
        self.paused += duration;
        self.wait_integral += duration.as_secs_f64().powi(2) / 2.0;
        let period = now.saturating_sub(self.since);
        if period < Self::SPAN {
            return None;
        }
        let Self {
            paused,
            wait_integral,
            ..
        } = std::mem::take(self);
        self.since = now;
        let wait = Duration::from_secs_f64(wait_integral / period.as_secs_f64());
        Some((paused >= period / 10).then_some(PauseSummary {
            paused,
            period,
            wait,
        }))
    }
}

/// Estimates how long requests have waited in socket buffers while the process was paused.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The time of the last tick in milliseconds, or 0 if the timer is not running.
    last_tick: AtomicU64,
    /// When the last long pause ended and how long it was, in milliseconds.
    resumed_at: AtomicU64,
    paused: AtomicU64,
}

impl Backlog {
    /// For this long after a pause, a request that is read may have arrived during the pause.
    const BACKLOG_PERIOD: Duration = Duration::from_secs(10);

    /// Records a timer tick. Call this after each [`Pauses::next_interval`].
    pub fn record_tick(&self, now: Duration) {
        let paused = self.since_last_tick(now);
        if paused >= LONG_PAUSE {
            self.paused.store(millis(paused), Ordering::Relaxed);
            self.resumed_at.store(millis(now), Ordering::Relaxed);
        }
        self.last_tick.store(millis(now).max(1), Ordering::Relaxed);
    }

    /// Returns the maximum age of a request that is read now.
    pub fn age(&self, now: Duration) -> Duration {
        // After a pause, a request may be read before the timer ticks.
        let since_last_tick = self.since_last_tick(now);
        if since_last_tick >= LONG_PAUSE {
            return since_last_tick;
        }
        let resumed_at = Duration::from_millis(self.resumed_at.load(Ordering::Relaxed));
        let is_recent = now.saturating_sub(resumed_at) < Self::BACKLOG_PERIOD;
        let paused = Duration::from_millis(self.paused.load(Ordering::Relaxed));
        if is_recent { paused } else { Duration::ZERO }
    }

    fn since_last_tick(&self, now: Duration) -> Duration {
        match self.last_tick.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            last_tick => now.saturating_sub(Duration::from_millis(last_tick)),
        }
    }
}

#[cfg(test)]
mod tests;
