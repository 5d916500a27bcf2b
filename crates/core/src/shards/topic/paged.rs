//! A topic whose row and older messages are in files. Its history holds only the messages that are
//! not written yet.

use std::sync::Arc;

use super::Topic;
use crate::dedup::Window;
use crate::end::EndReason;
use crate::extent::{Extent, Retention, Stamp, ValueTotals};
use crate::gap::{GapReason, TrimmedBy};
use crate::history::{History, Record, chain_step};
use crate::message::{Content, Message};
use crate::position::{Epoch, Offset, Position};
use crate::rule::{Class, RuleLayer};

/// The part of a topic that exists from the feature level that keeps history on disk.
#[derive(Clone, Debug)]
pub(crate) struct Paged {
    pub(crate) extent: Extent,
    /// The stamp of the message before those in memory. Like the next field, it differs between
    /// replicas.
    pub(crate) before_buffer: Stamp,
    /// The entry that last changed the row, unless the files have that change.
    pub(crate) changed_at: Option<u64>,
}

/// A topic as it is stored in a file of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub class: Class,
    pub own: RuleLayer,
    pub head: Position,
    /// The hash chain at the head.
    pub chain: u128,
    pub continues: Option<Epoch>,
    /// The heads at the last repairs, oldest first. Requires feature level 11.
    pub seams: Vec<Position>,
    /// Set if the topic has ended. Requires feature level 11.
    pub end: Option<EndReason>,
    pub used_ms: u64,
    pub window: Window,
    pub extent: Extent,
}

/// A message as it is stored in a file of messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filed {
    pub offset: Offset,
    pub stamp: Stamp,
    /// The stamp of the previous message. It tells a reader whether that one is retained and which
    /// file has it, so a record that is missing is never mistaken for a trimmed one.
    pub previous: Stamp,
    /// The hash chain before this message.
    pub chain: u128,
    pub body: Body,
}

/// What a file has of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    Content(Content),
    /// It was deleted, and its content is erased.
    Deleted,
    /// No replica could read it, and an operator has accepted that.
    Lost,
}

impl Filed {
    /// Returns the message of a topic that now has this epoch, or why it cannot be delivered.
    pub(crate) fn into_message(self, epoch: Epoch) -> Result<Arc<Message>, GapReason> {
        let offset = self.offset;
        match self.body {
            Body::Content(content) => Ok(Arc::new(Message {
                position: Position { epoch, offset },
                wall_ms: self.stamp.wall_ms,
                content,
            })),
            Body::Deleted => Err(GapReason::Deleted),
            Body::Lost => Err(GapReason::DataLoss),
        }
    }
}

impl Row {
    /// Returns the topic, without messages in memory.
    pub(crate) fn into_topic(self) -> Topic {
        let Position { epoch, offset } = self.head;
        let history = History::resumed(epoch, offset.next(), self.chain, None, 0);
        let mut topic = Topic::with_history(self.class, self.own, history);
        topic.set_continues(self.continues);
        self.seams.iter().for_each(|seam| topic.add_seam(*seam));
        topic.set_window(self.window);
        topic.set_end(self.end);
        topic.used_ms = self.used_ms;
        topic.paged = Some(Box::new(Paged {
            before_buffer: self.extent.newest,
            extent: self.extent,
            changed_at: None,
        }));
        topic
    }
}

fn stamp(record: &Record, bytes_before: u64) -> Stamp {
    Stamp {
        entry: record.index,
        time_ms: record.time_ms,
        wall_ms: record.message.wall_ms,
        bytes_before,
    }
}

impl Topic {
    pub(crate) fn extent(&self) -> Option<&Extent> {
        self.paged.as_ref().map(|paged| &paged.extent)
    }

    /// Returns the number and the bytes of the values.
    pub fn values(&self) -> ValueTotals {
        self.extent()
            .map(|extent| extent.values)
            .unwrap_or_default()
    }

    /// Returns the index of the log entry that appended the newest message, retained or not.
    pub(crate) fn newest_index(&self) -> u64 {
        let paged = self.extent().map(|extent| extent.newest.entry);
        paged.unwrap_or_else(|| self.history.newest_index())
    }

    /// Turns a topic that is completely in memory into a paged one, at the log entry `entry`.
    pub(crate) fn page(&mut self, entry: u64) {
        let history = &self.history;
        let before = history.start().offset.before();
        let mut extent = Extent::empty(history.epoch(), before, history.trimmed_by(), entry);
        extent.cuts.kept_from = history.head().offset.next();
        extent.bytes = history.bytes();
        let newest = history.records(history.len().saturating_sub(1)).next();
        match history.records(0).next().zip(newest) {
            Some((oldest, newest)) => {
                extent.oldest = stamp(oldest, 0);
                extent.newest = stamp(newest, extent.bytes - newest.message.content.cost());
            }
            None => extent.newest.entry = history.trimmed_index(),
        }
        self.due_ms = 0;
        self.paged = Some(Box::new(Paged {
            extent,
            before_buffer: Stamp::default(),
            changed_at: None,
        }));
    }

    /// Returns the row to store, or `None` if the topic is not paged.
    pub fn row(&self) -> Option<Row> {
        Some(Row {
            class: self.class,
            own: self.own(),
            head: self.history.head(),
            chain: self.history.head_chain(),
            continues: self.continues(),
            seams: self.seams().to_vec(),
            end: self.end(),
            used_ms: self.used_ms,
            window: self.window(),
            extent: self.extent()?.clone(),
        })
    }

    /// Returns the messages in memory as they are stored. Deleted ones have no content.
    pub fn buffered(&self) -> impl Iterator<Item = Filed> {
        self.paged.iter().flat_map(|paged| {
            let mut previous = paged.before_buffer;
            let mut bytes = paged.extent.bytes - self.history.bytes();
            let mut chain = self.history.start_chain();
            self.history.records(0).map(move |record| {
                let (offset, content) = (record.message.position.offset, &record.message.content);
                let filed = Filed {
                    offset,
                    stamp: stamp(record, bytes),
                    previous,
                    chain,
                    body: match paged.extent.is_deleted(offset) {
                        true => Body::Deleted,
                        false => Body::Content(content.clone()),
                    },
                };
                previous = filed.stamp;
                bytes += content.cost();
                chain = chain_step(chain, offset, record.hash());
                filed
            })
        })
    }

    /// Appends a message for the log entry `entry`. The cuts must be up to date.
    pub(crate) fn append(
        &mut self,
        entry: u64,
        content: &Content,
        wall_ms: u64,
        retention: &Retention,
    ) -> Arc<Message> {
        let (head, time_ms) = (self.history.head().offset, retention.now_ms);
        let message = self.history.append_by(entry, content, wall_ms, time_ms);
        if let Some(Paged { extent, .. }) = self.paged.as_deref_mut() {
            let stamp = Stamp {
                entry,
                time_ms,
                wall_ms,
                bytes_before: extent.bytes,
            };
            extent.append(head, stamp, content.cost());
            extent.raise(head.next(), retention);
        }
        message
    }

    /// Trims a reader's copy of a paged topic, and returns the newest message that is not in memory.
    pub(crate) fn apply_cuts(&mut self, current: &Extent) -> Option<(Offset, Stamp)> {
        let extent = &mut self.paged.as_mut()?.extent;
        extent.cuts = current.cuts;
        extent.lapses.clone_from(&current.lapses);
        self.drop_trimmed();
        let stamp = self.paged.as_ref()?.before_buffer;
        Some((self.history.start().offset.before(), stamp))
    }

    /// Drops the trimmed messages from memory, so that they are never written.
    pub(crate) fn drop_trimmed(&mut self) {
        let (Some(paged), Some(time_ms)) = (&self.paged, self.history.oldest_ms()) else {
            return;
        };
        // This lower bound avoids reading the oldest record, which is rarely in the CPU's cache.
        let at_least = Stamp {
            time_ms,
            bytes_before: paged.extent.bytes - self.history.bytes(),
            ..paged.before_buffer
        };
        if !paged.extent.retains(self.history.start().offset, &at_least) {
            self.drop_while(|extent, offset, stamp| !extent.retains(offset, stamp));
        }
    }

    /// Drops the messages of entries up to `through` from memory, because files have them now.
    pub(crate) fn drop_written(&mut self, through: u64) {
        self.drop_while(|_, _, stamp| stamp.entry <= through);
        if self.history.is_empty() {
            self.resolved = None;
        }
    }

    fn drop_while(&mut self, drops: impl Fn(&Extent, Offset, &Stamp) -> bool) {
        let Some(paged) = &mut self.paged else { return };
        loop {
            let bytes_before = paged.extent.bytes - self.history.bytes();
            let oldest = self.history.records(0).next();
            let oldest = oldest.map(|record| stamp(record, bytes_before));
            let offset = self.history.start().offset;
            let Some(oldest) = oldest.filter(|stamp| drops(&paged.extent, offset, stamp)) else {
                return;
            };
            paged.before_buffer = oldest;
            // Only the extent says why a message of a paged topic is gone, so this reason is unused.
            self.history.drop_oldest(TrimmedBy::Count);
        }
    }
}
