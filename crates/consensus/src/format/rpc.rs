//! Encodes and decodes Raft requests and responses.

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::{Reader, Writer, malformed};
use crate::raft_types::{Entry, LogId, Types, Vote};
use crate::{Codec, Malformed, StateMachine};

/// The largest encoded size of an append's vote, two log ids and number of entries.
const APPEND_HEAD: usize = (8 + 8 + 1) + 2 * (1 + 8 + 8) + 4;
/// The encoded size of an entry, excluding its payload.
const ENTRY_HEAD: usize = 8 + 8 + 1 + 4;

pub(crate) fn append_request<M: StateMachine>(request: &AppendEntriesRequest<Types<M>>) -> Bytes {
    let payloads: Vec<(u8, Bytes)> = request.entries.iter().map(super::payload::<M>).collect();
    let mut out = Writer::versioned();
    let sizes = payloads.iter().map(|(_, bytes)| ENTRY_HEAD + bytes.len());
    out.reserve(APPEND_HEAD + sizes.sum::<usize>());
    out.vote(&request.vote);
    out.log_id(request.prev_log_id.as_ref());
    out.log_id(request.leader_commit.as_ref());
    out.length(request.entries.len());
    for (entry, (form, bytes)) in request.entries.iter().zip(payloads) {
        out.place(&entry.log_id);
        out.byte(form);
        out.bytes(&bytes);
    }
    out.finish()
}

pub(crate) fn read_append_request<M: StateMachine>(
    body: Bytes,
    codec: &dyn Codec<M::Command>,
) -> Result<AppendEntriesRequest<Types<M>>, Malformed> {
    let mut input = Reader::versioned(body, "append request")?;
    let vote = input.vote()?;
    let prev_log_id = input.log_id()?;
    let leader_commit = input.log_id()?;
    let count = input.length(ENTRY_HEAD)?;
    let mut entries: Vec<Entry<M>> = Vec::with_capacity(count);
    for _ in 0..count {
        let log_id = input.place()?;
        let form = input.byte()?;
        // Copy the payload, because a slice would keep the whole request body alive while the entry
        // is cached.
        let bytes = Bytes::copy_from_slice(&input.bytes()?);
        let mut payload = super::read_payload(form, bytes, None)?;
        if let EntryPayload::Normal(encoded) = &mut payload {
            encoded.parse(codec)?;
        }
        entries.push(openraft::Entry { log_id, payload });
    }
    input.end()?;
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    })
}

/// Encodes the response to a single append. It leaves out openraft's hint about a conflict, which
/// nodes of earlier releases could not read.
pub(crate) fn append_response<M: StateMachine>(result: &AppendResult<Types<M>>) -> Bytes {
    let mut out = Writer::versioned();
    match result {
        Ok(_) => out.byte(0),
        Err(AppendError::Conflict { log_id: _, hint: _ }) => out.byte(2),
        Err(AppendError::HigherVote(vote)) => {
            out.byte(3);
            out.vote(vote);
        }
    }
    out.finish()
}

/// Encodes a response on a stream, where a success names the last accepted entry.
pub(crate) fn streamed_append_response<M: StateMachine>(result: &AppendResult<Types<M>>) -> Bytes {
    let Ok(last) = result else {
        return append_response(result);
    };
    let mut out = Writer::versioned();
    out.byte(1);
    out.log_id(last.as_ref());
    out.finish()
}

/// Decodes the response to an append of the entries after `previous`, up to `last`.
pub(crate) fn read_append_response<M: StateMachine>(
    body: Bytes,
    previous: Option<LogId>,
    last: Option<LogId>,
) -> Result<AppendResult<Types<M>>, Malformed> {
    let mut input = Reader::versioned(body, "append response")?;
    let result = match (input.byte()?, previous) {
        (0, _) => Ok(last),
        (1, _) => Ok(input.log_id()?),
        (2, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
        (3, _) => Err(AppendError::HigherVote(input.vote()?)),
        (other, _) => return Err(malformed(format!("append response: kind {other}"))),
    };
    input.end()?;
    Ok(result)
}

pub(crate) fn vote_request<M: StateMachine>(request: &VoteRequest<Types<M>>) -> Bytes {
    let mut out = Writer::versioned();
    out.vote(&request.vote);
    out.log_id(request.last_log_id.as_ref());
    out.flag(request.leadership_transfer_from.is_some());
    out.finish()
}

/// A request only says whether it is part of a transfer, and not which leader began that. It counts
/// as one from the leader that the receiver follows, with the vote `own`.
pub(crate) fn read_vote_request<M: StateMachine>(
    body: Bytes,
    own: Vote,
) -> Result<VoteRequest<Types<M>>, Malformed> {
    let mut input = Reader::versioned(body, "vote request")?;
    let mut request = VoteRequest::new(input.vote()?, input.log_id()?);
    request.leadership_transfer_from = input.flag()?.then_some(own);
    input.end()?;
    Ok(request)
}

pub(crate) fn vote_response<M: StateMachine>(response: &VoteResponse<Types<M>>) -> Bytes {
    let mut out = Writer::versioned();
    out.vote(&response.vote);
    out.log_id(response.last_log_id.as_ref());
    out.flag(response.vote_granted);
    out.finish()
}

pub(crate) fn read_vote_response<M: StateMachine>(
    body: Bytes,
) -> Result<VoteResponse<Types<M>>, Malformed> {
    let mut input = Reader::versioned(body, "vote response")?;
    let (vote, last) = (input.vote()?, input.log_id()?);
    let granted = input.flag()?;
    input.end()?;
    Ok(VoteResponse::new(vote, last, granted))
}

pub(crate) fn transfer_request<M: StateMachine>(
    request: &TransferLeaderRequest<Types<M>>,
) -> Bytes {
    let mut out = Writer::versioned();
    out.vote(request.from_leader());
    out.long(*request.to_node_id());
    out.log_id(request.last_log_id());
    out.finish()
}

pub(crate) fn read_transfer_request<M: StateMachine>(
    body: Bytes,
) -> Result<TransferLeaderRequest<Types<M>>, Malformed> {
    let mut input = Reader::versioned(body, "transfer request")?;
    let (from, to): (Vote, u64) = (input.vote()?, input.long()?);
    let request = TransferLeaderRequest::new(from, to, input.log_id()?);
    input.end()?;
    Ok(request)
}

pub(crate) fn transfer_response<M: StateMachine>(
    response: &TransferLeaderResponse<Types<M>>,
) -> Bytes {
    let mut out = Writer::versioned();
    match response {
        Ok(()) => out.byte(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.byte(1);
            out.vote(expected);
            out.vote(actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.byte(2);
            out.log_id(expected.as_ref());
            out.log_id(actual.as_ref());
        }
    }
    out.finish()
}

pub(crate) fn read_transfer_response<M: StateMachine>(
    body: Bytes,
) -> Result<TransferLeaderResponse<Types<M>>, Malformed> {
    let mut input = Reader::versioned(body, "transfer response")?;
    let response = match input.byte()? {
        0 => Ok(()),
        1 => {
            let (expected, actual) = (input.vote()?, input.vote()?);
            Err(TransferLeaderError::VoteChanged { expected, actual })
        }
        2 => {
            let (expected, actual) = (input.log_id()?, input.log_id()?);
            Err(TransferLeaderError::LogNotFlushed { expected, actual })
        }
        other => return Err(malformed(format!("transfer response: kind {other}"))),
    };
    input.end()?;
    Ok(response)
}
