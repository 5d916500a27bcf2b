//! The operations by which the publisher's task overrides the outbox: holding drafts for a new
//! token, cancelling them, and ending their backoff.

use std::time::Duration;

use fanfare_core::code::Outcome;

use super::{Outbox, Report, Row};
use crate::server_error::{Ending, ServerError, Status};

impl Outbox {
    fn take_back(&mut self, id: u64, error: Box<ServerError>) -> Option<Row> {
        let mut row = self.in_flight.remove(&id)?;
        self.windows.on_back(&row.draft.topic);
        if error.problem.publish_outcome() == Outcome::Unknown {
            row.mark_unknown();
        }
        row.last = Some(Ending::Told(error));
        Some(row)
    }

    /// Fails a refused draft permanently, regardless of the node's advice.
    pub(crate) fn refuse(&mut self, id: u64, error: Box<ServerError>) -> Option<Report> {
        let row = self.take_back(id, error)?;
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
        let mut row = self.take_back(id, error)?;
        if let Some(error) = row.cancelled.take() {
            row.last = Some(Ending::Told(error));
            return Some(self.end(row));
        }
        if row.unknown && row.draft.key.is_none() {
            return Some(self.end(row));
        }
        if !row.unknown && row.age_ms == 0 {
            row.first_sent = None;
        }
        row.last = row.last.map(|refusal| Ending::no_token_after(&refusal));
        (row.held, row.at) = (true, now);
        self.windows.on_failure(&row.draft.topic, Duration::ZERO);
        self.waiting.insert(id, row);
        None
    }

    /// Records that a proxy may have forwarded a draft before it rejected the draft's batch.
    pub(crate) fn on_maybe_forwarded(&mut self, id: u64, error: &ServerError) {
        let Some(row) = self.in_flight.get_mut(&id) else {
            return;
        };
        let had_no_other_cause = !row.unknown || row.unknown_if_it_fits;
        row.unknown_if_it_fits = had_no_other_cause && error.status == Status::Http(413);
        row.unknown = true;
        row.last = Some(error.clone().into());
    }

    /// Puts back a draft whose batch was rejected, so that it is due again at once. Returns a
    /// report if it was cancelled in the meantime. Only drafts with keys are sent in batches.
    pub(crate) fn put_back(&mut self, id: u64, now: Duration) -> Option<Report> {
        let mut row = self.in_flight.remove(&id)?;
        self.windows.on_back(&row.draft.topic);
        if let Some(error) = row.cancelled.take() {
            row.last = Some(Ending::Told(error));
            return Some(self.end(row));
        }
        if !row.unknown && row.age_ms == 0 {
            row.first_sent = None;
        }
        // The draft itself has not failed, so it is only waiting for its turn again.
        row.was_sent &= row.unknown || row.tries > 0;
        row.at = now;
        self.waiting.insert(id, row);
        None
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
        which: impl Fn(u64, &Row) -> bool,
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
                row.last = Some(error.clone().into());
                reports.push((id, self.end(row)));
            }
        }
        reports
    }

    /// Gives a new draft the reason why no node can be reached, in case it times out before the
    /// next attempt.
    pub(crate) fn explain(&mut self, id: u64, why: &Ending) {
        if let Some(row) = self.waiting.get_mut(&id) {
            row.last = Some(why.clone());
        }
    }

    /// Records an ack over HTTP. This restarts the timeout of drafts that are only waiting for
    /// their first request.
    pub(crate) fn on_turn(&mut self, now: Duration) {
        self.turn_at = now;
    }

    /// Ends the backoff of all drafts that no node has asked to wait, because the network may be
    /// back.
    pub(crate) fn hurry(&mut self, now: Duration) {
        for row in self.waiting.values_mut() {
            if !matches!(row.last, Some(Ending::Told(_))) {
                (row.at, row.tries) = (row.at.min(now), 0);
            }
        }
    }
}
