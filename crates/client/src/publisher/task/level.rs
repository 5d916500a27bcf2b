//! Keeps drafts with options from a gRPC node of an older release, which would ignore the options and
//! store an ordinary message. Over HTTP and WebSockets such a node refuses them itself.

use std::time::Duration;

use fanfare_types::level::{ENDS, NAMED_AUTHORS, STATE};
use fanfare_types::message::Draft;

use super::PublishTask;
use crate::line::{Line, Via};

/// What a publisher knows about the cluster's feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LevelCheck {
    /// No draft waits for it. A level that was too low is not remembered, because it may be raised.
    Idle,
    /// The next connection asks for it, and nothing is sent before that.
    Due,
    /// It allows all options, and never falls.
    Passed,
}

impl PublishTask {
    pub(super) fn note_options(&mut self, draft: &Draft) {
        let is_unchecked = self.setup.options.via == Via::Grpc && self.level == LevelCheck::Idle;
        if is_unchecked && draft.options().first_member().is_some() {
            self.level = LevelCheck::Due;
        }
    }

    /// Replaces a stream that has not asked for the level, once nothing is in flight on it. Returns
    /// whether drafts may be sent now.
    pub(super) fn follow_level(&mut self, now: Duration) -> bool {
        if self.level != LevelCheck::Due || !matches!(self.line, Line::Stream { .. }) {
            return true;
        }
        if self.unacked.has_in_flight() {
            return false;
        }
        self.go_down(now);
        true
    }

    pub(super) fn on_level(&mut self, level: u32) {
        if [ENDS, STATE, NAMED_AUTHORS]
            .iter()
            .all(|needed| level >= *needed)
        {
            self.level = LevelCheck::Passed;
            return;
        }
        self.level = LevelCheck::Idle;
        let reports = self.unacked.refuse_options();
        self.report(reports, false);
    }
}
