//! The operations by which the publisher's task overrides the draft queue: holding drafts for a new
//! token, cancelling them, and ending their backoff.

use std::time::Duration;

use fanfare_types::code::Outcome;

use super::failure::below_level;
use super::{DraftQueue, Entry, Report};
use crate::reconnect::LAST_ATTEMPT;
use crate::server_error::{Ending, ServerError, Status};

impl DraftQueue {
    /// Removes a draft from those in flight, and records the error that it got.
    fn remove_failed(&mut self, id: u64, error: Box<ServerError>) -> Option<Entry> {
        let mut row = self.in_flight.remove(&id)?;
        self.windows.on_request_finished(&row.draft.topic);
        if error.problem.publish_outcome() == Outcome::Unknown {
            row.mark_unknown();
        }
        row.last_error = Some(Ending::Told(error));
        Some(row)
    }

    /// Fails a refused draft permanently, regardless of the node's advice.
    pub(crate) fn refuse(&mut self, id: u64, error: Box<ServerError>) -> Option<Report> {
        let row = self.remove_failed(id, error)?;
        Some(self.end(row))
    }

    /// Holds a draft whose token was refused. It and the drafts behind it wait until
    /// [`release`](Self::release). Returns its outcome if it cannot be retried.
    pub(crate) fn hold(
        &mut self,
        id: u64,
        error: Box<ServerError>,
        now: Duration,
    ) -> Option<Report> {
        let mut row = self.remove_failed(id, error)?;
        if let Some(error) = row.cancelled.take() {
            row.last_error = Some(Ending::Told(error));
            return Some(self.end(row));
        }
        if row.unknown && row.draft.key.is_none() {
            return Some(self.end(row));
        }
        if !row.unknown && row.age_ms == 0 {
            row.first_sent = None;
        }
        row.last_error = row
            .last_error
            .map(|refusal| Ending::no_token_after(&refusal));
        (row.held, row.due_or_sent_at) = (true, now);
        self.windows.on_failure(&row.draft.topic, Duration::ZERO);
        self.waiting.insert(id, row);
        None
    }

    /// Records that a proxy may have forwarded a draft before it rejected the draft's batch.
    pub(crate) fn on_maybe_forwarded(&mut self, id: u64, error: &ServerError) {
        let Some(row) = self.in_flight.get_mut(&id) else {
            return;
        };
        let no_other_attempt_is_unknown = !row.unknown || row.unknown_only_due_to_413;
        row.unknown_only_due_to_413 =
            no_other_attempt_is_unknown && error.status == Status::Http(413);
        row.unknown = true;
        row.last_error = Some(error.clone().into());
    }

    /// Requeues a draft whose batch was rejected, so that it is due again at once. Returns a
    /// report if it was cancelled in the meantime. Only drafts with keys are sent in batches.
    pub(crate) fn requeue(&mut self, id: u64, now: Duration) -> Option<Report> {
        let mut row = self.in_flight.remove(&id)?;
        self.windows.on_request_finished(&row.draft.topic);
        if let Some(error) = row.cancelled.take() {
            row.last_error = Some(Ending::Told(error));
            return Some(self.end(row));
        }
        if !row.unknown && row.age_ms == 0 {
            row.first_sent = None;
        }
        // The draft itself has not failed, so it is only waiting for its turn again.
        row.was_sent &= row.unknown || row.tries > 0;
        row.due_or_sent_at = now;
        self.waiting.insert(id, row);
        None
    }

    /// Requeues the drafts in flight, because their request was dropped before it had a connection.
    /// Returns the reports of those that were cancelled in the meantime.
    pub(crate) fn on_unsent(&mut self, now: Duration) -> Vec<(u64, Report)> {
        let ids: Vec<u64> = self.in_flight.keys().copied().collect();
        let requeue = |id| Some((id, self.requeue(id, now)?));
        ids.into_iter().filter_map(requeue).collect()
    }

    /// Sends nothing before `until`, in any topic.
    pub(crate) fn pause(&mut self, until: Duration) {
        self.paused_until = until;
    }

    /// Returns when the waiting draft that times out first needs its last attempt.
    pub(crate) fn last_attempt_at(&self) -> Option<Duration> {
        let deadlines = self.waiting.values().map(|row| self.deadline(row));
        Some(deadlines.min()?.saturating_sub(LAST_ATTEMPT))
    }

    /// Releases the held drafts, because there is a new token.
    pub(crate) fn release(&mut self) {
        for row in self.waiting.values_mut() {
            row.held = false;
        }
    }

    /// Fails the drafts with these numbers. Those in flight may still be acked, but are not sent
    /// again.
    pub(crate) fn cancel(
        &mut self,
        which: impl Fn(&u64) -> bool,
        error: &ServerError,
    ) -> Vec<(u64, Report)> {
        self.cancel_rows(|id, _| which(&id), error)
    }

    pub(super) fn cancel_rows(
        &mut self,
        which: impl Fn(u64, &Entry) -> bool,
        error: &ServerError,
    ) -> Vec<(u64, Report)> {
        for (id, row) in &mut self.in_flight {
            if row.cancelled.is_none() && which(*id, row) {
                row.cancelled = Some(Box::new(error.clone()));
            }
        }
        let chosen = self.waiting.iter().filter(|(id, row)| which(**id, row));
        let ids: Vec<u64> = chosen.map(|(id, _)| *id).collect();
        let mut reports = Vec::new();
        for id in ids {
            if let Some(mut row) = self.waiting.remove(&id) {
                row.last_error = Some(error.clone().into());
                reports.push((id, self.end(row)));
            }
        }
        reports
    }

    /// Fails the waiting drafts that have options, because the cluster's feature level lacks those.
    pub(crate) fn refuse_options(&mut self) -> Vec<(u64, Report)> {
        let member = |(id, row): (&u64, &Entry)| Some((*id, row.draft.options().first_member()?));
        let refused: Vec<(u64, &str)> = self.waiting.iter().filter_map(member).collect();
        let mut reports = Vec::new();
        for (id, member) in refused {
            reports.extend(self.cancel(|other| *other == id, &below_level(member)));
        }
        reports
    }

    /// Stores the current connection error on a new draft, to be reported if it times out before
    /// the next attempt.
    pub(crate) fn set_last_error(&mut self, id: u64, why: &Ending) {
        if let Some(row) = self.waiting.get_mut(&id) {
            row.last_error = Some(why.clone());
        }
    }

    /// Records an ack over HTTP. This restarts the timeout of drafts that are only waiting for
    /// their first request.
    pub(crate) fn on_http_ack(&mut self, now: Duration) {
        self.last_http_ack_at = now;
    }

    /// Ends the backoff of all drafts that no node has asked to wait, because the network may be
    /// back.
    pub(crate) fn retry_now(&mut self, now: Duration) {
        for row in self.waiting.values_mut() {
            if !matches!(row.last_error, Some(Ending::Told(_))) {
                (row.due_or_sent_at, row.tries) = (row.due_or_sent_at.min(now), 0);
            }
        }
    }
}
