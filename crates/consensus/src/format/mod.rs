//! The disk and wire encoding of openraft's structs.
//!
//! We define the encoding ourselves, so that openraft is free to change its types. It is
//! little-endian, and each value starts with a version byte.

mod primitive;
mod rpc;
mod transfer;

use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;

use crate::raft_types::{Encoded, Entry, LogId, Membership, SnapshotMeta, StoredMembership, Vote};
use crate::{Malformed, StateMachine};
pub(crate) use primitive::{Reader, Writer, malformed};
pub(crate) use rpc::{
    append_request, append_response, read_append_request, read_append_response,
    read_transfer_request, read_transfer_response, read_vote_request, read_vote_response,
    streamed_append_response, transfer_request, transfer_response, vote_request, vote_response,
};
pub(crate) use transfer::{Part, Reply, chunk, group_number, offer, read_part, read_reply, reply};

/// The version of every encoding in this module.
const VERSION: u8 = 1;

/// The tags that identify the kind of an entry's payload.
const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// Encodes a standalone vote.
pub(crate) fn vote(vote: &Vote) -> Bytes {
    let mut out = Writer::versioned();
    out.vote(vote);
    out.finish()
}

/// Decodes the output of [`vote`].
pub(crate) fn read_vote(bytes: &Bytes) -> Result<Vote, Malformed> {
    let mut input = Reader::versioned(bytes.clone(), "vote")?;
    let vote = input.vote()?;
    input.end()?;
    Ok(vote)
}

/// Encodes a snapshot header: the last included entry, and the membership at that entry.
pub(crate) fn snapshot_head(last: Option<&LogId>, members: &StoredMembership) -> Bytes {
    let mut out = Writer::versioned();
    out.snapshot_head(last, members);
    out.finish()
}

/// Decodes the output of [`snapshot_head`].
pub(crate) fn read_snapshot_head(bytes: Bytes) -> Result<SnapshotMeta, Malformed> {
    let mut input = Reader::versioned(bytes, "checkpoint head")?;
    let head = input.snapshot_head()?;
    input.end()?;
    Ok(head)
}

/// Encodes an entry's payload as a tag and its bytes.
pub(crate) fn payload<M: StateMachine>(entry: &Entry<M>) -> (u8, Bytes) {
    match &entry.payload {
        EntryPayload::Blank => (BLANK, Bytes::new()),
        EntryPayload::Normal(command) => (COMMAND, command.bytes.clone()),
        EntryPayload::Membership(members) => {
            let mut out = Writer::versioned();
            out.membership(members);
            (MEMBERSHIP, out.finish())
        }
    }
}

/// Decodes the output of [`payload`]. `command` is the parsed command, if it is already available.
pub(crate) fn read_payload<C: Send + Sync + 'static>(
    form: u8,
    bytes: Bytes,
    command: Option<Arc<C>>,
) -> Result<EntryPayload<Encoded<C>, Membership>, Malformed> {
    match form {
        BLANK => Ok(EntryPayload::Blank),
        COMMAND => Ok(EntryPayload::Normal(Encoded { bytes, command })),
        MEMBERSHIP => {
            let mut input = Reader::versioned(bytes, "membership")?;
            let members: Membership = input.membership()?;
            input.end()?;
            Ok(EntryPayload::Membership(members))
        }
        _ => Err(malformed(format!("entry: form {form}"))),
    }
}
