//! Reads rows and messages from a set of tables.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::extent::Extent;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::{Epoch, Offset};
use fanfare_core::shard::Files;
use fanfare_core::topic::{Filed, Row};
use fanfare_rpc::convert::stored::tables as format;
use fanfare_store::{Access, Kind, Merge, Record};

use super::tables::undecodable;
use super::{Damage, Fault, Tables};

/// The number of keys after which one call of `Reader::rows` stops, even if no key matched the
/// pattern.
const MAX_SCANNED: usize = 16_384;

/// A set of tables, and whether reads of them may block.
pub(crate) struct Reader<'a>(pub(crate) &'a Tables, pub(crate) Access);

/// Rows in name order, and the name at which the scan has stopped, or `None` if it has reached the
/// end.
pub(crate) type Rows = (Vec<(TopicName, Row)>, Option<TopicName>);

impl Reader<'_> {
    pub(crate) fn row(&self, name: &TopicName) -> Result<Option<Row>, Fault> {
        let record = self.newest(name.as_str().as_bytes(), None)?;
        format::decode_row(&record.unwrap_or_default()).map_err(undecodable)
    }

    /// Returns the record of a key from the newest table of rows that has the key. An empty record
    /// means that the row or the value was removed.
    pub(super) fn newest(
        &self,
        key: &[u8],
        mut buffer: Option<&mut Vec<u8>>,
    ) -> Result<Option<Bytes>, Fault> {
        let Self(tables, access) = *self;
        for table in tables.rows.iter().rev() {
            let found = table.get_with_buffer(key, access, buffer.as_deref_mut());
            if let Some(record) = found.map_err(|error| tables.fault(&error))? {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// Returns up to `limit` rows after `after` that match `pattern`.
    pub(crate) fn rows(
        &self,
        pattern: Option<&TopicPattern>,
        after: Option<&TopicName>,
        limit: usize,
    ) -> Result<Rows, Fault> {
        let Self(tables, access) = *self;
        let prefix = pattern.map_or("", TopicPattern::prefix).as_bytes();
        let next = after.map(|name| [name.as_str().as_bytes(), &[0]].concat());
        let from = next.as_deref().unwrap_or_default().max(prefix);
        let from = from.max(format::ROWS_FROM);
        let mut rows = Vec::new();
        for (scanned, record) in Merge::new(&tables.rows, from, access).enumerate() {
            let Record { key, value } = record.map_err(|error| tables.fault(&error))?;
            if !key.starts_with(prefix) {
                break;
            }
            let name = format::decode_name(&key).map_err(undecodable)?;
            if pattern.is_none_or(|pattern| pattern.matches(&name)) {
                let row = format::decode_row(&value).map_err(undecodable)?;
                rows.extend(row.map(|row| (name.clone(), row)));
            }
            if rows.len() >= limit || scanned >= MAX_SCANNED {
                return Ok((rows, Some(name)));
            }
        }
        Ok((rows, None))
    }
}

impl Files for Reader<'_> {
    type Error = Fault;

    fn records<'a>(
        &'a self,
        (name, stream): (&'a TopicName, Epoch),
        entry: u64,
        from: Offset,
    ) -> impl Iterator<Item = Result<Filed, Fault>> + 'a {
        let Self(tables, access) = *self;
        let key = format::message_key(name, stream, from);
        let scan = tables.covering(entry).map(|table| table.scan(&key, access));
        let mut decoder = format::FiledDecoder::default();
        let mut decode = move |record: Record| {
            let (topic, of, offset) = format::split_message_key(&record.key)?;
            let is_wanted = topic == name.as_str().as_bytes() && of == stream;
            let filed = is_wanted.then(|| decoder.decode(offset, &record.value));
            filed.transpose()
        };
        scan.into_iter().flatten().map_while(move |record| {
            let record = record.map_err(|error| tables.fault(&error));
            let filed = record.and_then(|record| decode(record).map_err(undecodable));
            filed.transpose()
        })
    }

    fn missing(&self, topic: &TopicName, entry: u64) -> Fault {
        let file = self.0.covering(entry).map(|table| table.path().display());
        let file = file.map_or_else(|| "its files".to_owned(), |path| path.to_string());
        Fault::Damaged(Damage {
            kind: Kind::Messages,
            entry: *self.0.entries_around(entry).start(),
            keys: None,
            why: format!("a retained message of {topic} is missing from {file}"),
        })
    }
}

/// Reads the rows of a checkpoint in name order, and computes each topic's extent as of the
/// checkpoint.
pub(super) struct Extents {
    tables: Arc<Tables>,
    rows: Option<Merge>,
    /// The next row, which has not been returned yet.
    next: Option<Record>,
}

/// A topic's name, the offset of its newest message, and its extent.
pub(super) type Stream = (TopicName, Offset, Extent);

impl Extents {
    pub(super) fn new(tables: Arc<Tables>) -> Self {
        Self {
            tables,
            rows: None,
            next: None,
        }
    }

    /// Returns the key of the next row without consuming the row. The first call skips the keys
    /// below `from`.
    pub(super) fn peek(&mut self, from: &[u8]) -> Result<Option<&[u8]>, Fault> {
        Ok(self.peek_record(from)?.map(|record| &record.key[..]))
    }

    /// Like [`Self::peek`], but returns the whole record.
    pub(super) fn peek_record(&mut self, from: &[u8]) -> Result<Option<&Record>, Fault> {
        if self.next.is_none() {
            let from = from.max(format::ROWS_FROM);
            let begin = || Merge::new(&self.tables.rows, from, Access::Uncached);
            let next = self.rows.get_or_insert_with(begin).next().transpose();
            self.next = next.map_err(|error| self.tables.fault(&error))?;
        }
        Ok(self.next.as_ref())
    }

    /// Consumes the row that [`Self::peek`] has found. Returns `None` if the record marks a removed
    /// topic.
    pub(super) fn take(&mut self) -> Result<Option<Stream>, Fault> {
        let Some(Record { key, value }) = self.next.take() else {
            return Ok(None);
        };
        let name = format::decode_name(&key).map_err(undecodable)?;
        Ok(format::decode_row(&value).map_err(undecodable)?.map(|row| {
            let head = row.head.offset;
            let extent = self.tables.header.extent_of(&name, row);
            (name, head, extent)
        }))
    }

    /// Returns the name, head and extent of the topic whose row has `key`. Each call must pass a
    /// higher key than the previous call, because the scan only moves forward.
    pub(super) fn find(&mut self, key: &[u8]) -> Result<Option<Stream>, Fault> {
        match self.seek(key)? {
            Some(_) => self.take(),
            None => Ok(None),
        }
    }

    /// Like [`Self::find`], but returns the row's undecoded record, and does not consume the row.
    pub(super) fn seek(&mut self, key: &[u8]) -> Result<Option<&Record>, Fault> {
        while self.peek(key)?.is_some_and(|next| next < key) {
            self.next = None;
        }
        Ok(self.next.as_ref().filter(|record| record.key[..] == *key))
    }
}
