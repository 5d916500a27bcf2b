//! Members of a topic, and the requests to join it and to list them (docs/presence.md).

pub mod json;

use std::str::FromStr;
use std::sync::Arc;

use crate::code::Code;
use crate::name::{TopicName, text};
use crate::receipt::Refusal;

/// How long a member stays listed after its last connection has ended, in milliseconds (C30).
pub const GRACE_MS: u64 = 15_000;
/// Maximum number of topics that one session or poll can join.
pub const MAX_JOINS: usize = 100;

text! { MemberId MemberData }

/// Identifies a member: 1 to 128 bytes without control characters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(Arc<str>);

impl MemberId {
    /// Returns a bound for ranges, which sorts before every valid ID.
    #[doc(hidden)]
    pub fn least() -> Self {
        Self("".into())
    }
}

impl FromStr for MemberId {
    type Err = BadMember;

    fn from_str(raw: &str) -> Result<Self, BadMember> {
        let fits = (1..=128).contains(&raw.len()) && !raw.chars().any(char::is_control);
        fits.then(|| Self(raw.into())).ok_or(BadMember::Id)
    }
}

/// A member's data: one JSON value without whitespace, of at most 1 KiB. That of a Pusher or
/// Centrifugo client can have up to 8 KiB.
#[derive(Clone, PartialEq, Eq)]
pub struct MemberData(Arc<str>);

impl MemberData {
    /// Maximum length in bytes.
    pub const MAX_LEN: usize = 1 << 10;
    /// The most that `presence.max_info` can allow. A sampled list of 100 such members stays below
    /// the largest payload.
    pub const MAX_INFO_LEN: usize = 8 << 10;

    /// Wraps JSON that has already been validated and compacted. Only its length is checked here.
    pub fn of_compact(json: &str) -> Result<Self, BadMember> {
        match json.len() {
            1..=Self::MAX_LEN => Ok(Self(json.into())),
            other => Err(BadMember::Data(other)),
        }
    }

    /// Like [`of_compact`](Self::of_compact), up to [`MAX_INFO_LEN`](Self::MAX_INFO_LEN). Use this
    /// for data that a node has accepted, or that it checks against its own limit.
    pub fn of_info(json: &str) -> Option<Self> {
        let fits = (1..=Self::MAX_INFO_LEN).contains(&json.len());
        fits.then(|| Self(json.into()))
    }
}

/// An invalid member ID or invalid member data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadMember {
    #[error("a member's id must have 1 to 128 bytes, without control characters")]
    Id,
    #[error("a member's data must have 1 to 1024 bytes of JSON, but this has {0}")]
    Data(usize),
}

/// An entry of a member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: MemberId,
    pub data: Option<MemberData>,
}

/// The identity under which a connection joins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    Member(MemberId),
    /// An anonymous participant, which is counted but not listed.
    Guest,
}

impl Who {
    /// Returns the member ID, or `None` for a guest.
    pub fn id(&self) -> Option<&MemberId> {
        match self {
            Self::Member(id) => Some(id),
            Self::Guest => None,
        }
    }
}

/// A client's request to join a topic. `D` is the type of its data, which is `String` until it is
/// validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join<D = MemberData> {
    pub topic: TopicName,
    pub member: Option<MemberId>,
    pub guest: bool,
    pub data: Option<D>,
    /// How long ago the application set `data`. A rejoin with old data does not replace newer data
    /// of the member.
    pub data_age_ms: u64,
    /// The time that a node gave to `data` in an earlier join, in ms of its wall clock. Unlike an age,
    /// it stays true while the request is delayed.
    pub data_set_ms: Option<u64>,
}

/// The response header, in HTTP and gRPC, with the result of [`Join::data_time`].
pub const DATA_SET_HEADER: &str = "fanfare-data-set";

impl<D> Join<D> {
    /// Returns the time with which the client should repeat this join, if it has data.
    pub fn data_time(&self, wall_ms: u64) -> Option<u64> {
        /// A repetition must lose against an update in the same millisecond, and converting between
        /// the wall clock and the monotonic clock can add another one.
        const MARGIN_MS: u64 = 2;
        let first = wall_ms.saturating_sub(self.data_age_ms.saturating_add(MARGIN_MS));
        self.data
            .as_ref()
            .map(|_| self.data_set_ms.unwrap_or(first))
    }

    /// Returns the age of the data in ms. The client's own count is the minimum, because the time may
    /// be from a node whose clock is ahead.
    pub fn data_age(&self, wall_ms: u64) -> u64 {
        let since_set = self
            .data_set_ms
            .map_or(0, |set| wall_ms.saturating_sub(set));
        since_set.max(self.data_age_ms)
    }
}

/// Returns the topic that lists the members of `topic`, or an error if `topic` cannot have members.
pub fn members_of(topic: &TopicName) -> Result<TopicName, Refusal> {
    topic.members().ok_or_else(|| {
        let why = match topic.is_system() {
            true => "topics that begin with `$` have no members: name the topic itself, without `$members.`",
            false => "a topic with members can have at most 246 bytes",
        };
        let refusal = Refusal::new(Code::InvalidTopic, why);
        refusal.field("topic").topic(topic.clone())
    })
}

/// The number of participants in a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The total of members and guests.
    pub count: u64,
    pub guests: u64,
}

/// A query for the members of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberQuery {
    /// The joined topic, without the `$members.` prefix.
    pub topic: TopicName,
    /// The maximum number of members to return.
    pub limit: u32,
    /// The last member of the previous page.
    pub after: Option<MemberId>,
    /// If not empty, only these members are looked up.
    pub members: Vec<MemberId>,
}

impl MemberQuery {
    /// The default and the maximum of `limit`.
    pub const LIMIT: u32 = 100;
    pub const MAX_LIMIT: u32 = 1_000;
    /// The maximum length of `members`.
    pub const MAX_MEMBERS: usize = 100;

    /// Creates a query for the first page.
    pub fn of(topic: TopicName) -> Self {
        Self {
            topic,
            limit: Self::LIMIT,
            after: None,
            members: Vec::new(),
        }
    }

    /// Rejects values that are out of range, and `after` combined with `members`.
    pub fn check(&self) -> Result<(), Refusal> {
        let (code, field, why) = if self.limit > Self::MAX_LIMIT {
            (Code::InvalidArgument, "limit", "must be from 0 to 1000")
        } else if self.members.len() > Self::MAX_MEMBERS {
            let why = "ask for at most 100 members at a time";
            (Code::LimitExceeded, "member", why)
        } else if self.after.is_some() && !self.members.is_empty() {
            let why = "cannot be used with `member`";
            (Code::InvalidArgument, "after", why)
        } else {
            return Ok(());
        };
        Err(Refusal::new(code, why).field(field))
    }
}

/// The response to a [`MemberQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberList {
    /// `None` while the list is settling and may lack members.
    pub counts: Option<Counts>,
    /// True if the leader omitted members because it ran out of memory.
    pub partial: bool,
    pub members: Vec<Member>,
    /// True if there is another page.
    pub more: bool,
}
