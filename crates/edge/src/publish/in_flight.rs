//! Tracks a stream's messages in flight by topic, so that a message on the local fast path cannot
//! overtake earlier ones (C3).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use fanfare_core::name::TopicName;
use parking_lot::Mutex;

/// The number of hash buckets for topics. A collision only disables the fast path.
const SLOTS: usize = 16;
/// The maximum number of topics whose refusals are remembered.
const MAX_REFUSED: usize = 16_384;

/// The messages of one stream that are in flight, numbered in the order in which they must be
/// placed.
#[derive(Default)]
pub(super) struct InFlight {
    next: AtomicU64,
    /// The number of messages without a result, by the hash of their topic.
    pending: [AtomicU32; SLOTS],
    /// False if `refused` is empty, which avoids its lock.
    any_refused: AtomicBool,
    refused: Mutex<Refused>,
}

/// The topics whose last message was refused.
///
/// The leader may refuse later messages to keep the order, or may still place a message whose
/// outcome is unknown. So the topic uses the dispatcher until one of its messages has been placed.
#[derive(Default)]
struct Refused {
    topics: BTreeMap<TopicName, u64>,
    /// True if there were too many topics. The stream then never uses the fast path again.
    all: bool,
}

fn slot(topic: &TopicName) -> usize {
    usize::try_from(topic.hash64() % SLOTS as u64).unwrap_or(0)
}

impl InFlight {
    /// Returns true if a message of the topic can be placed now without overtaking another.
    pub(super) fn is_clear(&self, topic: &TopicName) -> bool {
        self.pending[slot(topic)].load(Ordering::Acquire) == 0
            && (!self.any_refused.load(Ordering::Acquire) || {
                let refused = self.refused.lock();
                !refused.all && !refused.topics.contains_key(topic)
            })
    }

    /// Records that a message is being sent to its leader, and returns its number.
    pub(super) fn sent(&self, topic: &TopicName) -> u64 {
        self.pending[slot(topic)].fetch_add(1, Ordering::AcqRel);
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Records a message's result. `acked` is true if its publisher receives that result.
    pub(super) fn on_response(&self, topic: &TopicName, number: u64, placed: bool, acked: bool) {
        // A message without an ack neither blocks later ones nor is blocked (see `Holds`).
        if acked && (!placed || self.any_refused.load(Ordering::Acquire)) {
            let mut refused = self.refused.lock();
            refused.note(topic, number, !placed);
            let any = refused.all || !refused.topics.is_empty();
            self.any_refused.store(any, Ordering::Release);
        }
        // This comes last, so that a thread that sees the count drop also sees the refusal.
        self.pending[slot(topic)].fetch_sub(1, Ordering::AcqRel);
    }
}

impl Refused {
    fn note(&mut self, topic: &TopicName, number: u64, is_refused: bool) {
        if self.all {
            return;
        }
        let has_room = self.topics.len() < MAX_REFUSED;
        match self.topics.get_mut(topic) {
            Some(last) if is_refused => *last = number.max(*last),
            // Only the success of a later message clears a refusal.
            Some(last) if *last < number => drop(self.topics.remove(topic)),
            None if is_refused && has_room => {
                self.topics.insert(topic.clone(), number);
            }
            None if is_refused => {
                self.all = true;
                self.topics.clear();
            }
            Some(_) | None => {}
        }
    }
}

#[cfg(test)]
mod tests;
