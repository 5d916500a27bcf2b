//! Rebuilds a shard from the blocks of a snapshot, checking that all rows are consistent.

use std::sync::Arc;

use super::Shard;
use super::block::{BadSnapshot, Block, Header, TopicRow};
use super::block_check::BlockCheck;
use crate::history::{History, Record};
use crate::name::TopicName;
use crate::position::Offset;
use crate::topic::Topic;

/// Builds a shard from snapshot blocks. Payloads are copied out of the blocks.
#[derive(Debug)]
pub struct Restore {
    shard: Shard,
    check: BlockCheck,
    /// The topic that is being restored, whose messages may continue in the next block.
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    name: TopicName,
    topic: Topic,
    /// The next offset, message count and hash chain that the topic must have once all its messages
    /// have arrived.
    next: Offset,
    retained: u64,
    head_chain: u128,
}

impl Restore {
    /// Starts restoring into an empty shard.
    pub fn new(shard: Shard) -> Self {
        Self {
            shard,
            check: BlockCheck::default(),
            open: None,
        }
    }

    /// Adds the next block. After an error, the whole restore must be discarded.
    pub fn take(&mut self, block: &Block) -> Result<(), BadSnapshot> {
        self.check.take(block)?;
        match block {
            Block::Header(header) => {
                self.shard.header = Header::clone(header);
                self.shard.removals = super::Removals::after(header.applied.index);
            }
            Block::Topics(rows) => {
                for row in rows {
                    self.close()?;
                    self.open(row)?;
                }
            }
            Block::History(records) => self.records(records)?,
            Block::Keys { window_ms, rows } => {
                for row in rows {
                    if self.shard.dedup.contains(row.hash) {
                        return Err(BadSnapshot::Unsorted("keys"));
                    }
                    self.shard.dedup.insert(*window_ms, *row);
                }
            }
            Block::Tombstones(stones) => {
                for stone in stones {
                    self.shard.tombstones.push(stone.clone());
                }
            }
            Block::Remnants(rows) => {
                for (key, remnant) in rows {
                    if !self.shard.remnants.adopt(*key, *remnant) {
                        return Err(BadSnapshot::Unsorted("traces"));
                    }
                }
            }
            Block::Outbound(rows) => {
                if !rows.iter().all(|row| self.shard.outbound.restore(row)) {
                    return Err(BadSnapshot::Unsorted("cursors and devices"));
                }
            }
            Block::End(_) => {}
        }
        Ok(())
    }

    /// Returns the shard. Fails if the `End` block has not arrived.
    pub fn finish(mut self) -> Result<Shard, BadSnapshot> {
        self.close()?;
        self.check.finish()?;
        let shard = &mut self.shard;
        shard.residence.written = shard.is_paged().then_some(shard.header.applied.index);
        Ok(self.shard)
    }

    fn open(&mut self, row: &TopicRow) -> Result<(), BadSnapshot> {
        let bad = || BadSnapshot::Topic(row.name.clone());
        let last = self.shard.topics.last_key_value();
        if last.is_some_and(|(last, _)| *last >= row.name) {
            return Err(BadSnapshot::Unsorted("topics"));
        }
        let start = row
            .next
            .0
            .checked_sub(row.retained)
            .filter(|start| *start > 0);
        let start = Offset(start.ok_or_else(bad)?);
        let (by, index) = (row.trimmed_by, row.trimmed_index);
        let history = History::resumed(row.epoch, start, row.start_chain, by, index);
        let mut topic = Topic::with_history(row.class, row.own.clone(), history);
        topic.set_continues(row.continues);
        topic.due_ms = row.due_ms;
        topic.used_ms = row.used_ms;
        topic.set_window(row.window);
        self.open = Some(Open {
            name: row.name.clone(),
            topic,
            next: row.next,
            retained: row.retained,
            head_chain: row.head_chain,
        });
        self.records(&row.records)
    }

    fn records(&mut self, records: &[Record]) -> Result<(), BadSnapshot> {
        let Some(open) = &mut self.open else {
            return Err(BadSnapshot::Order {
                expected: "a topic",
                found: "history",
            });
        };
        if records
            .iter()
            .all(|record| open.topic.history.adopt(record))
        {
            Ok(())
        } else {
            Err(BadSnapshot::Topic(open.name.clone()))
        }
    }

    fn close(&mut self) -> Result<(), BadSnapshot> {
        let Some(open) = self.open.take() else {
            return Ok(());
        };
        let Open { name, topic, .. } = open;
        let history = topic.history();
        let whole = history.len() as u64 == open.retained
            && history.head().offset.next() == open.next
            && history.head_chain() == open.head_chain
            && (topic.due_ms != 0 || history.is_empty());
        if !whole {
            return Err(BadSnapshot::Topic(name));
        }
        self.shard.bytes += history.bytes();
        self.shard.order.change(&name, None, topic.rank());
        self.shard.topics.insert(name, Arc::new(topic));
        Ok(())
    }
}
