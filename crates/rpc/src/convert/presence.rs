//! Conversions for public joins and member lists.

use fanfare_types::name::TopicName;
use fanfare_types::presence::{
    BadMember, Counts, Join, Member, MemberData, MemberId, MemberList, MemberQuery,
};

use super::Malformed;
use super::wire::{Wire, texts, wire};
use crate::pb::v1;

wire! {
    Join<String> = v1::Join { topic, member, guest, data, data_age_ms, data_set_ms }
    Member = v1::Member { id, data }
}

fn bad(why: BadMember) -> Malformed {
    Malformed::new("", why.to_string())
}

impl Wire<String> for MemberId {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        raw.parse().map_err(bad)
    }
}

texts! {
    MemberId: |id| id.parse().map_err(bad);
    // Use this only for data from nodes, which have already checked that it is JSON.
    MemberData: |data| MemberData::of_info(data).ok_or_else(|| Malformed::new("", "is too long"));
}

impl TryFrom<v1::ListMembersRequest> for MemberQuery {
    type Error = Malformed;

    fn try_from(request: v1::ListMembersRequest) -> Result<Self, Malformed> {
        let v1::ListMembersRequest {
            topic,
            limit,
            after,
            members,
        } = request;
        Ok(Self {
            topic: Wire::from_field(topic, "topic")?,
            limit: limit.unwrap_or(Self::LIMIT),
            after: Wire::from_field(after, "after")?,
            members: Wire::from_field(members, "members")?,
        })
    }
}

impl From<MemberQuery> for v1::ListMembersRequest {
    fn from(query: MemberQuery) -> Self {
        Self {
            topic: query.topic.to_wire(),
            limit: Some(query.limit),
            after: query.after.to_wire(),
            members: query.members.to_wire(),
        }
    }
}

pub(crate) fn list_to_pb(topic: &TopicName, list: &MemberList) -> v1::ListMembersResponse {
    v1::ListMembersResponse {
        topic: topic.to_wire(),
        count: list.counts.map(|counts| counts.count),
        guests: list.counts.map(|counts| counts.guests),
        members: list.members.to_wire(),
        more: list.more,
        settling: list.counts.is_none(),
        partial: list.partial,
    }
}

impl TryFrom<v1::ListMembersResponse> for MemberList {
    type Error = Malformed;

    fn try_from(response: v1::ListMembersResponse) -> Result<Self, Malformed> {
        let v1::ListMembersResponse {
            topic: _,
            count,
            guests,
            members,
            more,
            settling: _,
            partial,
        } = response;
        let guests = guests.unwrap_or(0);
        Ok(Self {
            counts: count.map(|count| Counts { count, guests }),
            partial,
            members: Wire::from_field(members, "members")?,
            more,
        })
    }
}
