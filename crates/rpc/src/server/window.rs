//! Tracks the unanswered drafts of a publish stream, and limits their number and size.
//!
//! The service responds in order within each topic. This keeps that order for the drafts that are
//! rejected on arrival, which the service never sees (C3).

use std::collections::BTreeMap;

use fanfare_core::name::TopicName;
use fanfare_core::receipt::{Receipt, Refusal};

use crate::public::{MAX_STREAM_BYTES, MAX_STREAM_DRAFTS};

/// A response, with the client's ID for the draft.
pub(super) type DraftResult = (u64, Result<Receipt, Refusal>);

/// The unanswered drafts of one stream.
#[derive(Default)]
pub(super) struct Window {
    next: u64,
    pending: BTreeMap<u64, Pending>,
    parked: usize,
    bytes: u64,
}

struct Pending {
    id: u64,
    topic: TopicName,
    cost: u64,
    /// The responses of the drafts of this topic that were rejected on arrival after this one.
    parked: Vec<DraftResult>,
}

impl Window {
    /// Returns whether another draft may be read before a response is sent.
    pub(super) fn has_room(&self) -> bool {
        self.pending.len() + self.parked < MAX_STREAM_DRAFTS && self.bytes < MAX_STREAM_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.parked == 0
    }

    /// Registers a draft and returns its sequence number.
    pub(super) fn admit(&mut self, id: u64, topic: TopicName, cost: u64) -> u64 {
        let seq = self.next;
        self.next += 1;
        self.bytes += cost;
        let pending = Pending {
            id,
            topic,
            cost,
            parked: Vec::new(),
        };
        self.pending.insert(seq, pending);
        seq
    }

    /// Registers a draft that was rejected on arrival. Returns its response, unless that has to
    /// wait for earlier drafts of its topic.
    pub(super) fn refuse(
        &mut self,
        id: u64,
        topic: Option<&TopicName>,
        refusal: Refusal,
    ) -> Option<DraftResult> {
        let mut newest_first = self.pending.values_mut().rev();
        match topic.and_then(|topic| newest_first.find(|pending| pending.topic == *topic)) {
            Some(before) => {
                before.parked.push((id, Err(refusal)));
                self.parked += 1;
                None
            }
            None => Some((id, Err(refusal))),
        }
    }

    /// Records the result of draft `seq`, and returns the responses that can now be sent. Returns
    /// none if the draft was already answered.
    pub(super) fn respond(
        &mut self,
        seq: u64,
        result: Result<Receipt, Refusal>,
    ) -> impl Iterator<Item = DraftResult> + use<> {
        let Some(pending) = self.pending.remove(&seq) else {
            return None.into_iter().chain(Vec::new());
        };
        self.bytes -= pending.cost;
        self.parked -= pending.parked.len();
        Some((pending.id, result)).into_iter().chain(pending.parked)
    }
}

#[cfg(test)]
mod tests;
