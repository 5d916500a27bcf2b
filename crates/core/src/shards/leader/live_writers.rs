//! The open topics that are not abandoned yet, because the cluster has kept their writers away (E2).
//!
//! This is not replicated, because a shard that refuses messages may be unable to store anything.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::millis;
use crate::name::TopicName;
use crate::shard::Shard;

/// A refused writer may wait this long before its silence counts. A full disk asks for that pause.
const RETRY_MS: u64 = 5_000;
/// A new leader does not know whom its predecessor has refused. So every writer gets half of its
/// `end_after`, which covers a keepalive, but no more than this.
const MAX_RETURN_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug)]
struct Attempt {
    at_ms: u64,
    /// The topic's deadline at that time. Once that has moved, the attempt no longer matters.
    deadline_ms: u64,
}

/// What a leader knows of writers beyond their stored messages. All times are running times.
#[derive(Debug, Default)]
pub struct LiveWriters {
    leads_since_ms: u64,
    /// The last refused attempt in each topic. The number of open topics bounds this.
    refused: BTreeMap<TopicName, Attempt>,
    /// The size of `refused` above which its outdated rows are removed.
    prune_above: usize,
}

impl LiveWriters {
    /// Those of a leader that has always led, and has refused nobody.
    pub const NONE: &'static Self = &Self::new(0);

    pub const fn new(leads_since_ms: u64) -> Self {
        Self {
            leads_since_ms,
            refused: BTreeMap::new(),
            prune_above: 0,
        }
    }

    /// Records that a writer was told to try again.
    pub fn on_refused(&mut self, topic: &TopicName, at_ms: u64, shard: &Shard) {
        let Some(deadline_ms) = shard.deadline_ms(topic) else {
            return;
        };
        self.refused
            .insert(topic.clone(), Attempt { at_ms, deadline_ms });
        if self.refused.len() > self.prune_above {
            self.refused
                .retain(|topic, last| shard.deadline_ms(topic) == Some(last.deadline_ms));
            self.prune_above = 2 * self.refused.len();
        }
    }

    /// Returns the earliest time at which a topic whose deadline has passed may be abandoned.
    pub(super) fn silent_from(&self, topic: &TopicName, end_after: Duration, shard: &Shard) -> u64 {
        let after_ms = millis(end_after);
        let last = self
            .refused
            .get(topic)
            .filter(|last| shard.deadline_ms(topic) == Some(last.deadline_ms));
        let after_refusal = last.map_or(0, |last| last.at_ms + RETRY_MS + after_ms);
        after_refusal.max(self.leads_since_ms + (after_ms / 2).min(MAX_RETURN_MS))
    }
}
