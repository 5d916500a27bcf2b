//! Conversions for reads between nodes: resume results, pages and states.

use fanfare_core::gap::{Answer, Gap, GapReason, Page, Resumed, Since, TrimmedBy};
use fanfare_core::id::ShardId;
use fanfare_core::link::{PageRequest, ReadError, ResumeRequest};
use fanfare_core::state::{State, StateRequest};

use super::wire::{Required, wire, wire_inner, wire_names, wire_oneof};
use crate::pb::peer as pb;
use crate::pb::peer::{no_read, page_answer, since, stand_result, standing, state_answer};

wire! {
    ResumeRequest = pb::StandRequest { topic, since, poll, min_position }
    Since as since = pb::Since { since in Required }
    Result<Resumed, ReadError> as result = pb::StandResult { result in Required }
    Resumed = pb::Standing {
        answer in Required, start, head, exists, policy in Required, term, last_deletion, end
    }
    Gap = pb::Gap { reason, from, to, missed }
    ReadError as why = pb::NoRead { why in Required }

    PageRequest = pb::PageRequest { shard, topic, after, limit, bytes, leader }
    Result<Page, ReadError> as result = pb::PageAnswer { result in Required }
    Page = pb::Page { gap, messages, head, start, last_deletion, trimmed_wall_ms }

    (ShardId, StateRequest) as (shard, StateRequest { topic, name, prefix, min_position })
        = pb::StateRequest { shard, topic, name, prefix, min_position }
    Result<State, ReadError> as result = pb::StateAnswer { result in Required }
    State = pb::State { resumed in Required, values }
}

wire_oneof! {
    Since = since::Since { values { Last = Last, After = After } flags { Latest, Earliest } }
    Result<Resumed, ReadError> = stand_result::Result { values { Ok = Standing, Err = None } }
    Answer = standing::Answer { values { Recovered = Recovered, Gap = Gap in gap } flags { Latest } }
    ReadError = no_read::Why { values { Reroute = Reroute, Refused = Refused } }
    Result<Page, ReadError> = page_answer::Result { values { Ok = Page, Err = None } }
    Result<State, ReadError> = state_answer::Result { values { Ok = State, Err = None } }
}

wire_inner! { required: Since = pb::Since }

// The table accepts only paths.
const BY_AGE: Option<TrimmedBy> = Some(TrimmedBy::Age);
const BY_COUNT: Option<TrimmedBy> = Some(TrimmedBy::Count);
const BY_BYTES: Option<TrimmedBy> = Some(TrimmedBy::Bytes);
const BY_BUDGET: Option<TrimmedBy> = Some(TrimmedBy::Budget);

wire_names! {
    GapReason = pb::gap::Reason {
        DataLoss, EpochChanged, PositionAhead, Conflated, Deleted;
        Trimmed(BY_AGE) = TrimmedAge,
        Trimmed(BY_COUNT) = TrimmedCount,
        Trimmed(BY_BYTES) = TrimmedBytes,
        Trimmed(BY_BUDGET) = TrimmedBudget,
        Trimmed(None) = TrimmedOnRequest,
    }
}
