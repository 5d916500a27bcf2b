//! The state that a publisher shares with its task: the last error and the counters, and the
//! requests to turn off timeouts, to reconnect, and to stop.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::draft_queue::DraftQueue;

/// The status and controls of a publisher's task.
#[derive(Debug, Default)]
pub(crate) struct TaskStatus {
    /// The number of retries.
    pub(crate) sent_again: AtomicU64,
    /// The number of drafts that were stored after a later one of their topic.
    pub(crate) overtaken: AtomicU64,
    insists: AtomicBool,
    /// A node has responded, with an ack or an error.
    met: AtomicBool,
    why: Mutex<Option<String>>,
    /// Asks the task to reconnect now.
    pub(crate) retry_now: Notify,
    /// Asks the task to fail the remaining drafts and stop.
    pub(crate) halt: CancellationToken,
}

impl TaskStatus {
    /// Copies the counters of the draft queue.
    pub(crate) fn count(&self, unacked: &DraftQueue) {
        self.sent_again.store(unacked.sent_again, Ordering::Release);
        self.overtaken.store(unacked.overtaken, Ordering::Release);
    }

    /// Returns why the last attempt failed, or `None` if it was acked.
    pub(crate) fn why(&self) -> Option<String> {
        self.why.lock().clone()
    }

    pub(crate) fn on_ack(&self) {
        self.met.store(true, Ordering::Relaxed);
        *self.why.lock() = None;
    }

    /// Records a failed attempt. `is_from_server` means that the server sent the error.
    pub(crate) fn on_failure(&self, why: String, is_from_server: bool) {
        self.met.fetch_or(is_from_server, Ordering::Relaxed);
        *self.why.lock() = Some(why);
    }

    pub(crate) fn insist(&self, insists: bool) {
        self.insists.store(insists, Ordering::Relaxed);
    }

    /// Returns whether the timeouts are off. They stay on until a node has responded, since the
    /// address may be wrong.
    pub(crate) fn insists(&self) -> bool {
        self.insists.load(Ordering::Relaxed) && self.met.load(Ordering::Relaxed)
    }
}
