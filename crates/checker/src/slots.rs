//! A compact record of one topic's slots, which is checked at the end of the run. Each slot must
//! have one value that was really published, in real-time order and in one epoch (C1, C4, C8, C9,
//! C19, C20).

use std::collections::BTreeMap;

use crate::drafts::{DraftId, Drafts, TopicId, number};
use crate::observation::{Position, hash};
use crate::verdict::{Report, Verdict};

/// What is known about a slot.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(crate) hash: u128,
    pub(crate) draft: DraftId,
    /// When it was first acked.
    pub(crate) acked: Option<u64>,
    pub(crate) durable: bool,
    /// True if a subscriber received it.
    pub(crate) delivered: bool,
    /// A bit mask of the final dumps that contain it.
    pub(crate) holders: u64,
    /// True if a client has asked to delete it.
    pub(crate) may_be_deleted: bool,
}

impl Slot {
    /// Returns true for the empty message with which a shard abandons a topic.
    pub(crate) fn is_abandonment(&self) -> bool {
        self.draft == DraftId::of("") && self.hash == number(&hash(b""))
    }

    /// Returns true if the replicas must hold it until it is trimmed (C7).
    pub(crate) fn must_stay(&self) -> bool {
        self.durable && !self.may_be_deleted
    }
}

/// The slots of one topic.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    slots: BTreeMap<Position, Slot>,
    /// When each epoch was first seen, in an ack or a message.
    epoch_first_seen: BTreeMap<u64, u64>,
}

impl Slots {
    /// Records a value observed in a slot. If the slot has another value, returns its draft as the
    /// error.
    pub(crate) fn seen(
        &mut self,
        at: Position,
        hash: u128,
        draft: DraftId,
    ) -> Result<&mut Slot, DraftId> {
        let slot = self.slots.entry(at).or_insert_with(|| Slot {
            hash,
            draft,
            acked: None,
            durable: false,
            delivered: false,
            holders: 0,
            may_be_deleted: false,
        });
        if slot.hash == hash && slot.draft == draft {
            Ok(slot)
        } else {
            Err(slot.draft)
        }
    }

    pub(crate) fn allow_deletion(&mut self, at: Position) {
        if let Some(slot) = self.slots.get_mut(&at) {
            slot.may_be_deleted = true;
        }
    }

    /// Records that a client saw the epoch in an ack or a message.
    pub(crate) fn saw_epoch(&mut self, epoch: u64, t: u64) {
        let first = self.epoch_first_seen.entry(epoch).or_insert(t);
        *first = (*first).min(t);
    }

    /// Returns when a client first saw an epoch.
    pub(crate) fn first_seen(&self, epoch: u64) -> Option<u64> {
        self.epoch_first_seen.get(&epoch).copied()
    }

    pub(crate) fn get(&self, at: Position) -> Option<&Slot> {
        self.slots.get(&at)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Position, &Slot)> {
        self.slots.iter().map(|(at, slot)| (*at, slot))
    }

    /// Returns the slots after a position, in order.
    pub(crate) fn after(&self, at: Option<Position>) -> impl Iterator<Item = (Position, &Slot)> {
        let from = at.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let slots = self.slots.range((from, std::ops::Bound::Unbounded));
        slots.map(|(at, slot)| (*at, slot))
    }

    /// Checks the slots at the end of the run. `loss_allowed` is true if the topic was deleted or a
    /// data loss was accepted.
    pub(crate) fn check(
        &self,
        topic: (TopicId, &str),
        durable: bool,
        loss_allowed: bool,
        drafts: &Drafts,
        report: &mut Report,
    ) {
        let (id, name) = topic;
        let mut newest: Option<(u64, Position)> = None;
        let mut epoch: Option<u64> = None;
        for (at, slot) in self.iter() {
            let draft = drafts.get(slot.draft);
            let shown = slot.delivered || slot.holders > 0;
            match draft {
                None if slot.is_abandonment() => {}
                None if shown => report.record_violation(Verdict::Phantom, name, || {
                    format!(
                        "slot {at} has draft {}, which was never published",
                        drafts.name(slot.draft)
                    )
                }),
                Some(draft) if shown && draft.is_refused() => {
                    report.record_violation(Verdict::AbortedRead, name, || {
                        format!(
                            "slot {at} has draft {}, which was permanently refused",
                            draft.name
                        )
                    });
                }
                Some(draft) if draft.topic != id => {
                    report.record_violation(Verdict::WrongTopic, name, || {
                        format!("slot {at} has draft {} of another topic", draft.name)
                    })
                }
                _ => {}
            }
            if !durable {
                continue;
            }
            // C19 also applies to epochs that appear only in acks.
            if let Some(before) = epoch.filter(|before| *before != at.epoch && !loss_allowed) {
                report.record_violation(Verdict::EpochBroken, name, || {
                    format!(
                        "slot {at} comes after epoch {before}, but the topic was not deleted and \
                         no loss was accepted"
                    )
                });
            }
            epoch = Some(at.epoch);
            let Some(draft) = draft else {
                continue;
            };
            if let (Some(acked), Some((sent, lower))) = (slot.acked, newest)
                && acked < sent
            {
                report.record_violation(Verdict::RealtimeOrder, name, || {
                    format!("slot {at} was acked at {acked}, and what is in {lower} first sent at {sent}")
                });
            }
            if slot.acked.is_some() {
                let newer = self.epoch_first_seen.range(at.epoch + 1..);
                if let Some((seen, when)) = newer.min_by_key(|(_, when)| **when)
                    && *when < draft.first
                {
                    report.record_violation(Verdict::FenceBroken, name, || {
                        format!(
                            "slot {at} was acked, draft {} first sent at {}, epoch {seen} seen at {when}",
                            draft.name, draft.first
                        )
                    });
                }
            }
            if newest.is_none_or(|(sent, _)| draft.first > sent) {
                newest = Some((draft.first, at));
            }
        }
    }
}
