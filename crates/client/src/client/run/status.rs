//! What a run learns from the outcomes of its messages: when a keepalive is due, and whether it must
//! stop.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fanfare_host::Clock;
use fanfare_types::end::EndReason;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::chain::Chain;
use crate::client::publish::Series;
use crate::closing::Closing;
use crate::draft_queue::Report;
use crate::error::Error;

/// The longest silence of a run, which is also how long it may take to notice a stop.
const MAX_INTERVAL: Duration = Duration::from_secs(5);

/// When the next keepalive is due, and the time between two of them.
struct Schedule {
    due: Duration,
    interval: Duration,
}

/// The state that a run shares with its task and with the publisher's.
pub(super) struct RunStatus {
    clock: Arc<dyn Clock>,
    /// The login during which the run was opened.
    pub(super) login: u64,
    /// Closed when the run cannot continue.
    pub(super) aborted: Closing,
    reason: OnceLock<EndReason>,
    schedule: Mutex<Schedule>,
    /// An ack has moved the next keepalive forward, because the rule has changed.
    sooner: Notify,
}

impl RunStatus {
    pub(super) fn new(clock: Arc<dyn Clock>, login: u64) -> Self {
        let schedule = Schedule {
            due: clock.now(),
            interval: MAX_INTERVAL,
        };
        Self {
            clock,
            login,
            aborted: Closing::default(),
            reason: OnceLock::new(),
            schedule: Mutex::new(schedule),
            sooner: Notify::new(),
        }
    }

    /// Returns the series of the written messages, each failure of which aborts the run.
    pub(super) fn main_series(self: &Arc<Self>) -> Series {
        self.series(|_| true)
    }

    /// Returns a series for one keepalive or last message, which aborts the run only if the topic has
    /// ended.
    pub(super) fn side_series(self: &Arc<Self>) -> Series {
        self.series(|error| error.end().is_some())
    }

    fn series(self: &Arc<Self>, aborts: fn(&Error) -> bool) -> Series {
        let status = self.clone();
        let listener = move |report: &Report| match report {
            Ok(acked) => status.on_ack(acked.end_after_ms.map(Duration::from_millis)),
            Err(error) => {
                let error = Error::from(error.clone());
                if let Some(reason) = error.end() {
                    status.on_ended(reason);
                }
                if aborts(&error) {
                    status.aborted.close(error);
                }
            }
        };
        Series {
            chain: Arc::new(Chain::with_listener(listener)),
            login: self.login,
        }
    }

    fn on_ack(&self, end_after: Option<Duration>) {
        let interval = end_after.map_or(MAX_INTERVAL, |rule| MAX_INTERVAL.min(rule / 3));
        let due = self.clock.now().saturating_add(interval);
        let before = std::mem::replace(&mut *self.schedule.lock(), Schedule { due, interval });
        if due < before.due {
            self.sooner.notify_one();
        }
    }

    pub(super) fn on_ended(&self, reason: EndReason) {
        self.reason.get_or_init(|| reason);
    }

    pub(super) fn reason(&self) -> Option<EndReason> {
        self.reason.get().copied()
    }

    /// Waits until a keepalive is due, and schedules the next one.
    pub(super) async fn wait_until_silent(&self) {
        while let Some(due) = self.pending_or_reschedule() {
            tokio::select! { biased;
                () = self.sooner.notified() => {}
                () = self.clock.sleep_until(due) => {}
            }
        }
    }

    /// Returns when the next keepalive is due. If that is now, it schedules the following one instead.
    fn pending_or_reschedule(&self) -> Option<Duration> {
        let (now, mut schedule) = (self.clock.now(), self.schedule.lock());
        if now < schedule.due {
            return Some(schedule.due);
        }
        schedule.due = now.saturating_add(schedule.interval);
        None
    }
}
