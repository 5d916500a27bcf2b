//! The keys and values in the tables of a paged shard, and the messages that describe the tables.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use fanfare_core::dedup::Window;
use fanfare_core::extent::{Cuts, Deletion, ExemptRun, Extent, Lapse, Stamp, ValueTotals};
use fanfare_core::message::{self, Content};
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::rule::{Class, RuleLayer};
use fanfare_core::shard::StoredValue;
use fanfare_core::topic::{Body, Filed, Row};
use prost::Message;

use super::{put, take};
use crate::convert::content::MetaCache;
use crate::convert::wire::{Wire, wire};
use crate::convert::{Malformed, required};
use crate::pb::stored as pb;
pub use crate::pb::stored::tables::Table as ListedTable;
pub use crate::pb::stored::{RecordsRequest, RecordsResponse, Tables};

/// The length of the zero byte, the stream and the offset at the end of a message's key.
const KEY_SUFFIX: usize = 17;
/// In a table of rows, the keys of values sort below this, and those of rows above it.
pub const ROWS_FROM: &[u8] = &[1];

wire! {
    Stamp = pb::Stamp { entry, time_ms, wall_ms, bytes_before }
    ExemptRun = pb::row::ExemptRun { next, next_bytes, count, bytes }
    Lapse = pb::row::Lapse { kept_from, time_ms, budget_bytes, budget_entry }
}

fn delta(from: &Stamp, to: &Stamp) -> pb::StampDelta {
    let between = |from: u64, to: u64| to.wrapping_sub(from).cast_signed();
    pb::StampDelta {
        entry: between(from.entry, to.entry),
        time_ms: between(from.time_ms, to.time_ms),
        wall_ms: between(from.wall_ms, to.wall_ms),
        bytes_before: between(from.bytes_before, to.bytes_before),
    }
}

fn moved(from: &Stamp, delta: Option<pb::StampDelta>) -> Stamp {
    delta.map_or_else(Stamp::default, |delta| Stamp {
        entry: from.entry.wrapping_add_signed(delta.entry),
        time_ms: from.time_ms.wrapping_add_signed(delta.time_ms),
        wall_ms: from.wall_ms.wrapping_add_signed(delta.wall_ms),
        bytes_before: from.bytes_before.wrapping_add_signed(delta.bytes_before),
    })
}

/// Returns the key of a message. Keys sort by name first, in the same order as the keys of rows.
pub fn message_key(topic: &TopicName, stream: Epoch, offset: Offset) -> Vec<u8> {
    let mut key = Vec::with_capacity(topic.as_str().len() + KEY_SUFFIX);
    key.put_slice(topic.as_str().as_bytes());
    key.put_u8(0);
    key.put_u64(stream.0);
    key.put_u64(offset.0);
    key
}

/// Splits the key of a message into the key of its topic's row, its stream and its offset.
pub fn split_message_key(key: &[u8]) -> Result<(&[u8], Epoch, Offset), Malformed> {
    let name_len = key.len().checked_sub(KEY_SUFFIX);
    let name_len = name_len.ok_or_else(|| Malformed::new("key", "is too short"))?;
    let mut numbers = &key[name_len + 1..];
    let (stream, offset) = (Epoch(numbers.get_u64()), Offset(numbers.get_u64()));
    Ok((&key[..name_len], stream, offset))
}

/// Returns the key of a value. With the start of a name, it returns the prefix of such values' keys.
pub fn value_key(topic: &TopicName, stream: Epoch, name: &str) -> Vec<u8> {
    let (topic, stream) = (topic.as_str().as_bytes(), stream.0.to_be_bytes());
    let parts: [&[u8]; 5] = [&[0], topic, &[0], &stream, name.as_bytes()];
    parts.concat()
}

/// Returns true if a key in a table of rows is that of a value.
pub fn is_value_key(key: &[u8]) -> bool {
    key < ROWS_FROM
}

/// Splits the key of a value into the key of its topic's row and its stream.
pub fn split_value_key(key: &[u8]) -> Result<(&[u8], Epoch), Malformed> {
    let split = || {
        let rest = key.strip_prefix(&[0])?;
        let (topic, rest) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
        let stream = rest[1..].first_chunk::<8>()?;
        Some((topic, Epoch(u64::from_be_bytes(*stream))))
    };
    split().ok_or_else(|| Malformed::new("key", "is not that of a value"))
}

/// Encodes a value. The result is never empty.
pub fn encode_value(StoredValue { message, set_ms }: &StoredValue) -> Bytes {
    put(&pb::Value {
        offset: message.position.offset.0,
        wall_ms: message.wall_ms,
        payload: message.content.payload.clone(),
        meta: Some((&*message.content.meta).into()),
        set_ms: *set_ms,
    })
}

/// Decodes a value, at a position in the epoch `stream`. `None` means that it was removed. Its payload
/// is copied, so that it does not keep its block alive.
pub fn decode_value(stream: Epoch, record: &Bytes) -> Result<Option<StoredValue>, Malformed> {
    let value = ValueDecoder::default().decode(stream, record)?;
    Ok(value.map(|(mut message, set_ms)| {
        message.content.payload = Bytes::copy_from_slice(&message.content.payload);
        let message = Arc::new(message);
        StoredValue { message, set_ms }
    }))
}

/// Decodes values that are not kept. Consecutive ones share equal metadata.
#[derive(Default)]
pub struct ValueDecoder(MetaCache);

impl ValueDecoder {
    /// Like [`decode_value`], but returns the parts of the value, and the payload is a part of `record`.
    pub fn decode(
        &mut self,
        stream: Epoch,
        record: &Bytes,
    ) -> Result<Option<(message::Message, u64)>, Malformed> {
        if record.is_empty() {
            return Ok(None);
        }
        let raw: pb::Value = take(record)?;
        let (payload, meta) = (raw.payload, self.0.read(raw.meta)?);
        required(meta.set(), "meta.set")?;
        let message = message::Message {
            position: Position::new(stream.0, raw.offset),
            wall_ms: raw.wall_ms,
            content: Content { payload, meta },
        };
        Ok(Some((message, raw.set_ms)))
    }
}

/// Returns the topic that the key of a row names.
pub fn decode_name(key: &[u8]) -> Result<TopicName, Malformed> {
    Wire::from_field(String::from_utf8_lossy(key).into_owned(), "key")
}

/// Encodes a row. The result is never empty.
pub fn encode_row(row: &Row) -> Bytes {
    let Extent { newest, cuts, .. } = &row.extent;
    let extent = &row.extent;
    let mut previous = (Offset(0), Stamp::default());
    let deletions = extent.deletions.iter().flat_map(|all| all.iter());
    let deletions = deletions.map(|mark| {
        let (offset, bound) = std::mem::replace(&mut previous, (mark.offset, mark.bound));
        pb::row::Deletion {
            offset: mark.offset.0.wrapping_sub(offset.0),
            bound: Some(delta(&bound, &mark.bound)),
            cost: mark.cost,
            announced: mark.announced.0,
        }
    });
    put(&pb::Row {
        epoch: row.head.epoch.0,
        head: row.head.offset.0,
        chain: row.chain.to_wire(),
        newest: Some(newest.to_wire()),
        oldest: Some(delta(newest, &extent.oldest)),
        oldest_offset: extent.oldest_offset.0,
        bytes: extent.bytes,
        used_ms: row.used_ms.wrapping_sub(newest.time_ms).cast_signed(),
        window_ms: row.window.ms,
        settled: extent.settled,
        cut_offset: cuts.offset.0,
        cut_offset_by: cuts.offset_by.to_wire(),
        cut_bytes: cuts.bytes,
        cut_time_ms: cuts.time_ms,
        kept_from: cuts.kept_from.0,
        budget_bytes: cuts.budget_bytes,
        budget_entry: cuts.budget_entry,
        ephemeral: row.class == Class::Ephemeral,
        own: (row.own != RuleLayer::default()).then(|| row.own.to_wire()),
        stream: (extent.stream != row.head.epoch).then_some(extent.stream.0),
        continues: row.continues.to_wire(),
        narrower: row.window.narrower.to_wire(),
        deletions: deletions.collect(),
        last_deletion: extent.last_deletion,
        lapses: extent.lapses.to_wire(),
        exempt: extent.exempt.to_wire(),
        seams: row.seams.iter().copied().map(pb::Position::from).collect(),
        end: row.end.to_wire(),
        values: extent.values.count,
        value_bytes: extent.values.bytes,
    })
}

/// Decodes a value in a table of rows. `None` means that the row was removed.
pub fn decode_row(value: &Bytes) -> Result<Option<Row>, Malformed> {
    if value.is_empty() {
        return Ok(None);
    }
    let raw: pb::Row = take(value)?;
    let newest = Stamp::from_wire(required(raw.newest, "newest")?)?;
    let mut previous = (Offset(0), Stamp::default());
    let deletions = raw.deletions.iter().map(|mark| {
        let offset = Offset(previous.0.0.wrapping_add(mark.offset));
        let bound = moved(&previous.1, mark.bound);
        previous = (offset, bound);
        Deletion {
            offset,
            bound,
            cost: mark.cost,
            announced: Offset(mark.announced),
        }
    });
    let extent = Extent {
        stream: Epoch(raw.stream.unwrap_or(raw.epoch)),
        bytes: raw.bytes,
        newest,
        oldest_offset: Offset(raw.oldest_offset),
        oldest: moved(&newest, raw.oldest),
        cuts: Cuts {
            offset: Offset(raw.cut_offset),
            offset_by: Wire::from_field(raw.cut_offset_by, "cut_offset_by")?,
            bytes: raw.cut_bytes,
            time_ms: raw.cut_time_ms,
            budget_bytes: raw.budget_bytes,
            budget_entry: raw.budget_entry,
            kept_from: Offset(raw.kept_from),
        },
        lapses: Wire::from_field(raw.lapses, "lapses")?,
        exempt: Wire::from_field(raw.exempt, "exempt")?,
        settled: raw.settled,
        deletions: (!raw.deletions.is_empty()).then(|| Arc::new(deletions.collect())),
        last_deletion: raw.last_deletion,
        values: ValueTotals {
            count: raw.values,
            bytes: raw.value_bytes,
        },
    };
    let own = raw.own.map(|own| RuleLayer::from_field(own, "own"));
    Ok(Some(Row {
        class: match raw.ephemeral {
            true => Class::Ephemeral,
            false => Class::Durable,
        },
        own: own.transpose()?.unwrap_or_default(),
        head: Position::new(raw.epoch, raw.head),
        chain: Wire::from_field(raw.chain, "chain")?,
        continues: raw.continues.map(Epoch),
        seams: raw.seams.into_iter().map(Position::from).collect(),
        end: Wire::from_field(raw.end, "end")?,
        used_ms: newest.time_ms.wrapping_add_signed(raw.used_ms),
        window: Window {
            ms: raw.window_ms,
            narrower: Wire::from_field(raw.narrower, "narrower")?,
        },
        extent,
    }))
}

/// Encodes a message, except for its offset, which is part of the key.
pub fn encode_filed(filed: &Filed) -> Bytes {
    let content = match &filed.body {
        Body::Content(content) => Some(content),
        Body::Deleted | Body::Lost => None,
    };
    let has_previous = filed.previous != Stamp::default();
    let chain = (filed.chain != 0).then(|| filed.chain.to_wire());
    put(&pb::Filed {
        stamp: Some(filed.stamp.to_wire()),
        previous: has_previous.then(|| delta(&filed.stamp, &filed.previous)),
        chain: chain.unwrap_or_default(),
        payload: content.map_or_else(Bytes::new, |content| content.payload.clone()),
        meta: content.map(|content| (&*content.meta).into()),
        lost: filed.body == Body::Lost,
    })
}

/// Decodes the values in a table of messages. Consecutive ones share equal metadata.
#[derive(Default)]
pub struct FiledDecoder(MetaCache);

impl FiledDecoder {
    /// Decodes a message. Its payload is copied, so that it does not keep its block alive.
    pub fn decode(&mut self, offset: Offset, value: &Bytes) -> Result<Filed, Malformed> {
        let raw: pb::Filed = take(value)?;
        let stamp = Stamp::from_wire(required(raw.stamp, "stamp")?)?;
        Ok(Filed {
            offset,
            stamp,
            previous: moved(&stamp, raw.previous),
            chain: match raw.chain.is_empty() {
                true => 0,
                false => Wire::from_field(raw.chain, "chain")?,
            },
            body: match raw.meta {
                None if raw.lost => Body::Lost,
                None => Body::Deleted,
                meta => Body::Content(Content {
                    payload: Bytes::copy_from_slice(&raw.payload),
                    meta: self.0.read(meta)?,
                }),
            },
        })
    }
}

/// The first field of a stored message.
#[derive(Message)]
struct OnlyStamp {
    #[prost(message, optional, tag = "1")]
    stamp: Option<pb::Stamp>,
}

/// Decodes only the stamp of a message, which is all that a merge needs of most.
pub fn decode_stamp(value: &Bytes) -> Result<Stamp, Malformed> {
    Stamp::from_wire(required(take::<OnlyStamp>(value)?.stamp, "stamp")?)
}

/// Returns the tables that the first block of a snapshot lists, or `None` if it is a snapshot from
/// below feature level 9.
pub fn decode_tables(first_block: &Bytes) -> Result<Option<Tables>, Malformed> {
    let tables: Tables = take(first_block)?;
    Ok(tables.through.is_some().then_some(tables))
}

/// Encodes [`Tables`], a [`RecordsRequest`] or a [`RecordsResponse`].
pub fn encode(message: &impl Message) -> Bytes {
    put(message)
}

/// Decodes a [`RecordsRequest`] or a [`RecordsResponse`].
pub fn decode<T: Message + Default>(bytes: &Bytes) -> Result<T, Malformed> {
    take(bytes)
}
