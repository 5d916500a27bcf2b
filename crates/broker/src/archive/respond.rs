//! Responds to another replica's request for records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use fanfare_core::extent::Extent;
use fanfare_core::healing::Rows;
use fanfare_rpc::convert::stored::tables::{self as format, RecordsRequest, RecordsResponse};
use fanfare_store::{Access, Merge, Record, Table};

use super::merge::{Fate, fate, stored_bytes};
use super::read::Reader;
use super::tables::undecodable;
use super::{Archive, Fault, Tables};

/// A response ends after this many bytes of records.
const RESPONSE_BYTES: usize = 1 << 20;
/// A response also ends after this many bytes have been read from tables, because the request may
/// filter out most records.
pub(super) const MAX_READ_BYTES: usize = 8 * RESPONSE_BYTES;

/// Filters out trimmed and deleted messages. Messages arrive in key order, so each topic's extent
/// is looked up only once.
struct Retention<'a> {
    tables: &'a Tables,
    /// The encoded name and the extent of the topic that was looked up last, for reuse by its next messages.
    topic: (Vec<u8>, Option<Extent>),
}

impl Retention<'_> {
    /// Returns the record to send for a stored message: the whole record if the message is retained, a
    /// record without content if it is deleted, or `None` if it is trimmed or its topic is gone.
    fn kept(&mut self, key: &[u8], value: Bytes) -> Result<Option<Bytes>, Fault> {
        let (name, stream, offset) = format::split_message_key(key).map_err(undecodable)?;
        if self.topic.0 != name {
            let topic = format::decode_name(name).map_err(undecodable)?;
            let row = Reader(self.tables, Access::Disk).row(&topic)?;
            let extent = row.map(|row| self.tables.header.extent_of(&topic, row));
            self.topic = (name.to_vec(), extent);
        }
        Ok(
            match fate(self.topic.1.as_ref(), (stream, offset), &value)? {
                Fate::Keep => Some(value),
                Fate::Erase(header) => Some(header),
                Fate::Drop => None,
            },
        )
    }
}

impl Archive {
    /// Returns the tables of the checkpoint that `request` names, or else the current tables. If
    /// the current tables do not cover the requested entries yet, asks for a flush and fails.
    fn source(&self, request: &RecordsRequest) -> Result<Arc<Tables>, Fault> {
        let tables = self.tables();
        let Some(checkpoint) = request.checkpoint else {
            if tables.through.unwrap_or(0) >= request.last_entry {
                return Ok(tables);
            }
            self.is_flush_wanted.store(true, Ordering::Relaxed);
            let why = "the other replica has not written these entries to its files yet";
            return Err(Fault::Unavailable(why.to_owned()));
        };
        let pinned = self.pinned.lock().clone();
        let mut known =
            std::iter::once(tables).chain(pinned.iter().filter_map(|one| one.upgrade()));
        let found = known.find(|tables| tables.through == Some(checkpoint));
        found.ok_or_else(|| Fault::Unavailable("the checkpoint has been replaced".to_owned()))
    }

    /// Reads the next records that another replica wants. This blocks.
    pub(super) fn respond(&self, request: &RecordsRequest) -> Result<RecordsResponse, Fault> {
        let tables = self.source(request)?;
        let entries = request.first_entry..=request.last_entry;
        let overlaps = |table: &&Arc<Table>| {
            let own = &table.listing().entries;
            own.start().max(entries.start()) <= own.end().min(entries.end())
        };
        let inputs = match request.rows {
            true => tables.rows.clone(),
            false => tables.messages.iter().filter(overlaps).cloned().collect(),
        };
        let rows = self.rows();
        let mut response = RecordsResponse {
            checkpoint: tables.through.unwrap_or(0).max(tables.complete_from),
            applied: *self.applied.borrow(),
            counted_bytes: request.counts_only.then_some(0),
            has_damaged_rows: rows != Rows::Sound,
            is_blocked: rows == Rows::Blocking,
            ..RecordsResponse::default()
        };
        let mut retention = Retention {
            tables: &tables,
            topic: Default::default(),
        };
        let from = [&request.after[..], &[0]].concat();
        let (mut read, mut taken) = (0, 0);
        let records = match request.skips_damage {
            true => Merge::readable(&inputs, &from),
            false => Merge::new(&inputs, &from, Access::Uncached),
        };
        for record in records {
            let Record { key, value } = match record.map_err(|error| tables.fault(&error)) {
                Ok(record) => record,
                Err(fault) => {
                    self.note(&fault);
                    // Send the records before the unreadable record, if there are any. The
                    // requester's next request then fails, and the requester continues from the
                    // same key with another source.
                    return response
                        .resume_after
                        .is_some()
                        .then_some(response)
                        .ok_or(fault);
                }
            };
            if !request.through.is_empty() && key[..] > request.through[..] {
                break;
            }
            let is_wanted = match request.rows {
                true => !value.is_empty(),
                false => {
                    entries.contains(&format::decode_stamp(&value).map_err(undecodable)?.entry)
                }
            };
            let (bytes, key) = (key.len() + value.len(), Bytes::from(key));
            read += bytes;
            let mut value = is_wanted.then_some(value);
            if let Some(stored) = value.take_if(|_| request.retained_only && !request.rows) {
                value = (retention.kept(&key, stored)).inspect_err(|fault| self.note(fault))?;
            }
            match (value, &mut response.counted_bytes) {
                (Some(value), Some(counted)) => *counted += stored_bytes(&key, &value),
                (Some(value), None) => {
                    taken += bytes;
                    response.keys.push(key.clone());
                    response.values.push(value);
                }
                (None, _) => {}
            }
            response.resume_after = Some(key);
            if taken >= RESPONSE_BYTES || read >= MAX_READ_BYTES {
                return Ok(response);
            }
        }
        response.resume_after = None;
        Ok(response)
    }
}
