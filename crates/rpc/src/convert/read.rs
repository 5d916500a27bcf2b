//! Conversions for reads between nodes: resume results and pages.

use fanfare_core::gap::{Answer, Gap, GapReason, Page, Resumed, Since, TrimmedBy};
use fanfare_core::link::{PageRequest, ReadError, ResumeRequest};

use super::Malformed;
use super::wire::{Required, Wire, wire, wire_inner, wire_oneof};
use crate::pb::peer as pb;
use crate::pb::peer::{no_read, page_answer, since, stand_result, standing};

wire! {
    ResumeRequest = pb::StandRequest { topic, since, poll, min_position }
    Since as since = pb::Since { since in Required }
    Result<Resumed, ReadError> as result = pb::StandResult { result in Required }
    Resumed = pb::Standing { answer in Required, start, head, exists, policy in Required, term }
    Gap = pb::Gap { reason, from, to, missed }
    ReadError as why = pb::NoRead { why in Required }

    PageRequest = pb::PageRequest { shard, topic, after, limit, bytes, leader }
    Result<Page, ReadError> as result = pb::PageAnswer { result in Required }
    Page = pb::Page { gap, messages, head, start }
}

wire_oneof! {
    Since = since::Since { values { Last = Last, After = After } flags { Latest, Earliest } }
    Result<Resumed, ReadError> = stand_result::Result { values { Ok = Standing, Err = None } }
    Answer = standing::Answer { values { Recovered = Recovered, Gap = Gap in gap } flags { Latest } }
    ReadError = no_read::Why { values { Reroute = Reroute, Refused = Refused } }
    Result<Page, ReadError> = page_answer::Result { values { Ok = Page, Err = None } }
}

wire_inner! { required: Since = pb::Since }

impl Wire<i32> for GapReason {
    fn to_wire(&self) -> i32 {
        use pb::gap::Reason;
        let reason = match self {
            Self::DataLoss => Reason::DataLoss,
            Self::EpochChanged => Reason::EpochChanged,
            Self::PositionAhead => Reason::PositionAhead,
            Self::Conflated => Reason::Conflated,
            Self::Trimmed(TrimmedBy::Age) => Reason::TrimmedAge,
            Self::Trimmed(TrimmedBy::Count) => Reason::TrimmedCount,
            Self::Trimmed(TrimmedBy::Bytes) => Reason::TrimmedBytes,
            Self::Trimmed(TrimmedBy::Budget) => Reason::TrimmedBudget,
        };
        reason.into()
    }

    fn from_wire(raw: i32) -> Result<Self, Malformed> {
        use pb::gap::Reason;
        Ok(match Reason::try_from(raw) {
            Ok(Reason::DataLoss) => Self::DataLoss,
            Ok(Reason::EpochChanged) => Self::EpochChanged,
            Ok(Reason::PositionAhead) => Self::PositionAhead,
            Ok(Reason::Conflated) => Self::Conflated,
            Ok(Reason::TrimmedAge) => Self::Trimmed(TrimmedBy::Age),
            Ok(Reason::TrimmedCount) => Self::Trimmed(TrimmedBy::Count),
            Ok(Reason::TrimmedBytes) => Self::Trimmed(TrimmedBy::Bytes),
            Ok(Reason::TrimmedBudget) => Self::Trimmed(TrimmedBy::Budget),
            Ok(Reason::Unspecified) | Err(_) => return Err(Malformed::unknown("")),
        })
    }
}
