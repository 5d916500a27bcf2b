//! What the owner of an outbox decides about its drafts: to hold them for a new token, to cancel them, or to hurry.

use std::time::Duration;

use fanfare_core::code::Outcome;

use super::{Outbox, Report, Row};
use crate::told::{Ending, Told};

impl Outbox {
    fn take_back(&mut self, id: u64, told: Box<Told>) -> Option<Row> {
        let mut row = self.in_flight.remove(&id)?;
        self.lanes.on_back(&row.draft.topic);
        row.unknown |= told.problem.publish_outcome() == Outcome::Unknown;
        row.last = Some(Ending::Told(told));
        Some(row)
    }

    /// A sending was refused for good, whatever the node advises.
    pub(crate) fn refuse(&mut self, id: u64, told: Box<Told>) -> Option<Report> {
        let row = self.take_back(id, told)?;
        Some(self.end(row))
    }

    /// A sending was refused for its token. The draft and those behind it wait until [`release`](Self::release).
    /// Returns a report if it cannot be sent again.
    pub(crate) fn hold(&mut self, id: u64, told: Box<Told>, now: Duration) -> Option<Report> {
        let mut row = self.take_back(id, told)?;
        if let Some(told) = row.cancelled.take() {
            row.last = Some(Ending::Told(told));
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
        self.lanes.on_failure(&row.draft.topic, Duration::ZERO);
        self.waiting.insert(id, row);
        None
    }

    /// Puts back a draft whose request was not processed, so that it is due again at once. Returns a
    /// report if it was cancelled in the meantime.
    pub(crate) fn put_back(&mut self, id: u64, now: Duration) -> Option<Report> {
        let mut row = self.in_flight.remove(&id)?;
        self.lanes.on_back(&row.draft.topic);
        if let Some(told) = row.cancelled.take() {
            row.last = Some(Ending::Told(told));
            return Some(self.end(row));
        }
        if !row.unknown && row.age_ms == 0 {
            row.first_sent = None;
        }
        row.at = now;
        self.waiting.insert(id, row);
        None
    }

    /// There is a new token.
    pub(crate) fn release(&mut self) {
        for row in self.waiting.values_mut() {
            row.held = false;
        }
    }

    /// Fails the drafts with these numbers. Those in flight may still be acked, but are not sent again.
    pub(crate) fn cancel(
        &mut self,
        which: impl Fn(&u64) -> bool,
        told: &Told,
    ) -> Vec<(u64, Report)> {
        self.cancel_rows(|id, _| which(&id), told)
    }

    pub(super) fn cancel_rows(
        &mut self,
        which: impl Fn(u64, &Row) -> bool,
        told: &Told,
    ) -> Vec<(u64, Report)> {
        for (id, row) in &mut self.in_flight {
            if row.cancelled.is_none() && which(*id, row) {
                row.cancelled = Some(Box::new(told.clone()));
            }
        }
        let chosen = self.waiting.iter().filter(|(id, row)| which(**id, row));
        let ids: Vec<u64> = chosen.map(|(id, _)| *id).collect();
        let mut reports = Vec::new();
        for id in ids {
            if let Some(mut row) = self.waiting.remove(&id) {
                row.last = Some(told.clone().into());
                reports.push((id, self.end(row)));
            }
        }
        reports
    }

    /// Gives a new draft the reason why no node can be reached, in case it times out before the next attempt.
    pub(crate) fn explain(&mut self, id: u64, why: &Ending) {
        if let Some(row) = self.waiting.get_mut(&id) {
            row.last = Some(why.clone());
        }
    }

    /// One draft at a time is sent, and one was just acked: waiting for their turn costs the others no patience.
    pub(crate) fn on_turn(&mut self, now: Duration) {
        self.turn_at = now;
    }

    /// The network may be back: ends the back-off of all drafts that no node has asked to wait.
    pub(crate) fn hurry(&mut self, now: Duration) {
        for row in self.waiting.values_mut() {
            if !matches!(row.last, Some(Ending::Told(_))) {
                (row.at, row.tries) = (row.at.min(now), 0);
            }
        }
    }
}
