//! Transfers the leadership of a shard to another replica, the successor.
//!
//! The leader serves as usual until the successor has nearly caught up. It then holds new drafts
//! and attachments, waits for the batches in flight, and asks the successor to stand for election.
//! Held requests go to the new leader, or are served here if the transfer fails.

use std::time::Duration;

use super::waiting::{Request, Waiting};
use crate::id::ReplicaId;

/// The successor must lag by fewer entries than this, roughly the number in flight, before drafts
/// are held. The caller of [`Handover::begin`] checks this.
pub const MAX_BEHIND: u64 = 64;
/// How long to wait for a successor to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the batches in flight may take to be applied and reach the successor. After that, this
/// replica continues to lead.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);
/// Each failed handover doubles that time, up to this often, because a distant leader needs several round
/// trips. The longest time, 2.4 seconds, is half of the default timeout of a publish.
const MAX_DOUBLINGS: u32 = 3;
/// How long the successor may take to win its election. After that, this replica continues if it
/// still leads.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after a failed handover before trying another.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state of a leadership transfer.
#[derive(Clone, Debug)]
pub struct Handover<R> {
    /// The requested successor while it catches up, and the deadline for that.
    wanted: Option<(ReplicaId, Duration)>,
    /// No handover starts before this time.
    not_before: Duration,
    failures: u32,
    transfer: Option<Transfer<R>>,
}

#[derive(Clone, Debug)]
struct Transfer<R> {
    successor: ReplicaId,
    phase: TransferPhase,
    began: Duration,
    until: Duration,
    held: Waiting<R>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransferPhase {
    /// Waiting for the batches in flight.
    Settling,
    /// Sending the last entries to the successor, and then asking it to stand for election.
    Asking,
    /// Waiting for the successor to be elected.
    Requested,
}

/// A handover that has succeeded or failed.
#[derive(Clone, Debug)]
pub struct Finished<R> {
    pub successor: ReplicaId,
    pub took: Duration,
    /// The held requests, in order of arrival.
    pub held: Vec<R>,
}

impl<R> Default for Handover<R> {
    fn default() -> Self {
        Self {
            wanted: None,
            not_before: Duration::ZERO,
            failures: 0,
            transfer: None,
        }
    }
}

impl<R: Request> Handover<R> {
    /// Requests that `successor` take over as soon as it has nearly caught up.
    pub fn request_handover(&mut self, now: Duration, successor: ReplicaId) {
        self.wanted = Some((successor, now + CATCH_UP_TIMEOUT));
    }

    /// Returns the requested successor. Returns `None` while a handover is in progress or has just
    /// failed.
    pub fn wanted(&mut self, now: Duration) -> Option<ReplicaId> {
        let is_free = !self.is_under_way();
        self.wanted = self.wanted.filter(|(_, until)| *until > now && is_free);
        let (successor, _) = self.wanted.filter(|_| now >= self.not_before)?;
        Some(successor)
    }

    /// Starts holding drafts, once the successor lags by fewer than [`MAX_BEHIND`] entries.
    /// `queued` are the drafts that have not been proposed.
    pub fn begin(&mut self, now: Duration, successor: ReplicaId, queued: impl Iterator<Item = R>) {
        self.wanted = None;
        let mut held = Waiting::default();
        queued.for_each(|request| held.push(request));
        self.transfer = Some(Transfer {
            successor,
            phase: TransferPhase::Settling,
            began: now,
            until: now + DRAIN_TIMEOUT * (1 << self.failures.min(MAX_DOUBLINGS)),
            held,
        });
    }

    pub fn is_under_way(&self) -> bool {
        self.transfer.is_some()
    }

    /// Holds a request until the leader is known. Returns it if no handover is in progress.
    pub fn hold(&mut self, request: R) -> Result<(), R> {
        match &mut self.transfer {
            Some(transfer) => {
                transfer.held.push(request);
                Ok(())
            }
            None => Err(request),
        }
    }

    /// Drops the held requests that match `which`.
    pub fn withdraw(&mut self, which: impl FnMut(&R) -> bool) {
        if let Some(transfer) = &mut self.transfer {
            transfer.held.take_if(which);
        }
    }

    /// Returns true if the handover is waiting for the batches in flight.
    pub fn is_settling(&self) -> bool {
        let transfer = self.transfer.as_ref();
        transfer.is_some_and(|one| one.phase == TransferPhase::Settling)
    }

    /// Returns the replica to ask to take over, and how long it may take to receive the last
    /// entries. Returns `Some` only once, when no batch is in flight any more.
    pub fn take_successor_to_ask(
        &mut self,
        now: Duration,
        none_in_flight: bool,
    ) -> Option<(ReplicaId, Duration)> {
        if !self.is_settling() || !none_in_flight {
            return None;
        }
        let transfer = self.transfer.as_mut()?;
        transfer.phase = TransferPhase::Asking;
        let within = transfer.until.saturating_sub(now);
        Some((transfer.successor, within))
    }

    /// Records that the successor was asked. Returns it and the time since the handover began.
    pub fn on_transfer_requested(&mut self, now: Duration) -> Option<(ReplicaId, Duration)> {
        let transfer = self.transfer.as_mut()?;
        transfer.phase = TransferPhase::Requested;
        transfer.until = now + ELECTION_TIMEOUT;
        let took = now.saturating_sub(transfer.began);
        Some((transfer.successor, took))
    }

    /// Removes and returns the held requests that have timed out.
    pub fn expire(&mut self, now: Duration) -> Vec<R> {
        let transfer = self.transfer.as_mut();
        transfer.map_or_else(Vec::new, |transfer| transfer.held.expire(now))
    }

    /// Returns true if the handover has timed out, because batches did not end or the successor did
    /// not take over.
    pub fn is_late(&self, now: Duration) -> bool {
        let transfer = self.transfer.as_ref();
        // During `Asking`, the caller that makes the request reports the timeout.
        transfer.is_some_and(|one| one.until <= now && one.phase != TransferPhase::Asking)
    }

    /// Aborts the handover. This replica continues to lead, and the held requests must be admitted
    /// again.
    pub fn give_up(&mut self, now: Duration) -> Option<Finished<R>> {
        let over = self.end(now)?;
        self.not_before = now + RETRY_DELAY;
        self.failures = self.failures.saturating_add(1);
        Some(over)
    }

    /// Finishes the handover when the leadership ends. The held requests go to the new leader.
    pub fn end(&mut self, now: Duration) -> Option<Finished<R>> {
        let mut transfer = self.transfer.take()?;
        Some(Finished {
            successor: transfer.successor,
            took: now.saturating_sub(transfer.began),
            held: transfer.held.take(),
        })
    }
}

#[cfg(test)]
mod tests;
