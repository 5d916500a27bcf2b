//! Decides when a leader without a majority sends nothing. A leader that can send but not receive
//! would otherwise renew its lease at the followers forever, and no follower could replace it.
//!
//! openraft has such a rule, but starts the silence as soon as the lease has expired. A leader whose
//! process was paused would then wait to be replaced, although one heartbeat would renew its lease.

use std::time::Duration;

/// The state of a leader's contact with a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Contact {
    /// The lease is valid, or the followers have not had enough heartbeats to renew the lease.
    #[default]
    Expected,
    /// The majority is lost, and the leader sends nothing, so that the followers can elect another.
    Silent,
    /// The majority is lost, and the leader sends again, in case no other has been elected.
    Probing,
}

/// The silences of one leadership. All times count from the start of the leadership.
#[derive(Debug)]
pub(crate) struct Silence {
    lease: Duration,
    /// The length of each silence, and of the probing between two silences.
    interval: Duration,
    /// The number of heartbeats that a running leader sends within a lease.
    attempts: usize,
    /// When the last request was sent that a majority has acknowledged.
    acked: Duration,
    /// The times of the first `attempts` heartbeats after `acked`.
    unanswered: Vec<Duration>,
}

impl Silence {
    /// Creates the state for a leader that sends a heartbeat in each `period`.
    pub(crate) fn new(lease: Duration, interval: Duration, period: Duration) -> Self {
        // The heartbeat of the last period is due only when the lease has ended.
        let attempts = lease.as_nanos().div_ceil(period.as_nanos()).max(2) - 1;
        Self {
            lease,
            interval,
            attempts: usize::try_from(attempts).unwrap_or(usize::MAX),
            acked: Duration::ZERO,
            unanswered: Vec::new(),
        }
    }

    /// Records that a majority has acknowledged a request that was sent at `sent`.
    pub(crate) fn on_ack(&mut self, sent: Duration) {
        self.acked = self.acked.max(sent);
        self.unanswered.retain(|at| *at > sent);
    }

    pub(crate) fn on_heartbeat(&mut self, now: Duration) {
        if self.unanswered.len() < self.attempts {
            self.unanswered.push(now);
        }
    }

    /// Returns the state at `now`, and how long that state lasts if nothing else is recorded.
    pub(crate) fn contact(&self, now: Duration) -> (Contact, Option<Duration>) {
        let Some(last_attempt) = self.unanswered.get(self.attempts - 1) else {
            return (Contact::Expected, None);
        };
        let lost_at = (self.acked + self.lease).max(*last_attempt);
        let Some(lost_for) = now.checked_sub(lost_at) else {
            return (Contact::Expected, Some(lost_at - now));
        };
        let (lost_for, interval) = (lost_for.as_nanos(), self.interval.as_nanos());
        let contact = match (lost_for / interval).is_multiple_of(2) {
            true => Contact::Silent,
            false => Contact::Probing,
        };
        let left = u64::try_from(interval - lost_for % interval).unwrap_or(u64::MAX);
        (contact, Some(Duration::from_nanos(left)))
    }
}

#[cfg(test)]
mod tests;
