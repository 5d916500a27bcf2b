//! The oracle for retention (C7, C16): a plain list of a shard's messages, trimmed one at a time as
//! the documentation says. It uses no extent, cut or file, and remembers the entry at which each
//! message went, so that it can judge a replica at any point of the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::level::{ON_DISK, PROTECTS_EXISTING};
use fanfare_core::message::Message;
use fanfare_core::millis;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::rule::{Class, RuleLayer, RuleTable, Rules};
use fanfare_core::shard::{Command, Effects, Outcome, Shard};

use crate::files::RECORD_BYTES;

/// The feature level from which a shard knows the entry of each message.
const KNOWS_ENTRIES: u32 = 7;

#[derive(Default)]
pub(crate) struct Ledger {
    rules: RuleTable,
    topics: BTreeMap<TopicName, Topic>,
    /// The feature level before the next entry.
    level: u32,
}

#[derive(Default)]
struct Topic {
    own: RuleLayer,
    rules: Rules,
    retain_last: usize,
    /// Its durable streams. Only the last one can be open.
    streams: Vec<Stream>,
}

struct Stream {
    epoch: Epoch,
    ended_at: Option<u64>,
    messages: Vec<Stored>,
    /// The number of messages that are gone, and the cost of the others.
    gone: usize,
    cost: u64,
}

/// A message, and the entries at which something happened to it.
pub(crate) struct Stored {
    pub(crate) message: Arc<Message>,
    cost: u64,
    time_ms: u64,
    placed_at: u64,
    /// The entry by which a floor judges it. All messages of early feature levels share entry 0.
    entry: u64,
    deleted_at: Option<u64>,
    gone_at: Option<u64>,
    /// True if an entry of the disk budget has removed it.
    is_trimmed_for_budget: bool,
    is_shrunk: bool,
    /// True if the age limit or the disk budget has passed it, so that only `retain_last` keeps it.
    is_overdue: bool,
    is_protected: bool,
    /// The entry at which `retain_last` last ceased to protect it, or 0.
    released_at: u64,
}

/// What a topic retains after some entry.
pub(crate) struct Retained<'a> {
    pub(crate) start: Position,
    /// This includes the deleted messages.
    pub(crate) messages: &'a [Stored],
}

/// What the files of a shard need for its messages.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Need {
    pub(crate) bytes: u64,
    /// The part that `retain_last` protects.
    pub(crate) protected: u64,
    /// The bytes of the largest entry, which a trim cannot split.
    pub(crate) largest_entry: u64,
}

impl Stored {
    pub(crate) fn is_deleted(&self, index: u64) -> bool {
        self.deleted_at.is_some_and(|at| at <= index)
    }
}

impl Stream {
    fn retained(&mut self) -> &mut [Stored] {
        &mut self.messages[self.gone..]
    }

    fn start(&self, gone: usize) -> Position {
        Position::new(self.epoch.0, gone as u64 + 1)
    }

    /// Returns how many of the oldest messages the rules do not retain.
    fn excess(&mut self, rules: &Rules, retain_last: usize, (index, now_ms): (u64, u64)) -> usize {
        let (mut cost, age_ms) = (self.cost, millis(rules.retain_age));
        let retained = self.retained();
        let mut left = retained.len();
        let mut excess = 0;
        for stored in retained {
            if stored.is_protected && left > retain_last {
                (stored.is_protected, stored.released_at) = (false, index);
            }
            stored.is_overdue |= now_ms.saturating_sub(stored.time_ms) >= age_ms;
            let is_too_much =
                left as u64 > rules.retain_count || (cost > rules.retain_bytes && left > 1);
            if is_too_much || (stored.is_overdue && !stored.is_protected) {
                excess += 1;
            }
            (left, cost) = (left - 1, cost - stored.cost);
        }
        excess
    }

    fn drop_oldest(&mut self, count: usize, index: u64, is_for_budget: bool) {
        for stored in self.messages.iter_mut().skip(self.gone).take(count) {
            (stored.gone_at, stored.is_trimmed_for_budget) = (Some(index), is_for_budget);
            self.gone += 1;
            self.cost -= stored.cost;
        }
    }
}

impl Topic {
    fn open(&mut self) -> Option<&mut Stream> {
        let last = self.streams.last_mut();
        last.filter(|stream| stream.ended_at.is_none())
    }

    fn end(&mut self, index: u64) {
        if let Some(stream) = self.open() {
            stream.drop_oldest(usize::MAX, index, false);
            stream.ended_at = Some(index);
        }
    }

    fn resolve(&mut self, name: &TopicName, table: &RuleTable) {
        self.rules = table.resolve_as(Class::Durable, name, &self.own);
        self.retain_last = usize::try_from(table.retain_last(name)).expect("a small number");
    }

    fn expire(&mut self, index: u64, now_ms: u64, is_for_budget: bool) {
        if let Some(stream) = self.streams.last_mut() {
            let excess = stream.excess(&self.rules, self.retain_last, (index, now_ms));
            stream.drop_oldest(excess, index, is_for_budget);
        }
    }
}

impl Ledger {
    fn topic(&mut self, name: &TopicName) -> &mut Topic {
        self.topics.entry(name.clone()).or_insert_with(|| {
            let mut topic = Topic::default();
            topic.resolve(name, &self.rules);
            topic
        })
    }

    fn set_own(&mut self, name: &TopicName, own: RuleLayer) {
        let topic = self.topics.entry(name.clone()).or_default();
        topic.own = own;
        topic.resolve(name, &self.rules);
    }

    fn expire(&mut self, index: u64, now_ms: u64, is_for_budget: bool) {
        for topic in self.topics.values_mut() {
            topic.expire(index, now_ms, is_for_budget);
        }
    }

    /// Follows the entry that `shard` has just applied. Returns what is wrong with the result.
    pub(crate) fn apply(
        &mut self,
        shard: &Shard,
        command: &Command,
        (outcome, effects): (&Outcome, &Effects),
    ) -> Option<String> {
        let (index, now_ms) = (shard.applied().index, shard.running_ms());
        let is_paged = self.level >= ON_DISK;
        if is_paged {
            self.expire(index, now_ms, false);
        }
        for (name, _) in &effects.deleted {
            self.topic(name).end(index);
            self.set_own(name, RuleLayer::default());
        }
        for name in &effects.created {
            self.topic(name).end(index);
        }
        if let Outcome::Created(Ok(info)) = outcome {
            self.set_own(&info.name, info.own.clone());
        }
        for (name, messages) in &effects.placed {
            for message in messages {
                self.place(name, message, index, now_ms);
            }
        }
        if let Command::SetRules(table) = command {
            self.set_rules(table);
        } else if let (
            Command::DeleteMessages { topic, offsets, .. },
            Outcome::MessagesDeleted(Ok(_)),
        ) = (command, outcome)
        {
            self.delete(topic, offsets, index);
        }
        if let (Command::TrimThrough { topic, through }, Outcome::Deleted(Ok(_))) =
            (command, outcome)
            && let Some(stream) = self.topic(topic).open()
        {
            let retained = stream.retained().iter();
            let count = retained
                .filter(|it| it.message.position <= *through)
                .count();
            stream.drop_oldest(count, index, false);
        }
        let is_for_budget = self.trim(command, index);
        self.level = shard.level();
        if !is_paged && let Some(wrong) = self.follow_memory(shard, command) {
            return Some(wrong);
        }
        if shard.is_paged() {
            self.expire(index, now_ms, is_for_budget);
        }
        None
    }

    fn place(&mut self, name: &TopicName, message: &Arc<Message>, index: u64, time_ms: u64) {
        let entry = if self.level < KNOWS_ENTRIES { 0 } else { index };
        let topic = self.topic(name);
        if topic.open().is_none() {
            topic.streams.push(Stream {
                epoch: message.position.epoch,
                ended_at: None,
                messages: Vec::new(),
                gone: 0,
                cost: 0,
            });
        }
        let (cost, is_protected) = (message.content.cost(), topic.retain_last > 0);
        let stream = topic.open().expect("it was just opened");
        stream.cost += cost;
        stream.messages.push(Stored {
            message: Arc::clone(message),
            cost,
            time_ms,
            placed_at: index,
            entry,
            deleted_at: None,
            gone_at: None,
            is_trimmed_for_budget: false,
            is_shrunk: false,
            is_overdue: false,
            is_protected,
            released_at: 0,
        });
    }

    fn set_rules(&mut self, table: &RuleTable) {
        if table.version <= self.rules.version {
            return;
        }
        self.rules = table.clone();
        for (name, topic) in &mut self.topics {
            topic.resolve(name, table);
            let count = if self.level < PROTECTS_EXISTING {
                topic.retain_last.min(1)
            } else {
                topic.retain_last
            };
            let retained = topic.open().map(Stream::retained).unwrap_or_default();
            for stored in retained.iter_mut().rev().take(count) {
                stored.is_protected = true;
            }
        }
    }

    fn delete(&mut self, name: &TopicName, offsets: &[Offset], index: u64) {
        let stream = self.topic(name).open();
        for stored in stream.into_iter().flat_map(|it| &mut it.messages) {
            if offsets.contains(&stored.message.position.offset) {
                stored.deleted_at.get_or_insert(index);
            }
        }
    }

    /// Marks what a command of the disk budget trims. Returns false for other commands.
    fn trim(&mut self, command: &Command, index: u64) -> bool {
        if let Command::Floor(floor) = command {
            for stream in self.topics.values_mut().filter_map(Topic::open) {
                for stored in stream.retained() {
                    stored.is_overdue |= stored.entry < index.min(*floor);
                }
            }
        } else if let Command::Cut { topics, entry } = command {
            for name in topics {
                let open = self.topic(name).open();
                for stored in open.map(Stream::retained).unwrap_or_default() {
                    stored.is_overdue |= stored.entry < index.min(*entry);
                }
            }
        } else if let Command::Shrink { topics, bytes } = command {
            for name in topics {
                let retained = self.topic(name).open().map(Stream::retained);
                let mut cost = 0;
                for (newer, stored) in retained.unwrap_or_default().iter_mut().rev().enumerate() {
                    cost += stored.cost;
                    stored.is_shrunk |= cost > *bytes && newer > 0;
                    stored.is_overdue |= stored.is_shrunk;
                }
            }
        } else if let Command::ShrinkThrough {
            topic,
            stream,
            through,
        } = command
        {
            let open = self.topic(topic).open().filter(|it| it.epoch == *stream);
            for stored in open.map(Stream::retained).unwrap_or_default() {
                stored.is_overdue |=
                    stored.message.position.offset <= *through && !stored.is_protected;
            }
        } else {
            return false;
        }
        true
    }

    /// Follows a shard that has its history in memory. Messages may outlive their limits there until
    /// a tick, but only a trim for the memory share may drop one early.
    fn follow_memory(&mut self, shard: &Shard, command: &Command) -> Option<String> {
        let is_trim = matches!(command, Command::Trim { .. } | Command::TrimTo(_));
        let (index, now_ms) = (shard.applied().index, shard.running_ms());
        for (name, topic) in &mut self.topics {
            let rules = topic.rules.clone();
            let Some((stream, info)) = topic.open().zip(shard.get(name)) else {
                continue;
            };
            let start = stream.start(stream.gone);
            let dropped = info.start.offset.0.saturating_sub(start.offset.0);
            let dropped = usize::try_from(dropped).expect("a small number");
            if dropped == 0 {
                continue;
            }
            let excess = stream.excess(&rules, 0, (index, now_ms));
            (stream.retained().iter_mut()).for_each(|stored| stored.is_overdue = false);
            stream.drop_oldest(dropped, index, false);
            if dropped > excess && !is_trim {
                return Some(format!(
                    "entry {index} drops {dropped} messages from {start} of {name}, its rules {excess}"
                ));
            }
        }
        None
    }

    /// Returns the names of the topics that the log has named.
    pub(crate) fn names(&self) -> impl Iterator<Item = &TopicName> {
        self.topics.keys()
    }

    /// Returns what a topic retains after entry `index`, or `None` if it has had no message yet.
    pub(crate) fn retained(&self, name: &TopicName, index: u64) -> Option<Retained<'_>> {
        let mut streams = self.topics.get(name)?.streams.iter();
        let stream = streams.find(|stream| stream.ended_at.is_none_or(|at| at > index))?;
        let all = &stream.messages;
        let placed = all.partition_point(|stored| stored.placed_at <= index);
        let gone = all.partition_point(|stored| stored.gone_at.is_some_and(|at| at <= index));
        (placed > 0).then(|| Retained {
            start: stream.start(gone),
            messages: &all[gone..placed],
        })
    }

    /// Returns what `Shrink` may have trimmed beyond a decision that began at entry `since`. It
    /// names a size, so a topic that has grown meanwhile may lose one message more than it must.
    pub(crate) fn shrink_rounding(&self, since: u64) -> u64 {
        let streams = self.topics.values().flat_map(|topic| &topic.streams);
        let grown = streams.filter(|stream| stream.messages.iter().any(|it| it.placed_at > since));
        let largest = grown.filter_map(|stream| {
            let all = stream.messages.iter();
            let shrunk = all.filter(|it| it.is_shrunk && it.gone_at > Some(since));
            shrunk.map(|it| it.cost).max()
        });
        largest.sum()
    }

    /// Returns what the files need for the messages that were retained at any time from entry
    /// `since` on, unless a trim has removed them. A decision that began then may count them all.
    pub(crate) fn need(&self, since: u64) -> Need {
        let (mut need, mut entries) = (Need::default(), BTreeMap::<u64, u64>::new());
        for topic in self.topics.values() {
            for stored in topic.streams.iter().flat_map(|stream| &stream.messages) {
                if stored.is_trimmed_for_budget || stored.gone_at.is_some_and(|at| at <= since) {
                    continue;
                }
                let mut bytes = RECORD_BYTES;
                if !stored.is_deleted(since) {
                    bytes += stored.message.content.payload.len() as u64;
                }
                need.bytes += bytes;
                if stored.is_protected || stored.released_at > since {
                    need.protected += bytes;
                }
                *entries.entry(stored.entry).or_default() += bytes;
            }
        }
        need.largest_entry = entries.into_values().max().unwrap_or(0);
        need
    }
}
