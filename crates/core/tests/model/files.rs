//! A replica's files, as maps with a length in bytes. They hold what `core` tells a flush to write,
//! and a merge drops what the rows and the header of the same checkpoint do not retain.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use fanfare_core::extent::Extent;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Offset};
use fanfare_core::shard::{Files, Flush, Header};
use fanfare_core::topic::{Body, Filed, Row};

/// The bytes of a stored row or removal.
pub(crate) const ROW_BYTES: u64 = 80;
/// The bytes of a stored message besides its payload. They differ from those of its cost in memory.
pub(crate) const RECORD_BYTES: u64 = 60;

/// The topic, stream and offset of a stored message.
pub(crate) type Key = (TopicName, Epoch, Offset);

/// A table of rows. `None` is a removal.
type RowTable = BTreeMap<TopicName, Option<Row>>;

pub(crate) struct MessageTable {
    pub(crate) entries: RangeInclusive<u64>,
    pub(crate) records: BTreeMap<Key, Filed>,
    pub(crate) length: u64,
}

/// The tables of one checkpoint, oldest first.
#[derive(Clone, Default)]
pub(crate) struct Tables {
    /// The last entry whose results they hold.
    pub(crate) through: Option<u64>,
    pub(crate) header: Arc<Header>,
    pub(crate) rows: Vec<Arc<RowTable>>,
    pub(crate) messages: Vec<Arc<MessageTable>>,
}

/// What a replica's disk has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    Row(TopicName),
    /// The checksum of this message fails.
    Record(Key),
    /// This message is absent, although no checksum fails.
    Hole(Key),
}

impl Damage {
    pub(crate) fn topic(&self) -> &TopicName {
        match self {
            Self::Row(topic) | Self::Record((topic, ..)) | Self::Hole((topic, ..)) => topic,
        }
    }

    pub(crate) fn key(&self) -> Option<&Key> {
        match self {
            Self::Record(key) | Self::Hole(key) => Some(key),
            Self::Row(_) => None,
        }
    }
}

/// Why a read of the files has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Damaged,
    /// Sound files lack a retained message of this topic and entry.
    Lost(TopicName, u64),
}

pub(crate) fn stored_bytes(record: &Filed) -> u64 {
    match &record.body {
        Body::Content(content) => RECORD_BYTES + content.payload.len() as u64,
        Body::Deleted | Body::Lost => RECORD_BYTES,
    }
}

impl MessageTable {
    /// Returns a table of these records, or `None` if there are none.
    fn new(
        entries: RangeInclusive<u64>,
        records: impl Iterator<Item = (Key, Filed)>,
    ) -> Option<Arc<Self>> {
        let records: BTreeMap<Key, Filed> = records.collect();
        let length = records.values().map(stored_bytes).sum();
        (length > 0).then(|| {
            Arc::new(Self {
                entries,
                records,
                length,
            })
        })
    }

    pub(crate) fn has(&self, damage: Option<&Damage>) -> bool {
        let key = damage.and_then(Damage::key);
        key.is_some_and(|key| self.records.contains_key(key))
    }
}

impl Tables {
    pub(crate) fn row_bytes(&self) -> u64 {
        let rows: usize = self.rows.iter().map(|table| table.len()).sum();
        rows as u64 * ROW_BYTES
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.row_bytes() + self.messages.iter().map(|table| table.length).sum::<u64>()
    }

    pub(crate) fn row(&self, name: &TopicName) -> Option<&Row> {
        let mut newest_first = self.rows.iter().rev();
        newest_first.find_map(|table| table.get(name))?.as_ref()
    }

    /// Returns the rows after a name, in name order.
    pub(crate) fn rows_after(&self, after: Option<&TopicName>) -> Vec<(TopicName, Row)> {
        let all = self.rows.iter().flat_map(|table| table.iter());
        let newest: BTreeMap<_, _> = all.filter(|(name, _)| Some(*name) > after).collect();
        let present = newest.into_iter();
        present
            .filter_map(|(name, row)| Some((name.clone(), row.clone()?)))
            .collect()
    }

    /// Returns what each topic retains as of this checkpoint.
    pub(crate) fn extents(&self) -> BTreeMap<TopicName, Extent> {
        let extent = |(name, row)| {
            let extent = self.header.extent_of(&name, row);
            (name, extent)
        };
        self.rows_after(None).into_iter().map(extent).collect()
    }

    /// Adds the changed rows and the new messages of a flush.
    pub(crate) fn write(&mut self, flush: &Flush) {
        let first = self.through.map_or(0, |written| written + 1);
        let through = flush.header.applied.index;
        (self.through, self.header) = (Some(through), Arc::new(flush.header.clone()));
        if first > through {
            return;
        }
        let (mut rows, mut records) = (RowTable::new(), Vec::new());
        for (name, topic) in &flush.rows {
            let row = topic.as_ref().and_then(|topic| topic.row());
            if let Some((topic, row)) = topic.as_ref().zip(row.as_ref()) {
                let new = topic.buffered().filter(|one| one.stamp.entry >= first);
                let key = |offset| (name.clone(), row.extent.stream, offset);
                records.extend(new.map(|one| (key(one.offset), one)));
            }
            rows.insert(name.clone(), row);
        }
        if !rows.is_empty() {
            self.rows.push(Arc::new(rows));
        }
        let messages = MessageTable::new(first..=through, records.into_iter());
        self.messages.extend(messages);
    }

    /// Replaces all tables of rows by one.
    pub(crate) fn merge_rows(&mut self) {
        let rows = self.rows_after(None).into_iter();
        let merged = rows.map(|(name, row)| (name, Some(row)));
        self.rows = vec![Arc::new(merged.collect())];
    }

    /// Replaces consecutive tables of messages by one, without what is trimmed or deleted.
    pub(crate) fn merge_messages(&mut self, range: Range<usize>) {
        let (extents, inputs) = (self.extents(), &self.messages[range.clone()]);
        let Some((first, last)) = inputs.first().zip(inputs.last()) else {
            return;
        };
        let records = inputs.iter().flat_map(|table| &table.records);
        let kept = records.filter_map(|(key, record)| {
            let extent = extents.get(&key.0).filter(|it| it.stream == key.1)?;
            let mut record = record.clone();
            if extent.is_deleted(record.offset) {
                record.body = Body::Deleted;
            }
            let is_retained = extent.retains(record.offset, &record.stamp);
            is_retained.then(|| (key.clone(), record))
        });
        let merged = MessageTable::new(*first.entries.start()..=*last.entries.end(), kept);
        self.messages.splice(range, merged);
    }

    /// Returns these tables after they have received a later checkpoint: its rows, and its messages
    /// of the entries that they lack. Those go into one table, as when a damaged one is healed.
    pub(crate) fn receive(&self, sent: &Self) -> Self {
        let first = self.through.map_or(0, |written| written + 1);
        let records = sent.messages.iter().flat_map(|table| &table.records);
        let new = records.filter(|(_, record)| record.stamp.entry >= first);
        let new = new.map(|(key, record)| (key.clone(), record.clone()));
        let new = MessageTable::new(first..=sent.through.unwrap_or(0), new);
        let mut tables = Self {
            messages: self.messages.iter().cloned().chain(new).collect(),
            ..sent.clone()
        };
        tables.merge_rows();
        tables
    }
}

/// Reads tables on a disk that may be damaged.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) damage: Option<&'a Damage>,
}

impl Files for Reader<'_> {
    type Error = Fault;

    fn records<'a>(
        &'a self,
        (name, stream): (&'a TopicName, Epoch),
        entry: u64,
        from: Offset,
    ) -> impl Iterator<Item = Result<Filed, Fault>> + 'a {
        let mut tables = self.tables.messages.iter();
        let table = tables.find(|table| table.entries.contains(&entry));
        let keys = (name.clone(), stream, from)..=(name.clone(), stream, Offset(u64::MAX));
        let records = table.map(|table| table.records.range(keys));
        let records = records.into_iter().flatten();
        records.filter_map(move |(key, record)| match self.damage {
            Some(Damage::Record(damaged)) if damaged == key => Some(Err(Fault::Damaged)),
            Some(Damage::Hole(absent)) if absent == key => None,
            Some(_) | None => Some(Ok(record.clone())),
        })
    }

    fn missing(&self, topic: &TopicName, entry: u64) -> Fault {
        match self.damage {
            Some(Damage::Hole((name, ..))) if name == topic => Fault::Damaged,
            Some(_) | None => Fault::Lost(topic.clone(), entry),
        }
    }
}
