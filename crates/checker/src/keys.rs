//! Checks the idempotency keys of one topic: within the deduplication window, a key has one slot
//! and one payload (C10, C11).

use std::collections::BTreeMap;

use crate::drafts::Attempt;
use crate::observation::Position;

/// The first acked use of a key.
#[derive(Clone, Copy, Debug)]
struct Use {
    at: Position,
    hash: u128,
    /// When it was sent. The node's window starts later than this.
    sent: u64,
}

/// A violation that an ack reveals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Misuse {
    /// The key already has another slot.
    Second(Position),
    /// The key was used for another payload.
    OtherPayload(Position),
}

/// The keys of one topic.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    uses: BTreeMap<u128, Use>,
}

impl Keys {
    /// Records that an attempt with a key was acked at `t`. Two uses are only compared if this ack
    /// arrived within `window` of the first send. The node must then still have known the key,
    /// because running time is never ahead of real time.
    pub(crate) fn acked(
        &mut self,
        key: u128,
        attempt: &Attempt,
        at: Position,
        t: u64,
        window: u64,
    ) -> Option<Misuse> {
        let new = Use {
            at,
            hash: attempt.hash,
            sent: attempt.t,
        };
        let known = *self.uses.entry(key).or_insert(new);
        let within = t.saturating_sub(known.sent) < window && known.at.epoch == at.epoch;
        if !within {
            self.uses.insert(key, new);
            return None;
        }
        if known.hash != attempt.hash {
            Some(Misuse::OtherPayload(known.at))
        } else if known.at != at {
            Some(Misuse::Second(known.at))
        } else {
            None
        }
    }
}
