//! What edges and shards exchange for wildcard subscriptions (docs/adr/022-wildcards-by-log-index.md).
//!
//! All topics of a shard share one log, so one index says how far a reader has come in all of them.

mod index;
mod single;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use index::PatternIndex;
pub use single::{SingleEvent, WideLink};

pub use crate::cursor::{Baseline, ReplayTime, ShardPlace, ShardReplay};

use crate::code::Code;
use crate::gap::{Gap, GapReason};
use crate::id::ShardId;
use crate::link::ReadError;
use crate::message::Message;
use crate::name::{TopicName, TopicPattern};
use crate::position::Position;
use crate::receipt::Refusal;
use crate::rule::{Class, RuleTable};

/// The feature level that wildcard subscriptions need.
pub const LEVEL: u32 = crate::level::ON_DISK;

/// Returns the error for a cluster below [`LEVEL`], or with a node that predates wildcards.
pub fn needs_upgrade() -> Refusal {
    let why = "wildcard subscriptions are not available yet: \
               upgrade every node, then run `fanfare cluster upgrade`";
    Refusal::new(Code::NotReady, why)
}

/// Returns the patterns of the rules that make some topics of `pattern` ephemeral. A wildcard
/// subscription does not deliver those topics.
pub fn leaves_out(rules: &RuleTable, pattern: &TopicPattern) -> Vec<TopicPattern> {
    let mut ephemeral = Vec::new();
    for (ruled, configured) in rules.rows() {
        // The rows are sorted by rising precedence, so no earlier one applies to any such topic.
        if ruled.covers(pattern) && configured.decided_class().is_some() {
            ephemeral.clear();
        }
        if configured.rules.class == Some(Class::Ephemeral) && ruled.overlaps(pattern) {
            ephemeral.push(ruled.clone());
        }
    }
    ephemeral
}

/// A message or a gap of a topic that matches a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Matched {
    /// The log entry that appended the message, or the last message of the gap.
    pub entry: u64,
    pub topic: TopicName,
    pub item: MatchedItem,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MatchedItem {
    Message(Arc<Message>),
    /// The shard does not know the reader's position in the topic, so `from` may be too low.
    Gap(Gap),
}

impl Matched {
    /// Returns the position in the topic after which delivery continues.
    pub fn position(&self) -> Position {
        match &self.item {
            MatchedItem::Message(message) => message.position,
            MatchedItem::Gap(gap) => gap.to,
        }
    }

    /// Returns the key by which the items of a shard are sorted.
    pub fn order(&self) -> (u64, u64, Position) {
        (self.entry, self.topic.hash64(), self.position())
    }

    /// Returns the bytes that the item counts against a budget.
    pub fn cost(&self) -> u64 {
        let body = match &self.item {
            MatchedItem::Message(message) => message.content.cost(),
            MatchedItem::Gap(_) => size_of::<Gap>() as u64,
        };
        body + self.topic.as_str().len() as u64
    }

    /// Returns the reason of a gap that may also stand for messages of earlier entries.
    pub(crate) fn loss(&self) -> Option<GapReason> {
        match &self.item {
            MatchedItem::Gap(gap) if gap.reason != GapReason::Deleted => Some(gap.reason),
            MatchedItem::Gap(_) | MatchedItem::Message(_) => None,
        }
    }
}

/// A request for the items of one shard that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MatchRequest {
    pub shard: ShardId,
    pub pattern: TopicPattern,
    pub after: ShardPlace,
    /// The entry at which to stop. It is ignored if `after` has reached it and is owed a gap.
    pub until: Option<u64>,
    /// An entry that the replica must have applied, so that it knows of earlier deletions (C36).
    pub min_index: u64,
    /// The response ends with the entry that reaches this many items or bytes.
    pub limit: u32,
    pub bytes: u64,
    /// Set while the reader replays this shard.
    pub replay: Option<ShardReplay>,
}

/// The items of whole entries, sorted by [`Matched::order`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Matches {
    /// A gap of the whole pattern. A response that has one has no items.
    pub gap: Option<GapReason>,
    pub items: Vec<Matched>,
    /// The place after the gap or the items.
    pub through: ShardPlace,
    /// True if the reader should continue from `through`, even if that has not moved.
    pub more: bool,
    /// The last entry that the replica had applied.
    pub read_at: u64,
    /// The replica's state, if the request needed no search. A replay begins with it.
    pub baseline: Option<Baseline>,
}

impl Matches {
    /// Returns a response that has only a gap of the whole pattern.
    pub fn pattern_gap(reason: GapReason, through: ShardPlace, read_at: u64) -> Self {
        Self {
            gap: Some(reason),
            items: Vec::new(),
            through,
            more: true,
            read_at,
            baseline: None,
        }
    }

    /// Returns for each item the place of a reader that began at `after` and stops before that item.
    /// The place is before the item's entry.
    pub fn places(&self, after: ShardPlace) -> Vec<ShardPlace> {
        let last_loss = self.items.iter().rposition(|item| item.loss().is_some());
        let place = |(at, item): (usize, &Matched)| {
            let is_owed = self.through.owes_gap() || Some(at) <= last_loss;
            after.advanced(
                item.entry.saturating_sub(1),
                is_owed.then_some(self.read_at),
            )
        };
        self.items.iter().enumerate().map(place).collect()
    }
}

/// A request on a pattern link to follow a shard. It replaces an earlier one for that shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follow {
    pub shard: ShardId,
    /// The place of the edge, or `None` to start at the head.
    pub after: Option<ShardPlace>,
}

/// A message from an edge on a pattern link. Its fields apply in this order.
///
/// Every pattern of a link is followed in every shard of the link. The edge numbers its patterns in
/// rising order from 1, and sends all that it has before it follows a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FollowUpdate {
    pub removed: Vec<u64>,
    pub added: BTreeMap<u64, TopicPattern>,
    pub shards: Vec<Follow>,
}

/// The messages of whole entries since the shard's previous event, for all patterns of a link. It
/// has no gaps. A leader sends one at least every second, even if it has no items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PatternRun {
    pub shard: ShardId,
    /// Sorted by [`Matched::order`]. A message appears once, however many patterns it matches.
    pub items: Vec<Matched>,
    /// For each pattern that has any, the indexes of its items.
    pub matches: BTreeMap<u64, Vec<u32>>,
    /// The patterns whose items were left out. Their readers reach `through` with a [`MatchRequest`].
    pub skipped: Vec<u64>,
    pub through: ShardPlace,
    /// Later runs include the patterns up to this number. A lower one than before changes nothing.
    pub newest: u64,
}

/// A message from a leader on a pattern link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Followed {
    /// Runs continue after `at`. This is the response to a [`Follow`], and is sent again if the
    /// shard itself skips entries. Readers at another place get there with a [`MatchRequest`].
    Start {
        shard: ShardId,
        at: ShardPlace,
    },
    Run(PatternRun),
    /// Messages of these patterns up to this entry may have been deleted, so the edge must drop its
    /// copies (C36).
    Erased {
        shard: ShardId,
        through: u64,
        patterns: Vec<u64>,
    },
    Ended {
        shard: ShardId,
        why: ReadError,
    },
}

#[cfg(test)]
mod tests;
