//! The cursors of webhooks. A hook has a cursor for each topic in which it has undelivered messages.

use std::collections::BTreeMap;

use crate::chunk_map::ChunkMap;
use crate::hook::{HookId, HookTable};
use crate::id::ShardId;
use crate::message::Message;
use crate::name::TopicName;
use crate::position::{Epoch, Position};
use crate::shard::outbound_rows::{HookCursor, Losses, OutboundRow};
use crate::shard::{Applying, Reader, Shard};

/// Maximum number of cursors of one hook in the cluster. Each shard gets an equal part.
const MAX_CURSORS: u32 = 1_000_000;

/// The numbers of pending and lost messages of one webhook in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HookBacklog {
    /// The number of topics with a backlog.
    pub rows: u64,
    /// The number of messages that are neither delivered nor reported in a gap.
    pub lag: u64,
    pub oldest_wall_ms: Option<u64>,
    /// The number of messages that were reported in gaps.
    pub missed: u64,
    /// `lost` counts the messages that the webhook will never get, for example because their topic
    /// was deleted. `reported` counts how many of them the webhook was told of.
    ///
    /// While the two differ, the webhook must be sent a gap that names no topic.
    pub lost: Losses,
    pub reported: Losses,
}

#[derive(Debug, Default)]
pub(super) struct HookCursors {
    table: HookTable,
    /// The backlog of each hook in the table of hooks.
    hooks: BTreeMap<HookId, Backlog>,
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    cursors: ChunkMap<TopicName, HookCursor>,
    missed: u64,
    lost: Losses,
    reported: Losses,
    /// `lag` is the number of undelivered messages in all topics. `ages` counts the cursors by the time
    /// of their oldest undelivered message. Both save status requests from visiting every cursor.
    lag: u64,
    ages: BTreeMap<u64, u32>,
}

impl Backlog {
    /// Sets or removes a cursor, and returns the previous one.
    fn set(&mut self, topic: &TopicName, new: Option<HookCursor>) -> Option<HookCursor> {
        let old = match new {
            Some(new) => {
                self.lag = self.lag.saturating_add(new.lag());
                *self.ages.entry(new.oldest_wall_ms).or_default() += 1;
                self.cursors.insert(topic.clone(), new)
            }
            None => self.cursors.remove(topic),
        }?;
        self.lag = self.lag.saturating_sub(old.lag());
        match self.ages.get_mut(&old.oldest_wall_ms) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(self.ages.remove(&old.oldest_wall_ms)),
        }
        Some(old)
    }

    /// Adds a message to the hook's backlog. If the hook would need more than `max_cursors`
    /// cursors, counts the message as lost and returns false.
    fn extend(&mut self, topic: &TopicName, message: &Message, max_cursors: usize) -> bool {
        if let Some(cursor) = self.cursors.get_mut(topic) {
            let others = self.lag.saturating_sub(cursor.lag());
            cursor.head = message.position;
            self.lag = others.saturating_add(cursor.lag());
        } else if self.cursors.len() < max_cursors {
            let cursor = HookCursor {
                after: message.position.before(),
                head: message.position,
                oldest_wall_ms: message.wall_ms,
            };
            self.set(topic, Some(cursor));
        } else {
            self.lost.over_limit += 1;
            return false;
        }
        true
    }

    pub(super) fn advance(
        &mut self,
        topic: &TopicName,
        to: Position,
        missed: u64,
        wall_ms: u64,
    ) -> bool {
        let Some(&old) = self.cursors.get(topic).filter(|old| old.after < to) else {
            return false;
        };
        let new = (to < old.head).then_some(HookCursor {
            after: to,
            head: old.head,
            oldest_wall_ms: old.oldest_wall_ms.max(wall_ms),
        });
        let passed = old.lag().saturating_sub(new.map_or(0, |new| new.lag()));
        self.missed += missed.min(passed);
        self.set(topic, new);
        true
    }

    pub(super) fn report(&mut self, losses: Losses) -> bool {
        let (old, lost) = (self.reported, self.lost);
        self.reported = Losses {
            ended: losses.ended.min(lost.ended).max(old.ended),
            over_limit: losses.over_limit.min(lost.over_limit).max(old.over_limit),
            repaired: losses.repaired.min(lost.repaired).max(old.repaired),
        };
        self.missed += self.reported.total() - old.total();
        self.reported != old
    }
}

impl HookCursors {
    pub(super) fn of_mut(&mut self, hook: HookId) -> Option<&mut Backlog> {
        self.hooks.get_mut(&hook)
    }

    pub(super) fn set_table(&mut self, table: &HookTable) {
        self.hooks.retain(|id, _| table.rows.contains_key(id));
        for id in table.rows.keys() {
            self.hooks.entry(*id).or_default();
        }
        self.table = table.clone();
    }

    pub(super) fn note_message(
        &mut self,
        topic: &TopicName,
        message: &Message,
        shards: u32,
        applying: &mut Applying,
    ) {
        let is_last = message.content.meta.end().is_some();
        for (&id, filter) in &self.table.rows {
            if !(filter.reads(topic) || (is_last && filter.reads_only_end(topic))) {
                continue;
            }
            let backlog = self.hooks.entry(id).or_default();
            if backlog.extend(topic, message, (MAX_CURSORS / shards.max(1)) as usize) {
                applying.record_backlog(Reader::Hook(id), topic);
            }
            applying.digest.number(backlog.lag);
        }
    }

    /// Counts a message that could not be stored as lost, for every hook that reads `topic`.
    pub(super) fn note_dropped(&mut self, topic: &TopicName) {
        for id in self.table.readers(topic) {
            self.hooks.entry(id).or_default().lost.over_limit += 1;
        }
    }

    pub(super) fn end_topic(&mut self, topic: &TopicName) {
        for backlog in self.hooks.values_mut() {
            let dropped = backlog.set(topic, None);
            backlog.lost.ended += dropped.map_or(0, |cursor| cursor.lag());
        }
    }

    pub(super) fn repair(&mut self, epoch: Epoch) {
        for backlog in self.hooks.values_mut() {
            for (topic, mut cursor) in backlog.cursors.freeze() {
                cursor.head.epoch = epoch;
                backlog.set(&topic, Some(cursor));
            }
        }
    }

    pub(super) fn note_repair(&mut self, counter: Epoch) {
        for backlog in self.hooks.values_mut() {
            backlog.lost.repaired = counter.0;
        }
    }

    pub(super) fn freeze(&self) -> impl Iterator<Item = OutboundRow> + use<> {
        let mut hooks = Vec::new();
        for (&hook, backlog) in &self.hooks {
            let counts = OutboundRow::HookCounts {
                hook,
                missed: backlog.missed,
                lost: backlog.lost,
                reported: backlog.reported,
            };
            let row = move |(topic, cursor)| OutboundRow::HookCursor {
                hook,
                topic,
                cursor,
            };
            hooks.push(std::iter::once(counts).chain(backlog.cursors.freeze().map(row)));
        }
        let table = (self.table.version > 0).then(|| OutboundRow::Hooks(self.table.clone()));
        table.into_iter().chain(hooks.into_iter().flatten())
    }

    /// Adds a row that [`Self::freeze`] returned. Returns false if its hook is unknown.
    pub(super) fn restore(&mut self, row: &OutboundRow) -> bool {
        if let OutboundRow::Hooks(table) = row {
            self.set_table(table);
        } else if let OutboundRow::HookCounts {
            hook,
            missed,
            lost,
            reported,
        } = *row
            && let Some(backlog) = self.of_mut(hook)
        {
            (backlog.missed, backlog.lost, backlog.reported) = (missed, lost, reported);
        } else if let OutboundRow::HookCursor {
            hook,
            topic,
            cursor,
        } = row
            && let Some(backlog) = self.of_mut(*hook)
        {
            backlog.set(topic, Some(*cursor));
        } else {
            return false;
        }
        true
    }
}

impl Shard {
    /// Returns the patterns of the hooks for which this shard keeps cursors.
    pub fn hooks(&self) -> &HookTable {
        &self.outbound.hooks.table
    }

    /// Returns true if a topic of this shard, whose id is `id`, can match a hook's patterns.
    pub fn may_hook_read(&self, hook: HookId, id: ShardId) -> bool {
        let filter = self.hooks().rows.get(&hook);
        filter.is_some_and(|filter| filter.may_read_shard(id, self.shards))
    }

    /// Returns true if a hook has a backlog in a topic whose name begins with `prefix`.
    pub fn has_hook_backlog_below(&self, prefix: &str) -> bool {
        self.outbound.hooks.hooks.values().any(|backlog| {
            let mut cursors = backlog
                .cursors
                .iter_skipping(|topic| topic.as_str() < prefix);
            (cursors.next()).is_some_and(|(topic, _)| topic.as_str().starts_with(prefix))
        })
    }

    /// Returns the numbers of a webhook's pending and lost messages, without iterating over its cursors.
    pub fn hook_backlog(&self, hook: HookId) -> HookBacklog {
        let Some(backlog) = self.outbound.hooks.hooks.get(&hook) else {
            return HookBacklog::default();
        };
        let (lost, reported) = (backlog.lost, backlog.reported);
        HookBacklog {
            rows: backlog.cursors.len() as u64,
            lag: backlog.lag + lost.total().saturating_sub(reported.total()),
            oldest_wall_ms: backlog.ages.keys().next().copied(),
            missed: backlog.missed,
            lost,
            reported,
        }
    }

    /// Returns a hook's cursor in a topic, or `None` if the hook has no undelivered messages in the topic.
    pub fn hook_cursor(&self, hook: HookId, topic: &TopicName) -> Option<HookCursor> {
        let backlog = self.outbound.hooks.hooks.get(&hook)?;
        backlog.cursors.get(topic).copied()
    }

    /// Iterates in name order over a hook's cursors in the topics after `after`.
    pub fn hook_cursors<'a>(
        &'a self,
        hook: HookId,
        after: Option<&TopicName>,
    ) -> impl Iterator<Item = (&'a TopicName, HookCursor)> + use<'a> {
        let backlog = self.outbound.hooks.hooks.get(&hook);
        let rows = backlog.map(|backlog| backlog.cursors.iter_after(after));
        (rows.into_iter().flatten()).map(|(topic, cursor)| (topic, *cursor))
    }
}
