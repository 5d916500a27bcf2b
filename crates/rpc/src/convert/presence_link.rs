//! Conversions for the presence links and queries between nodes.

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::presence::link::{Claim, ClaimRequest, Claims, MemberClaim, Report};
use fanfare_core::presence::{Counts, Member, MemberList, MemberQuery};

use super::wire::{Required, Wire, wire, wire_oneof};
use super::{Malformed, required, topic};
use crate::pb::peer as pb;
use crate::pb::peer::{claim, member_list, members_answer, presence_question, presence_report};

wire! {
    ClaimRequest as word = pb::PresenceQuestion { word in Required }
    Report as word = pb::PresenceReport { word in Required }
    Claims = pb::Claims { shard, claimant, claims, complete }
    MemberClaim = pb::MemberClaim { id, connected, grace_ms, stays_ms, data, data_age_ms }

    (ShardId, MemberQuery) as (shard, query) = pb::MembersRequest { shard, query in Required }
    MemberQuery = pb::MemberQuery { topic, limit, after, members }
    Result<MemberList, ReadError> as result = pb::MembersAnswer { result in Required }
    MemberList = pb::MemberList { counts, partial, members, more }
    Counts = member_list::Counts { count, guests }
    Member = member_list::Member { id, data }
}

wire_oneof! {
    Report = presence_report::Word { values { Claims = Claims } flags { Heartbeat } }
    ClaimRequest = presence_question::Word {
        values { Stop = Stop }
        flags { Heartbeat }
        rows { ask: Ask(shard, claimant) = Ask(presence_question::Ask { shard, claimant }) [shard, claimant] }
    }
    Result<MemberList, ReadError> = members_answer::Result { values { Ok = List, Err = None } }
}

impl Wire<pb::Claim> for Claim {
    fn to_wire(&self) -> pb::Claim {
        let (who, guest_grace_ms) = match self {
            Self::Member(_, member) => (claim::Who::Member(member.into()), None),
            Self::Guests(_, count, grace_ms) => (claim::Who::Guests(*count), *grace_ms),
        };
        pb::Claim {
            topic: self.topic().to_wire(),
            who: Some(who),
            guest_grace_ms,
        }
    }

    fn from_wire(claim: pb::Claim) -> Result<Self, Malformed> {
        let pb::Claim {
            topic: name,
            who,
            guest_grace_ms,
        } = claim;
        let topic = topic(&name, "topic")?;
        Ok(match required(who, "who")? {
            claim::Who::Member(member) => Self::Member(topic, member.try_into()?),
            claim::Who::Guests(count) => Self::Guests(topic, count, guest_grace_ms),
        })
    }
}
