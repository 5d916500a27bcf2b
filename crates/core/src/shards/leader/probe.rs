//! A draft for which there is no room, but whose publisher must learn something else: that its key is
//! stored, that its topic has ended, or that it lacks a rule.
//!
//! Only the log can say that for certain, and by then the key may have expired or the topic may be
//! gone. So the draft is proposed with an expectation that no head meets. Applying checks that after
//! the key, the end and the rules, and therefore never stores the draft.

use super::refusals::from_refused;
use crate::code::Code;
use crate::message::Draft;
use crate::position::Position;
use crate::receipt::Refusal;
use crate::shard::{DraftOutcome, Refused, Shard};

/// Marks a draft that is proposed only for its response.
#[derive(Clone, Debug)]
pub struct Probe {
    /// The response if applying finds nothing to report.
    fallback: Box<Refusal>,
}

impl Probe {
    pub(super) const EXPECTATION: Position = Position::new(u64::MAX, u64::MAX);

    /// Returns the probe for a draft that a quota or a pool has refused, unless the refusal stands.
    /// `in_doubt` says that the log may have keys that neither the shard nor a pending draft shows.
    pub(super) fn instead_of(
        mut refusal: Refusal,
        draft: &Draft,
        shard: &Shard,
        in_doubt: bool,
    ) -> Result<Self, Refusal> {
        let obstacle = shard.obstacle(draft);
        // A final refusal tells a publisher that no earlier attempt has been stored.
        let may_be_stored = in_doubt && draft.key.is_some() && !refusal.is_retryable();
        if obstacle.is_none() && !may_be_stored {
            return Err(refusal);
        }
        // A retry would come after the later drafts of its publisher (C3). The outbox must not give up
        // a row, however.
        if let Some(obstacle) = obstacle
            && refusal.is_retryable()
            && draft.outbox_row().is_none()
        {
            refusal = from_refused(obstacle)
                .as_publish()
                .topic(draft.topic.clone());
        }
        let fallback = Box::new(refusal);
        Ok(Self { fallback })
    }

    /// Returns the response if only the expectation has kept the draft from being stored.
    pub(super) fn refusal_after(self, outcome: &DraftOutcome) -> Option<Refusal> {
        let DraftOutcome::Refused(Refused {
            head: Some(_),
            cause: None,
            code: Code::ExpectationFailed,
        }) = outcome
        else {
            return None;
        };
        Some(*self.fallback)
    }
}
