//! Compares what replicas store and serve with the [`Ledger`](crate::ledger::Ledger): a message that
//! it retains must be there (C7, C16), and one that it has dropped or deleted must not.

use std::collections::BTreeMap;

use fanfare_core::gap::{Answer, Gap, GapReason, Page, Resumed};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::rule::Class;
use fanfare_core::shard::{Command, Effects, Outcome, TopicDump};

use crate::ledger::Retained;
use crate::world::World;

impl World {
    /// Passes an entry to the ledger, after the first replica has applied it.
    pub(crate) fn record_entry(
        &mut self,
        (shard, node): (ShardId, NodeId),
        command: &Command,
        done: (&Outcome, &Effects),
    ) {
        if self.oracle.outside_only {
            return;
        }
        let group = self.groups.get_mut(&shard).expect("shards are fixed");
        let rows = &group.replicas[&node].rows;
        let (index, is_paged) = (rows.applied().index, rows.is_paged());
        let is_trim = matches!(
            command,
            Command::Shrink { .. }
                | Command::ShrinkThrough { .. }
                | Command::Cut { .. }
                | Command::Floor(_)
        );
        let trim = group.trims.get(&index).copied().filter(|_| is_trim);
        let before = trim.map(|trim| group.ledger.need(trim.since));
        if let Some(wrong) = group.ledger.apply(rows, command, done) {
            self.oracle.fail("TRIMMED_EARLY", wrong);
        }
        for topic in self.topics.iter().filter(|_| is_paged) {
            if let Some(retained) = group.ledger.retained(topic, index) {
                self.oracle.trimmed(topic, retained.start);
            }
        }
        if let (
            Command::DeleteMessages {
                topic,
                epoch,
                offsets,
                ..
            },
            Outcome::MessagesDeleted(Ok(_)),
        ) = (command, done.0)
        {
            for &offset in offsets {
                let deleted = &mut self.oracle.truth(topic).deleted;
                let epoch = *epoch;
                deleted
                    .entry(Position { epoch, offset })
                    .or_insert(self.now);
            }
        }
        if let Some((trim, before)) = trim.zip(before) {
            self.check_trim(shard, command, trim, before);
        }
    }

    /// Returns what a topic retains at a replica, if that has its history on disk.
    fn expected(&self, shard: ShardId, node: NodeId, topic: &TopicName) -> Option<Retained<'_>> {
        let group = &self.groups[&shard];
        let rows = &group.replicas[&node].rows;
        let retained = group.ledger.retained(topic, rows.applied().index);
        retained.filter(|_| rows.is_paged())
    }

    /// Checks a replica's response to a resume request.
    pub(crate) fn check_resumed(
        &mut self,
        of: (ShardId, NodeId),
        topic: &TopicName,
        resumed: &Resumed,
    ) {
        let Some(Retained { start, .. }) = self.expected(of.0, of.1, topic) else {
            return;
        };
        let wrong = match resumed.answer {
            Answer::Gap(gap) => check_start(start, gap.to, Some(gap)),
            // A reader that has waited for the topic begins with its first message.
            Answer::Recovered(from) if from.epoch < start.epoch => {
                check_start(start, start.stream_start(), None)
            }
            Answer::Recovered(from) => check_start(start, from, None),
            Answer::Latest => None,
        };
        if let Some(verdict) = wrong.or((resumed.start > start).then_some("TRIMMED_EARLY")) {
            let proof = format!("{topic} begins at {start}, and {} says {resumed:?}", of.1);
            self.oracle.fail(verdict, proof);
        }
    }

    /// Checks a page that a replica has read.
    pub(crate) fn check_page(&mut self, of: (ShardId, NodeId), topic: &TopicName, page: &Page) {
        let index = self.groups[&of.0].replicas[&of.1].applied as u64;
        let Some(Retained { start, messages }) = self.expected(of.0, of.1, topic) else {
            return;
        };
        let is_kept = |at: Position| {
            let found = messages.iter().find(|it| it.message.position == at);
            found.is_some_and(|stored| !stored.is_deleted(index))
        };
        let revived = page.messages.iter().any(|it| !is_kept(it.position));
        let wrong = page.gap.and_then(|gap| match gap.reason {
            GapReason::Deleted => is_kept(gap.to).then_some("FALSE_GAP"),
            GapReason::Trimmed(_)
            | GapReason::EpochChanged
            | GapReason::Conflated
            | GapReason::PositionAhead
            | GapReason::DataLoss => check_start(start, gap.to, Some(gap)),
        });
        if let Some(verdict) = wrong.or(revived.then_some("REVIVED")) {
            let read: Vec<_> = page.messages.iter().map(|it| it.position).collect();
            let proof = format!(
                "{topic} begins at {start} after entry {index}, and {} reads {:?}, {read:?}",
                of.1, page.gap
            );
            self.oracle.fail(verdict, proof);
        }
    }

    /// Lets a replica read a topic in pages, from a random position to its head or to damage.
    pub(crate) fn browse(&mut self, shard: ShardId, node: NodeId, topic: &TopicName) {
        let Some(Retained { start, messages }) = self.expected(shard, node, topic) else {
            return;
        };
        let head = start.offset.0 - 1 + messages.len() as u64;
        let from = self.rng.within(0, head) * self.rng.within(0, 1);
        let mut after = Position::new(start.epoch.0, from);
        while after.offset.0 < head {
            let (limit, bytes) = (1 + self.rng.below(8) as u32, self.rng.within(1, 4_000));
            let read = self.query(
                (shard, node),
                topic,
                |rows| rows.page(topic, after, limit, bytes),
                |reading, files| reading.page(files, after, limit, bytes),
            );
            let Some(Ok(page)) = read else { return };
            self.check_page((shard, node), topic, &page);
            let begin = page.gap.map_or(after, |gap| gap.to);
            let end = page.messages.iter().try_fold(begin, |last, message| {
                Some(message.position).filter(|at| *at == last.next())
            });
            let Some(end) = end.filter(|end| *end > after) else {
                let proof = format!("{topic}: after {after}, {node} reads {page:?}");
                return self.oracle.fail("SKIP", proof);
            };
            after = end;
        }
    }

    /// Reads all durable topics of a sound replica with history on disk, without loading a row, and
    /// checks them.
    pub(crate) fn inspect(&mut self, shard: ShardId, node: NodeId) -> Vec<TopicDump> {
        let group = &self.groups[&shard];
        let replica = &group.replicas[&node];
        if !replica.rows.is_paged() || replica.damage.is_some() {
            return Vec::new();
        }
        let (files, mut read) = (replica.reader(), Vec::new());
        replica.scan(None, usize::MAX, |name, topic| {
            let reading = replica.rows.reading_of(name, topic).expect("a paged topic");
            read.push(
                reading
                    .dump(&files)
                    .and_then(|dump| Ok((dump, reading.info(&files)?))),
            );
        });
        let (found, counted) = (read.len(), replica.rows.topic_count());
        let read: Vec<_> = match read.into_iter().collect() {
            Ok(read) => read,
            Err(fault) => {
                self.on_fault(node, &fault);
                return Vec::new();
            }
        };
        self.oracle
            .inside(found == counted, "REPLICA_DIVERGED", || {
                format!("{shard}: {node} has {found} rows, and counts {counted}")
            });
        let by_name: BTreeMap<_, _> = read.iter().map(|it| (&it.0.name, it)).collect();
        let index = replica.applied as u64;
        for name in group.ledger.names() {
            let all = group.ledger.retained(name, index);
            let all = all.map_or(&[][..], |retained| retained.messages);
            let kept = all.iter().filter(|stored| !stored.is_deleted(index));
            let kept: Vec<_> = kept.map(|stored| &stored.message).collect();
            let topic = by_name.get(name);
            let records = topic.iter().flat_map(|(dump, _)| &dump.records);
            let has: Vec<_> = records.map(|record| &record.message).collect();
            let verdict = match has.len().cmp(&kept.len()) {
                std::cmp::Ordering::Less => "TRIMMED_EARLY",
                std::cmp::Ordering::Equal => "DIVERGED",
                std::cmp::Ordering::Greater => "REVIVED",
            };
            self.oracle.inside(has == kept, verdict, || {
                let [has, kept] =
                    [&has, &kept].map(|all| all.iter().map(|it| it.position.offset.0));
                let (has, kept): (Vec<_>, Vec<_>) = (has.collect(), kept.collect());
                format!("{name} retains {kept:?} after entry {index}, and {node} has {has:?}")
            });
            let cost: u64 = all.iter().map(|it| it.message.content.cost()).sum();
            let size = topic.map_or((0, 0), |(_, info)| (info.retained(), info.bytes));
            self.oracle
                .inside(size == (all.len() as u64, cost), "MISCOUNTED", || {
                    format!(
                        "{name} has {} messages of {cost} bytes, and {node} says {size:?}",
                        all.len()
                    )
                });
        }
        let dumps = read.into_iter().map(|(dump, _)| dump);
        dumps.filter(|dump| dump.class == Class::Durable).collect()
    }
}

/// Returns the verdict on a reader that continues after `after`, by this gap or without one, in a
/// stream that begins at `start`.
fn check_start(start: Position, after: Position, gap: Option<Gap>) -> Option<&'static str> {
    let skips = gap.is_some_and(|gap| gap.reason != GapReason::PositionAhead);
    if after.next() < start {
        Some("REVIVED")
    } else {
        (skips && after.next() > start).then_some("TRIMMED_EARLY")
    }
}
