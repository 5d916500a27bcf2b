//! What a leader has yet to send for one shard on a pattern link.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::catch_up::Missed;
use crate::id::ShardId;
use crate::injected::bug;
use crate::link::Run;
use crate::message::Message;
use crate::name::TopicName;
use crate::pattern_link::{Followed, Matched, MatchedItem, PatternRun, ShardPlace};

/// The unsent items of one pattern, and their cost.
#[derive(Debug, Default)]
struct Queue {
    items: Vec<Matched>,
    bytes: u64,
}

/// The unsent events of one shard. It has state only for the patterns that something has matched.
#[derive(Debug, Default)]
pub struct Backlog {
    shard: ShardId,
    /// The place before the items, if the edge has yet to learn it.
    start: Option<ShardPlace>,
    /// The place after everything that was added.
    end: ShardPlace,
    /// The patterns up to this number are followed after `end`.
    newest: u64,
    queues: BTreeMap<u64, Queue>,
    bytes: u64,
    /// The patterns that have lost items. They get no more until the backlog is taken.
    skipped: BTreeSet<u64>,
    /// The patterns that match a deletion, and the entry before the last one.
    erased: BTreeSet<u64>,
    erased_through: u64,
    /// The catch-up that searches for what the edge lacks before `start`.
    held_by: Option<u64>,
    is_due: bool,
}

impl Backlog {
    pub(super) fn new(shard: ShardId, head: ShardPlace, newest: u64) -> Self {
        Self {
            shard,
            start: Some(head),
            end: head,
            newest,
            is_due: true,
            ..Self::default()
        }
    }

    /// Returns the cost of the items. One that several patterns match counts for each of them.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Iterates over the patterns that have items, with their cost.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (u64, u64)> {
        (self.queues.iter()).map(|(number, queue)| (*number, queue.bytes))
    }

    pub(super) fn hold(&mut self, catch_up: u64) {
        self.held_by = Some(catch_up);
    }

    /// Ends the wait for a catch-up. Without its result, all patterns skip to where the wait began.
    pub(super) fn release(&mut self, catch_up: u64, missed: Option<Missed>) {
        if self.held_by.take_if(|one| *one == catch_up).is_some()
            && let Some(Missed { after, patterns }) = missed
        {
            self.start = Some(after);
            for (number, items) in patterns {
                match items {
                    Some(items) => self.add(number, items),
                    // Injected bug: a pattern whose search has failed continues as if it had no items.
                    None if bug("B42") => {}
                    None => {
                        self.drop_queue(number);
                        self.skipped.insert(number);
                    }
                }
            }
        }
    }

    /// Adds the messages that the entry at `head` has appended to a topic of a pattern.
    pub(super) fn push(
        &mut self,
        number: u64,
        head: ShardPlace,
        topic: &TopicName,
        messages: &[Arc<Message>],
    ) {
        (self.end, self.is_due) = (head, true);
        let item = |message: &Arc<Message>| Matched {
            entry: head.index,
            topic: topic.clone(),
            item: MatchedItem::Message(Arc::clone(message)),
        };
        self.add(number, messages.iter().map(item));
    }

    fn add(&mut self, number: u64, items: impl IntoIterator<Item = Matched>) {
        if self.skipped.contains(&number) {
            return;
        }
        for item in items {
            let queue = self.queues.entry(number).or_default();
            queue.bytes += item.cost();
            self.bytes += item.cost();
            queue.items.push(item);
        }
    }

    /// Records that the entry at `head` has deleted earlier messages of a pattern.
    pub(super) fn erase(&mut self, number: u64, head: ShardPlace) {
        // The edge must pass the deletion, so that it reads from no replica that lacks it.
        (self.end, self.is_due) = (head, true);
        self.erased.insert(number);
        self.erased_through = head.index.saturating_sub(1);
    }

    fn drop_queue(&mut self, number: u64) -> bool {
        let queue = self.queues.remove(&number);
        self.bytes -= queue.as_ref().map_or(0, |queue| queue.bytes);
        queue.is_some()
    }

    /// Drops the items of a pattern, if it has any. Its readers then have to search.
    pub(super) fn skip_pattern(&mut self, number: u64) {
        // Injected bug: the edge is not told of the items that were dropped.
        if self.drop_queue(number) && !bug("B41") {
            self.skipped.insert(number);
        }
    }

    pub(super) fn remove_pattern(&mut self, number: u64) {
        self.drop_queue(number);
        self.skipped.remove(&number);
        self.erased.remove(&number);
    }

    /// Drops all items, and makes all patterns continue after `head`.
    pub(super) fn skip(&mut self, head: ShardPlace) {
        *self = Self::new(self.shard, head, self.newest);
    }

    pub(super) fn report(&mut self, head: ShardPlace, newest: u64) {
        if head.order() > self.end.order() {
            self.end = head;
        }
        (self.newest, self.is_due) = (newest, true);
    }

    pub(super) fn take(&mut self) -> Option<Self> {
        (self.is_due && self.held_by.is_none()).then(|| {
            let rest = Self {
                shard: self.shard,
                end: self.end,
                newest: self.newest,
                ..Self::default()
            };
            std::mem::replace(self, rest)
        })
    }

    /// Converts what was taken to events.
    pub fn into_events(self) -> Vec<Followed> {
        let (shard, end) = (self.shard, self.end);
        let mut events = Vec::from_iter(self.start.map(|at| Followed::Start { shard, at }));
        let mut items = Vec::new();
        for (number, queue) in self.queues {
            items.extend(
                queue
                    .items
                    .into_iter()
                    .map(|item| (item.order(), number, item)),
            );
        }
        items.sort_by_key(|(key, ..)| *key);

        // Each run names the skipped patterns, because the edge moves all others to its end.
        let empty = || PatternRun {
            shard,
            skipped: self.skipped.iter().copied().collect(),
            through: end,
            ..PatternRun::default()
        };
        let (mut run, mut bytes) = (empty(), 0);
        for (_, number, item) in items {
            let is_full = bytes >= Run::MAX_BYTES || run.items.len() >= Run::MAX_MESSAGES;
            if let Some(last) = run.items.last()
                && last.entry != item.entry
                && is_full
            {
                run.through.index = last.entry;
                events.push(Followed::Run(std::mem::replace(&mut run, empty())));
                bytes = 0;
            }
            let is_same = |last: &Matched| {
                (last.entry, &last.topic, last.position())
                    == (item.entry, &item.topic, item.position())
            };
            if !run.items.last().is_some_and(is_same) {
                bytes += item.cost();
                run.items.push(item);
            }
            let at = run.items.len() as u32 - 1;
            run.matches.entry(number).or_default().push(at);
        }
        run.newest = self.newest;
        events.push(Followed::Run(run));
        if !self.erased.is_empty() {
            events.push(Followed::Erased {
                shard,
                through: self.erased_through,
                patterns: self.erased.into_iter().collect(),
            });
        }
        events
    }
}
