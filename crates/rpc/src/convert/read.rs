//! Conversions for reads between nodes: resume results and pages.

use fanfare_core::gap::{Answer, Gap, GapReason, Page, Resumed, Since, TrimmedBy};
use fanfare_core::link::{PageRequest, ReadError, ResumeRequest};

use super::wire::{Required, wire, wire_inner, wire_names, wire_oneof};
use crate::pb::peer as pb;
use crate::pb::peer::{no_read, page_answer, since, stand_result, standing};

wire! {
    ResumeRequest = pb::StandRequest { topic, since, poll, min_position }
    Since as since = pb::Since { since in Required }
    Result<Resumed, ReadError> as result = pb::StandResult { result in Required }
    Resumed = pb::Standing {
        answer in Required, start, head, exists, policy in Required, term, last_deletion
    }
    Gap = pb::Gap { reason, from, to, missed }
    ReadError as why = pb::NoRead { why in Required }

    PageRequest = pb::PageRequest { shard, topic, after, limit, bytes, leader }
    Result<Page, ReadError> as result = pb::PageAnswer { result in Required }
    Page = pb::Page { gap, messages, head, start, last_deletion, trimmed_wall_ms }
}

wire_oneof! {
    Since = since::Since { values { Last = Last, After = After } flags { Latest, Earliest } }
    Result<Resumed, ReadError> = stand_result::Result { values { Ok = Standing, Err = None } }
    Answer = standing::Answer { values { Recovered = Recovered, Gap = Gap in gap } flags { Latest } }
    ReadError = no_read::Why { values { Reroute = Reroute, Refused = Refused } }
    Result<Page, ReadError> = page_answer::Result { values { Ok = Page, Err = None } }
}

wire_inner! { required: Since = pb::Since }

wire_names! {
    GapReason = pb::gap::Reason {
        DataLoss, EpochChanged, PositionAhead, Conflated, Deleted;
        Trimmed(TrimmedBy::Age) = TrimmedAge,
        Trimmed(TrimmedBy::Count) = TrimmedCount,
        Trimmed(TrimmedBy::Bytes) = TrimmedBytes,
        Trimmed(TrimmedBy::Budget) = TrimmedBudget,
    }
}
