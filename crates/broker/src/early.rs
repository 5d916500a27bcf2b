//! Queues the drafts and attach requests that reach a replica in the few milliseconds between its
//! election and the start of its leadership. If they were redirected, they would only come back.

use std::time::Duration;

use fanfare_core::attach::LinkId;
use fanfare_core::leader::Ticket as _;
use fanfare_core::link::{AttachId, Redirect};
use parking_lot::Mutex;

use crate::leader_handle::LeaderHandle;
use crate::pending::Pending;
use crate::publish::Work;

/// The maximum total `Draft::cost` of queued drafts. Further drafts are redirected.
const MAX_BYTES: u64 = 8 << 20;

/// The early requests of one replica.
#[derive(Default)]
pub(crate) struct EarlyRequests(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    /// The requests, in arrival order.
    all: Vec<Pending>,
    /// The total cost of the queued drafts.
    bytes: u64,
    /// The arrival time of the first queued request.
    since: Option<Duration>,
}

impl EarlyRequests {
    /// Queues a draft. Returns it if the queue is full or an earlier draft of its run was
    /// redirected.
    pub(crate) fn draft(&self, work: Work) -> Option<Work> {
        let mut waiting = self.0.lock();
        let bytes = waiting.bytes + work.draft.cost();
        if bytes > MAX_BYTES || work.ticket.must_reroute() {
            return Some(work);
        }
        waiting.bytes = bytes;
        waiting.since.get_or_insert(work.arrived);
        waiting.all.push(Pending::Publish(Box::new(work)));
        None
    }

    /// Queues an attach request. The permits of its link bound the number of these.
    pub(crate) fn attach(&self, request: Pending, now: Duration) {
        let mut waiting = self.0.lock();
        waiting.since.get_or_insert(now);
        waiting.all.push(request);
    }

    pub(crate) fn detach(&self, link: LinkId, id: AttachId) {
        let mut waiting = self.0.lock();
        waiting.all.retain(|one| !one.attaches(link, id));
    }

    /// Returns the arrival time of the first queued request.
    pub(crate) fn since(&self) -> Option<Duration> {
        self.0.lock().since
    }

    /// Forwards all queued requests to the new leader.
    pub(crate) fn open(&self, leader: &LeaderHandle) {
        for request in self.take() {
            leader.submit(request);
        }
    }

    /// Redirects all queued requests.
    pub(crate) fn clear(&self, redirect: Redirect) {
        for request in self.take() {
            request.reroute(redirect);
        }
    }

    fn take(&self) -> Vec<Pending> {
        std::mem::take(&mut *self.0.lock()).all
    }
}

#[cfg(test)]
mod tests;
