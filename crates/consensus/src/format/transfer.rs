//! Encodes and decodes the messages of a snapshot transfer: an offer, the chunks of the file, and
//! the replies to them.

use bytes::Bytes;

use super::{Reader, Writer, malformed};
use crate::raft_types::{SnapshotMeta, Vote};
use crate::{GroupId, Malformed};

/// The group number of the metadata group. A shard's group number is its shard id.
const META: u64 = u64::MAX;

/// A message from the sender of a snapshot.
#[derive(Debug)]
pub(crate) enum Part {
    /// Announces the snapshot that follows.
    Offer {
        vote: Vote,
        meta: SnapshotMeta,
        /// The size of the file in bytes.
        length: u64,
    },
    /// The file's bytes from offset `at`.
    Chunk { group: u64, at: u64, bytes: Bytes },
}

/// A message from the receiver of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// All bytes before this offset have been received.
    Taken(u64),
    /// The whole file has been received, and is being verified and installed.
    Working,
    /// The transfer is over: the snapshot was installed, was not needed, or was rejected because
    /// the receiver has a higher vote.
    Done(Vote),
    /// The received file is not a valid snapshot.
    Corrupt(String),
    /// The node is already receiving its maximum number of snapshots.
    Busy,
}

pub(crate) fn group_number(group: GroupId) -> u64 {
    match group {
        GroupId::Meta => META,
        GroupId::Shard(shard) => u64::from(shard.0),
    }
}

pub(crate) fn offer(vote: &Vote, meta: &SnapshotMeta, length: u64) -> Bytes {
    let mut out = Writer::versioned();
    out.byte(0);
    out.vote(vote);
    out.snapshot_head(meta.last_log_id.as_ref(), &meta.last_membership);
    out.long(length);
    out.finish()
}

pub(crate) fn chunk(group: GroupId, at: u64, bytes: &[u8]) -> Bytes {
    let mut out = Writer::versioned();
    out.reserve(bytes.len() + 32);
    out.byte(1);
    out.long(group_number(group));
    out.long(at);
    out.long(u64::from(crc32c::crc32c(bytes)));
    out.bytes(bytes);
    out.finish()
}

pub(crate) fn read_part(body: Bytes) -> Result<Part, Malformed> {
    let mut input = Reader::versioned(body, "part of a checkpoint")?;
    let part = match input.byte()? {
        0 => Part::Offer {
            vote: input.vote()?,
            meta: input.snapshot_head()?,
            length: input.long()?,
        },
        1 => {
            let (group, at, sum) = (input.long()?, input.long()?, input.long()?);
            let bytes = input.bytes()?;
            if u64::from(crc32c::crc32c(&bytes)) != sum {
                return Err(malformed("part of a checkpoint: its checksum is wrong"));
            }
            Part::Chunk { group, at, bytes }
        }
        other => return Err(malformed(format!("part of a checkpoint: kind {other}"))),
    };
    input.end()?;
    Ok(part)
}

pub(crate) fn reply(reply: &Reply) -> Bytes {
    let mut out = Writer::versioned();
    match reply {
        Reply::Taken(at) => {
            out.byte(0);
            out.long(*at);
        }
        Reply::Working => out.byte(1),
        Reply::Done(vote) => {
            out.byte(2);
            out.vote(vote);
        }
        Reply::Corrupt(why) => {
            out.byte(3);
            out.bytes(why.as_bytes());
        }
        Reply::Busy => out.byte(4),
    }
    out.finish()
}

pub(crate) fn read_reply(body: Bytes) -> Result<Reply, Malformed> {
    let mut input = Reader::versioned(body, "reply to a checkpoint")?;
    let reply = match input.byte()? {
        0 => Reply::Taken(input.long()?),
        1 => Reply::Working,
        2 => Reply::Done(input.vote()?),
        3 => Reply::Corrupt(String::from_utf8_lossy(&input.bytes()?).into_owned()),
        4 => Reply::Busy,
        other => return Err(malformed(format!("reply to a checkpoint: kind {other}"))),
    };
    input.end()?;
    Ok(reply)
}

#[cfg(test)]
mod tests;
