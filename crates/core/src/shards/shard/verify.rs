//! Verifies retained messages against their hashes, to detect memory corruption.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::{Block, Shard};
use crate::history::Record;
use crate::name::TopicName;
use crate::topic::Topic;

/// A point-in-time copy of some of a shard's topics, which can be verified while the shard runs.
#[derive(Clone, Debug)]
pub struct Sample(Vec<(TopicName, Arc<Topic>)>);

impl Shard {
    /// Returns the next topics after `after`, adding topics until their messages total `bytes`. The
    /// sample is empty if no topic follows `after`.
    pub fn sample(&self, after: Option<&TopicName>, bytes: u64) -> Sample {
        /// The maximum number of topics in a sample. `bytes` alone is no bound, because most topics
        /// may be empty.
        const TOPICS: usize = 10_000;
        let lower = after.map_or(Unbounded, Excluded);
        let mut left = bytes;
        let next = self.topics.range::<TopicName, _>((lower, Unbounded));
        let next = next.take(TOPICS).take_while(|(_, topic)| {
            let some = left > 0;
            left = left.saturating_sub(topic.history().bytes());
            some
        });
        let row = |(name, topic): (&TopicName, &Arc<Topic>)| (name.clone(), Arc::clone(topic));
        Sample(next.map(row).collect())
    }
}

impl Sample {
    /// Returns the last topic in the sample.
    pub fn last(&self) -> Option<&TopicName> {
        self.0.last().map(|(name, _)| name)
    }

    /// Returns the first topic with a corrupt message.
    pub fn damaged(&self) -> Option<&TopicName> {
        let damaged = self.0.iter().find(|(_, topic)| !topic.history().is_sound());
        damaged.map(|(name, _)| name)
    }
}

impl Block {
    /// Returns false if the block has a corrupt message, which would make the snapshot invalid.
    pub fn is_sound(&self) -> bool {
        let sound = |records: &Vec<Record>| records.iter().all(Record::is_sound);
        match self {
            Self::Topics(rows) => rows.iter().all(|row| sound(&row.records)),
            Self::History(records) => sound(records),
            Self::Header(_)
            | Self::Keys { .. }
            | Self::Tombstones(_)
            | Self::Remnants(_)
            | Self::Outbound(_)
            | Self::End(_) => true,
        }
    }
}

impl Shard {
    /// Corrupts a retained payload, as faulty memory would. It is only for tests. Returns the
    /// affected topic, or `None` if nothing is retained.
    pub fn damage(&mut self) -> Option<TopicName> {
        let mut topics = self.topics.iter_mut();
        let (name, topic) = topics.find(|(_, topic)| !topic.history().is_empty())?;
        Arc::make_mut(topic).history.damage();
        Some(name.clone())
    }
}

#[cfg(test)]
mod tests;
