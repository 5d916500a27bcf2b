//! Tracks what publishers sent: drafts by name, their publish attempts, and the outcomes.

use std::collections::BTreeMap;

use crate::action::Action;
use crate::observation::{AckLevel, Position};

/// Identifies a draft by the hash of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DraftId(u128);

impl DraftId {
    pub(crate) fn of(name: &str) -> Self {
        Self(number(name))
    }
}

/// Converts a payload hash, key or name to the number that it is compared by. A 128-bit hash in hex
/// is parsed, and anything else is hashed.
pub(crate) fn number(text: &str) -> u128 {
    let hex = text.len() == 32;
    let own = hex.then(|| u128::from_str_radix(text, 16).ok()).flatten();
    own.unwrap_or_else(|| xxhash_rust::xxh3::xxh3_128(text.as_bytes()))
}

/// Identifies a topic by its index in the checker's list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicId(pub(crate) u32);

/// A message that a client wants to publish, across all its attempts.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    pub(crate) name: Box<str>,
    pub(crate) topic: TopicId,
    pub(crate) keyed: bool,
    /// The times of the first and the last attempt.
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) attempts: u32,
    /// The number of attempts that were definitely rejected.
    refused: u32,
    /// The position in its first ack.
    pub(crate) acked: Option<Position>,
    /// True if the draft's first ack said that the key was known already.
    is_ack_duplicate: bool,
    /// Where it was first seen in the newest epoch that has it.
    placed: Option<(TopicId, Position)>,
}

impl Draft {
    /// Returns true if every attempt was rejected, so the draft must not be stored (C9).
    pub(crate) fn is_refused(&self) -> bool {
        self.refused == self.attempts
    }

    /// Returns true if the draft may have been lost with an epoch, and stored again. The publisher's
    /// node resends a draft with a key until the ack, so one attempt can store it twice.
    pub(crate) fn may_be_stored_again(&self, lost_epoch: u64) -> bool {
        let is_kept = |ack: Position| ack.epoch <= lost_epoch || self.is_ack_duplicate;
        self.attempts > 1 || (self.keyed && !self.acked.is_some_and(is_kept))
    }

    /// Returns true if it was seen in a slot.
    pub(crate) fn is_placed(&self) -> bool {
        self.placed.is_some()
    }
}

/// What a draft does to its topic, and on which condition.
#[derive(Debug)]
pub(crate) struct Acts {
    pub(crate) action: Action,
    pub(crate) expect_value: Option<Position>,
}

/// A publish attempt that has no outcome yet.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) draft: DraftId,
    pub(crate) topic: TopicId,
    pub(crate) hash: u128,
    pub(crate) key: Option<u128>,
    pub(crate) ack: AckLevel,
    pub(crate) t: u64,
}

/// A draft that was seen in two slots.
#[derive(Clone, Debug)]
pub(crate) struct Duplicate {
    pub(crate) draft: DraftId,
    pub(crate) topic: TopicId,
    pub(crate) first: Position,
    pub(crate) second: Position,
}

/// All drafts of a run.
#[derive(Debug, Default)]
pub(crate) struct Drafts {
    drafts: BTreeMap<DraftId, Draft>,
    /// Open attempts by writer and `op`, which is only unique within its writer.
    open: BTreeMap<String, BTreeMap<u64, Attempt>>,
    duplicates: Vec<Duplicate>,
    acts: BTreeMap<DraftId, Acts>,
}

impl Drafts {
    pub(crate) fn sent(&mut self, by: &str, op: u64, name: &str, attempt: Attempt) {
        let draft = self.drafts.entry(attempt.draft).or_insert_with(|| Draft {
            name: name.into(),
            topic: attempt.topic,
            keyed: attempt.key.is_some(),
            first: attempt.t,
            last: attempt.t,
            attempts: 0,
            refused: 0,
            acked: None,
            is_ack_duplicate: false,
            placed: None,
        });
        draft.attempts += 1;
        draft.first = draft.first.min(attempt.t);
        draft.last = draft.last.max(attempt.t);
        let open = self.open.entry(by.to_owned()).or_default();
        open.insert(op, attempt);
    }

    /// Removes and returns an attempt that has ended.
    pub(crate) fn ended(&mut self, by: &str, op: u64) -> Option<Attempt> {
        self.open.get_mut(by)?.remove(&op)
    }

    pub(crate) fn refused(&mut self, draft: DraftId) {
        if let Some(draft) = self.drafts.get_mut(&draft) {
            draft.refused += 1;
        }
    }

    pub(crate) fn acked(&mut self, draft: DraftId, at: Position, is_duplicate: bool) {
        if let Some(draft) = self.drafts.get_mut(&draft)
            && draft.acked.is_none()
        {
            (draft.acked, draft.is_ack_duplicate) = (Some(at), is_duplicate);
        }
    }

    /// Records that the draft was observed in this slot.
    pub(crate) fn placed(&mut self, id: DraftId, topic: TopicId, at: Position) {
        let Some(draft) = self.drafts.get_mut(&id) else {
            return;
        };
        let (known, first) = *draft.placed.get_or_insert((topic, at));
        if known == topic && first != at {
            if at.epoch > first.epoch {
                draft.placed = Some((topic, at));
            }
            self.duplicates.push(Duplicate {
                draft: id,
                topic,
                first,
                second: at,
            });
        }
    }

    pub(crate) fn get(&self, id: DraftId) -> Option<&Draft> {
        self.drafts.get(&id)
    }

    /// Returns the draft's name, or its hash if no attempt to publish it was seen.
    pub(crate) fn name(&self, id: DraftId) -> String {
        self.get(id)
            .map_or_else(|| format!("{:032x}", id.0), |draft| draft.name.to_string())
    }

    pub(crate) fn set_acts(&mut self, name: &str, action: &Action, expect_value: Option<Position>) {
        let acts = Acts {
            action: action.clone(),
            expect_value,
        };
        self.acts.insert(DraftId::of(name), acts);
    }

    pub(crate) fn acts(&self, id: DraftId) -> Option<&Acts> {
        self.acts.get(&id)
    }

    /// Returns the actions of a topic's drafts that may have been stored, but were never seen.
    pub(crate) fn unseen_acts(&self, topic: TopicId) -> impl Iterator<Item = &Acts> {
        self.acts.iter().filter_map(move |(id, acts)| {
            let draft = self.get(*id)?;
            (draft.topic == topic && !draft.is_placed() && !draft.is_refused()).then_some(acts)
        })
    }

    pub(crate) fn duplicates(&self) -> &[Duplicate] {
        &self.duplicates
    }
}
