//! What a leader has yet to send for one shard on a pattern link.

use std::sync::Arc;

use super::{Followed, Matched, MatchedItem, ShardPlace};
use crate::id::ShardId;
use crate::link::Run;
use crate::message::Message;
use crate::name::TopicName;

/// The unsent events of one shard. It never makes the shard wait: its owner skips it if it is full.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The place after everything that was added.
    end: ShardPlace,
    /// The place before `items`, if the edge has yet to learn it.
    start: Option<ShardPlace>,
    items: Vec<Matched>,
    bytes: u64,
    erased: Option<u64>,
    /// True while the leader searches for what the edge lacks before `start`.
    is_held: bool,
}

impl Backlog {
    /// Starts at the shard's head. If the edge is behind it, nothing is sent until [`Self::release`].
    pub fn new(head: ShardPlace, after: Option<ShardPlace>) -> Self {
        let behind = after.filter(|after| after.order() < head.order());
        Self {
            end: head,
            start: Some(head),
            // The edge was not told of the deletions while it was away.
            erased: behind.map(|after| after.index),
            is_held: behind.is_some(),
            ..Self::default()
        }
    }

    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Returns the cost of the items.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Ends the wait that began at `head`. `found` has the place of the edge and all messages from
    /// there to `head`. Without it, the edge skips to `head`.
    pub fn release(&mut self, head: ShardPlace, found: Option<(ShardPlace, Vec<Matched>)>) {
        if self.start == Some(head)
            && std::mem::take(&mut self.is_held)
            && let Some((after, items)) = found
        {
            self.start = Some(after);
            self.bytes += items.iter().map(Matched::cost).sum::<u64>();
            self.items.splice(..0, items);
        }
    }

    /// Adds the messages that the entry at `head` has appended to a topic.
    pub fn push(&mut self, head: ShardPlace, topic: &TopicName, messages: &[Arc<Message>]) {
        // The entry was skipped because of another of its topics.
        if self.start == Some(head) {
            return;
        }
        self.end = head;
        for message in messages {
            let item = Matched {
                entry: head.index,
                topic: topic.clone(),
                item: MatchedItem::Message(Arc::clone(message)),
            };
            self.bytes += item.cost();
            self.items.push(item);
        }
    }

    /// Records that the entry at `head` has deleted earlier messages.
    pub fn erase(&mut self, head: ShardPlace) {
        self.end = head;
        self.erased = Some(head.index.saturating_sub(1));
    }

    /// Drops the items, and makes the edge continue after `head`.
    pub fn skip(&mut self, head: ShardPlace) {
        *self = Self {
            erased: Some(head.index),
            ..Self::new(head, None)
        };
    }

    /// Returns the place to report as progress, if everything up to the shard's head has been taken.
    pub fn progress(&self, head: ShardPlace) -> Option<ShardPlace> {
        (self.start.is_none() && self.items.is_empty() && self.erased.is_none()).then_some(head)
    }

    /// Takes what can be sent. This must not be called between two topics of one entry.
    pub fn take(&mut self) -> Option<Self> {
        (!self.is_held).then(|| std::mem::take(self))
    }

    /// Converts what was taken to events.
    pub fn into_events(mut self, shard: ShardId) -> Vec<Followed> {
        let mut events = Vec::from_iter(self.start.map(|at| Followed::Start { shard, at }));
        let run = |items, index| Followed::Run {
            shard,
            items,
            through: ShardPlace { index, ..self.end },
        };
        self.items.sort_by_cached_key(Matched::order);
        let (mut items, mut bytes, mut entry) = (Vec::new(), 0, 0);
        for item in self.items {
            if item.entry != entry && (bytes >= Run::MAX_BYTES || items.len() >= Run::MAX_MESSAGES)
            {
                events.push(run(std::mem::take(&mut items), entry));
                bytes = 0;
            }
            (bytes, entry) = (bytes + item.cost(), item.entry);
            items.push(item);
        }
        if !items.is_empty() {
            events.push(run(items, self.end.index));
        } else if self.erased.is_some() {
            // The edge must pass the deletion, so that it reads from no replica that lacks it.
            events.push(Followed::Progress(vec![(shard, self.end)]));
        }
        events.extend(
            self.erased
                .map(|through| Followed::Erased { shard, through }),
        );
        events
    }
}
