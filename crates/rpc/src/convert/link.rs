//! Conversions for publish links (drafts and verdicts) and delivery links (attachments and runs).

use std::time::Duration;

use fanfare_core::gap::Policy;
use fanfare_core::id::ShardId;
use fanfare_core::link::{
    Attach, AttachId, Attached, EdgeMessage, Ended, LeaderMessage, Live, PublishReply,
    PublishRequest, Redirect, Run, Verdict,
};
use fanfare_core::position::Position;
use fanfare_core::receipt::{Reached, Receipt, Refusal};
use fanfare_core::rule::Class;

use super::content::{self, MetaCache};
use super::wire::{Required, Wire, wire, wire_names, wire_oneof};
use super::{Malformed, required};
use crate::pb::peer as pb;
use crate::pb::peer::{edge_word, verdict};
use crate::pb::stored;

pub(crate) fn request_to_pb(request: &PublishRequest) -> pb::Draft {
    pb::Draft {
        seq: request.seq,
        stream: request.stream,
        run: request.run,
        shard: request.shard.0,
        timeout_ms: request.timeout_ms,
        draft: Some(content::draft_to_pb(&request.draft)),
        in_order: request.in_order,
    }
}

pub(crate) fn request(raw: pb::Draft, metas: &mut MetaCache) -> Result<PublishRequest, Malformed> {
    let pb::Draft {
        seq,
        stream,
        run,
        shard,
        timeout_ms,
        draft,
        in_order,
    } = raw;
    Ok(PublishRequest {
        seq,
        stream,
        run,
        shard: ShardId(shard),
        draft: content::draft(required(draft, "draft")?, metas)?,
        timeout_ms,
        in_order,
    })
}

wire! {
    PublishReply = pb::Verdict { seq, verdict in Required }
    Receipt = pb::Receipt { topic, position, class, reached, duplicate, dedup_remaining_ms, end_after_ms }
    Redirect = pb::Redirect { leader, term }
    Refusal = pb::Refusal { code, outcome, detail, field, topic, head, retry_after_ms, end, value }

    EdgeMessage as word = pb::EdgeWord { word in Required }
    Vec<Attach> as attach = edge_word::Attaches { attach }
    Vec<AttachId> as ids = edge_word::Detaches { ids }
    Attach = pb::Attach { id, shard, topic, after }

    Attached = pb::Attached { id, term, head, start, exists, policy in Required, live, last_deletion, end }
    Run = pb::Run { after, messages }
    Policy as { class, slow: conflate, slow_lag, html: html_verbatim }
        = pb::Policy { class, conflate, slow_lag, html_verbatim }
}

wire_oneof! {
    Verdict = verdict::Verdict { values { Placed = Placed, Refused = Refused, Reroute = Reroute } }
    EdgeMessage = edge_word::Word { values { Attach = Attach, Detach = Detach, Credit = Credit } }
}

wire_names! {
    Class = pb::Class { Durable, Ephemeral }
    Reached = pb::Reached { None, Ephemeral, Durable }
}

impl Wire<stored::Position> for Box<Position> {
    fn to_wire(&self) -> stored::Position {
        (**self).into()
    }

    fn from_wire(raw: stored::Position) -> Result<Self, Malformed> {
        Ok(Self::new(raw.into()))
    }
}

impl Wire<Option<pb::Run>> for Live {
    fn to_wire(&self) -> Option<pb::Run> {
        match self {
            Self::Yes(run) => Some(run.into()),
            Self::No => None,
        }
    }

    fn from_wire(raw: Option<pb::Run>) -> Result<Self, Malformed> {
        let run = raw.map(Run::try_from).transpose()?;
        Ok(run.map_or(Self::No, Self::Yes))
    }

    /// Error paths start at the run, without the name of this field.
    fn from_field(raw: Option<pb::Run>, _: &str) -> Result<Self, Malformed> {
        Self::from_wire(raw)
    }
}

impl From<LeaderMessage> for pb::LeaderWord {
    fn from(says: LeaderMessage) -> Self {
        use pb::leader_word::{AttachRun, Word};
        let word = match says {
            LeaderMessage::Attached(attached) => Word::Attached(attached.into()),
            LeaderMessage::Run(AttachId(id), run, since) => Word::Run(AttachRun {
                id,
                run: Some((&run).into()),
                since_us: u64::try_from(since.as_micros()).unwrap_or(u64::MAX),
            }),
            LeaderMessage::Ended(AttachId(id), why) => Word::Ended(ended_to_pb(id, &why)),
            LeaderMessage::Digest {
                shard: ShardId(shard),
                count,
                sum,
            } => Word::Digest(pb::Digest { shard, count, sum }),
        };
        Self { word: Some(word) }
    }
}

impl TryFrom<pb::LeaderWord> for LeaderMessage {
    type Error = Malformed;

    fn try_from(raw: pb::LeaderWord) -> Result<Self, Malformed> {
        leader_message(raw, &mut MetaCache::default())
    }
}

/// Decodes a message of a delivery link. Most runs have one message, so all runs of a link share
/// `metas`.
pub(crate) fn leader_message(
    pb::LeaderWord { word }: pb::LeaderWord,
    metas: &mut MetaCache,
) -> Result<LeaderMessage, Malformed> {
    use pb::leader_word::{AttachRun, Word};
    match required(word, "word")? {
        Word::Attached(attached) => attached.try_into().map(LeaderMessage::Attached),
        Word::Run(AttachRun { id, run, since_us }) => {
            let pb::Run { after, messages } = required(run, "run")?;
            let run = Run {
                after: Wire::from_field(after, "after")?,
                messages: content::messages(messages, metas)?,
            };
            let since = Duration::from_micros(since_us);
            Ok(LeaderMessage::Run(AttachId(id), run, since))
        }
        Word::Ended(raw) => ended(raw),
        Word::Digest(pb::Digest { shard, count, sum }) => Ok(LeaderMessage::Digest {
            shard: ShardId(shard),
            count,
            sum,
        }),
    }
}

fn ended_to_pb(id: u64, why: &Ended) -> pb::Ended {
    use pb::ended::Reason;
    let (reason, redirect) = match why {
        Ended::NotLeader(redirect) => (Reason::NotLeader, Some((*redirect).into())),
        Ended::Lagging => (Reason::Lagging, None),
        Ended::StreamEnded => (Reason::StreamEnded, None),
        Ended::TopicNotFound => (Reason::TopicNotFound, None),
        Ended::Overloaded => (Reason::Overloaded, None),
    };
    pb::Ended {
        id,
        reason: reason.into(),
        redirect,
    }
}

fn ended(
    pb::Ended {
        id,
        reason,
        redirect,
    }: pb::Ended,
) -> Result<LeaderMessage, Malformed> {
    use pb::ended::Reason;
    let why = match Reason::try_from(reason) {
        Ok(Reason::NotLeader) => Ended::NotLeader(redirect.unwrap_or_default().try_into()?),
        Ok(Reason::Lagging) => Ended::Lagging,
        Ok(Reason::StreamEnded) => Ended::StreamEnded,
        Ok(Reason::TopicNotFound) => Ended::TopicNotFound,
        Ok(Reason::Overloaded) => Ended::Overloaded,
        Ok(Reason::Unspecified) | Err(_) => return Err(Malformed::unknown("ended.reason")),
    };
    Ok(LeaderMessage::Ended(AttachId(id), why))
}

#[cfg(test)]
mod tests;
