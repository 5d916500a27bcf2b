//! The ground truth of what was stored and deleted, which all other observations must agree with.
//! It comes from the first replica to apply each entry, or from the leader of an ephemeral stream.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Offset, Position};

use crate::oracle::Oracle;

/// The position, time and promised window of each use of one key.
type KeyUses = Vec<(Position, u64, u64)>;

/// The ground truth of one topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Truth {
    pub(crate) slots: BTreeMap<Position, Slot>,
    /// The uses of each key, by epoch and key.
    keys: BTreeMap<(Epoch, String), KeyUses>,
    /// The lowest retained offset of each stream, as far as any replica has trimmed it.
    starts: BTreeMap<Epoch, Offset>,
    /// When each deleted message was deleted.
    pub(crate) deleted: BTreeMap<Position, Duration>,
    /// The epoch of the newest stream, and the epochs of all ephemeral streams.
    pub(crate) epoch: Epoch,
    ephemeral: BTreeSet<Epoch>,
    /// The highest epoch that any subscriber has received.
    pub(crate) delivered_epoch: Epoch,
    /// The counter of the last deletion.
    ended: Epoch,
    /// True if streams existed that no row remembers, or the shard has dropped tombstones.
    forgot: bool,
    /// The highest position that a publisher knows to be durable.
    pub(crate) acked: Position,
    /// The highest epoch of a durable position that any client has seen.
    pub(crate) seen_epoch: Epoch,
    /// True if the rules have ever let slow sessions skip messages.
    pub(crate) conflated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) draft: u64,
    pub(crate) durable: bool,
}

/// How late a request may arrive, since a key's age excludes the transit to the leader.
const TRANSIT_MS: u64 = 15_000;

impl Oracle {
    /// Records that a topic was created.
    pub(crate) fn made(&mut self, topic: &TopicName, epoch: Epoch) {
        let truth = self.truth(topic);
        let before = truth.epoch.max(truth.delivered_epoch);
        truth.epoch = truth.epoch.max(epoch);
        if !truth.ephemeral.is_empty() {
            // Its ephemeral stream ends, as if the topic were deleted.
            self.delete_requested(topic);
        }
        self.grows(topic, epoch, before);
    }

    /// Records that a leader began an ephemeral stream.
    ///
    /// The leader may lag behind another replica. A leader that is unaware of being deposed may
    /// begin a stream late, but its epochs are still unique.
    pub(crate) fn begun(&mut self, topic: &TopicName, epoch: Epoch, leads: bool) {
        let truth = self.truth(topic);
        let before = truth
            .ephemeral
            .iter()
            .next_back()
            .copied()
            .unwrap_or_default();
        let before = before.max(truth.delivered_epoch);
        let own = truth.ephemeral.insert(epoch);
        truth.epoch = truth.epoch.max(epoch);
        truth.forgot = true;
        self.inside(own, "EPOCH_BROKEN", || {
            format!("{topic}: two streams of epoch {}", epoch.0)
        });
        if leads {
            self.grows(topic, epoch, before);
        }
    }

    fn grows(&mut self, topic: &TopicName, epoch: Epoch, before: Epoch) {
        self.inside(epoch > before, "EPOCH_BROKEN", || {
            format!(
                "{topic}: a stream of epoch {} after one of {}",
                epoch.0, before.0
            )
        });
    }

    /// Records that a topic was deleted.
    pub(crate) fn deleted(&mut self, topic: &TopicName, counter: Epoch) {
        let before = self.truth(topic).epoch;
        self.inside(counter > before, "EPOCH_BROKEN", || {
            format!("{topic}: its end is {}, its epoch {}", counter.0, before.0)
        });
        self.truth(topic).ended = counter;
    }

    /// Records that tombstones may have been dropped, so earlier streams are uncertain.
    pub(crate) fn forget(&mut self) {
        for truth in self.truths.values_mut() {
            truth.forgot = true;
        }
    }

    /// Records that a replica has trimmed a stream below `start`.
    pub(crate) fn trimmed(&mut self, topic: &TopicName, start: Position) {
        let starts = &mut self.truth(topic).starts;
        let known = starts.entry(start.epoch).or_default();
        *known = start.offset.max(*known);
    }

    /// Records a stored message, and checks C1 and, for its key, C10. `window_ms` is the window
    /// promised to its publisher.
    pub(crate) fn placed(
        &mut self,
        topic: &TopicName,
        message: &Message,
        durable: bool,
        now_ms: u64,
        window_ms: Option<u64>,
    ) {
        let at = message.position;
        let Some(draft) = Self::draft_of(message) else {
            return self.fail("PHANTOM", format!("{topic} {at}: not a draft"));
        };
        let truth = self.truth(topic);
        let dense = at.offset == Offset(1) || truth.slots.contains_key(&at.before());
        let was = truth.slots.insert(at, Slot { draft, durable });
        self.inside(dense, "HOLE", || {
            format!("{topic}: {at} is placed after a hole")
        });
        if let Some(was) = was {
            let proof = format!("{topic} {at} is draft {} and draft {draft}", was.draft);
            return self.inside(false, "DIVERGED", || proof.clone());
        }
        let Some(row) = self.draft_row(draft) else {
            return self.fail(
                "PHANTOM",
                format!("{topic} {at}: nobody sent draft {draft}"),
            );
        };
        let (aged, key) = (row.aged, row.key.clone());
        let (Some(key), Some(window_ms)) = (key, window_ms) else {
            return;
        };
        let slots = self.truth(topic).keys.entry((at.epoch, key)).or_default();
        let twice = slots.iter().find(|(_, then, window)| {
            let since = now_ms.saturating_sub(*then);
            since < *window || (aged && since > window + TRANSIT_MS)
        });
        let twice = twice.copied();
        slots.push((at, now_ms, window_ms));
        if let Some((first, then, window)) = twice {
            let after = now_ms.saturating_sub(then);
            let proof = format!(
                "{topic}: draft {draft} is at {first} and, {after} ms later, at {at}; its window is {window} ms"
            );
            self.fail("DUPLICATED", proof);
        }
    }

    /// Returns why a gap that a client received is wrong, if it is (C15, C16, C17).
    pub(crate) fn check_gap(
        &mut self,
        topic: &TopicName,
        gap: &Gap,
    ) -> Option<(&'static str, String)> {
        let truth = self.truth(topic);
        let Gap {
            reason,
            from,
            to,
            missed,
        } = *gap;
        let description = format!("{topic}: {reason:?} from {from} to {to}, missed {missed:?}");
        let same = from.epoch == to.epoch;
        let counted = to.offset.0.checked_sub(from.offset.0);
        let backwards = to < from || (same && counted == Some(0));
        if backwards && reason != GapReason::PositionAhead {
            return Some(("FALSE_GAP", format!("{description}: it leads nowhere")));
        }
        if same && missed.is_some_and(|missed| Some(missed) != counted) {
            return Some(("FALSE_GAP", format!("{description}: it is {counted:?}")));
        }
        match reason {
            GapReason::PositionAhead => {
                Some(("AHEAD", format!("{description}, and nothing was ever lost")))
            }
            GapReason::DataLoss => {
                Some(("FALSE_GAP", format!("{description}, and nothing was lost")))
            }
            GapReason::Trimmed(_) => {
                let start = truth.starts.get(&to.epoch).copied().unwrap_or_default();
                let kept = to.offset.next() > start;
                kept.then(|| {
                    (
                        "FALSE_GAP",
                        format!("{description}: retained from {} on", start.0),
                    )
                })
            }
            GapReason::EpochChanged => {
                let waited = from.offset == Offset(0) && !truth.forgot && truth.ended <= from.epoch;
                (same || waited)
                    .then(|| ("FALSE_GAP", format!("{description}: nothing ended since")))
            }
            GapReason::Deleted => {
                let is_deleted = truth.deleted.contains_key(&to) && missed == Some(1);
                (!is_deleted).then(|| ("FALSE_GAP", format!("{description}: it was not deleted")))
            }
            GapReason::Conflated => (!truth.conflated)
                .then(|| ("FALSE_GAP", format!("{description}, and no rule allows it"))),
        }
    }
}
