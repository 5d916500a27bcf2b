//! Who is in a topic (docs/presence.md). It is soft state: each node knows who is connected to it ([`Local`]) and claims
//! that at the leader of `$members.TOPIC`, which adds it up ([`Rooms`]) and writes it as lists and changes. Only the node
//! that has a connection speaks for it, so nobody can keep a ghost alive by repeating what it has heard.

mod json;
pub mod link;
mod local;
mod room;
mod rooms;
mod settling;
mod stream;

use std::str::FromStr;
use std::sync::Arc;

use crate::code::Code;
use crate::name::{TopicName, text};
use crate::receipt::Refusal;

pub use local::{End, Full, Local, Visit};
pub use rooms::{Memory, NoStream, Rooms};
pub use stream::Stream;

/// For how long a member stays whose last connection has ended, in ms (C30).
pub const GRACE_MS: u64 = 15_000;
/// Most topics that one session or poll joins.
pub const MAX_JOINS: usize = 100;

text! { MemberId MemberData }

/// What tells a member from the others: 1 to 128 bytes without control characters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(Arc<str>);

impl FromStr for MemberId {
    type Err = BadMember;

    fn from_str(raw: &str) -> Result<Self, BadMember> {
        let fits = (1..=128).contains(&raw.len()) && !raw.chars().any(char::is_control);
        fits.then(|| Self(raw.into())).ok_or(BadMember::Id)
    }
}

/// What a member says of itself: one JSON value without white space, of at most 1 KiB.
#[derive(Clone, PartialEq, Eq)]
pub struct MemberData(Arc<str>);

impl MemberData {
    /// Most bytes.
    pub const MAX_LEN: usize = 1 << 10;

    /// Takes JSON that has been checked and compacted; only its length is looked at here.
    pub fn of_compact(json: &str) -> Result<Self, BadMember> {
        match json.len() {
            1..=Self::MAX_LEN => Ok(Self(json.into())),
            other => Err(BadMember::Data(other)),
        }
    }
}

/// Why a text is no id, or no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadMember {
    #[error("a member's id must have 1 to 128 bytes, without control characters")]
    Id,
    #[error("a member's data must have 1 to 1024 bytes of JSON, but this has {0}")]
    Data(usize),
}

/// A member, as lists have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: MemberId,
    pub data: Option<MemberData>,
}

/// Who a connection is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    Member(MemberId),
    /// Only counted.
    Guest,
}

impl Who {
    /// `None`: a guest.
    pub fn id(&self) -> Option<&MemberId> {
        match self {
            Self::Member(id) => Some(id),
            Self::Guest => None,
        }
    }
}

/// A client's request to be in a topic. `D` is its data: a `String` while nobody has checked it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join<D = MemberData> {
    pub topic: TopicName,
    pub member: Option<MemberId>,
    pub guest: bool,
    pub data: Option<D>,
    /// How long ago the application set `data`. A rejoin with old data does not replace newer data of the member.
    pub data_age_ms: u64,
}

/// When data of this age was set. Ages beyond any real one are all the same, so that nothing overflows.
fn set_at(now: u64, age_ms: u64) -> i64 {
    const OLDEST_MS: u64 = 1 << 53;
    now.checked_signed_diff(age_ms.min(OLDEST_MS)).unwrap_or(0)
}

/// The topic that tells who is in `topic`, or why nobody can be.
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

/// How many are in a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Members and guests.
    pub count: u64,
    pub guests: u64,
}

/// A question about the members of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberQuery {
    /// The topic that they have joined.
    pub topic: TopicName,
    /// Most members of the answer.
    pub limit: u32,
    /// The last one of the page before.
    pub after: Option<MemberId>,
    /// Only these, unless there are none.
    pub members: Vec<MemberId>,
}

impl MemberQuery {
    /// Default of `limit`, and the most that it may be.
    pub const LIMIT: u32 = 100;
    pub const MAX_LIMIT: u32 = 1_000;
    /// Most `members`.
    pub const MAX_MEMBERS: usize = 100;

    /// Asks for the first page.
    pub fn of(topic: TopicName) -> Self {
        Self {
            topic,
            limit: Self::LIMIT,
            after: None,
            members: Vec::new(),
        }
    }

    /// Refuses what is out of range, or asks two things at once.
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

/// The answer to a [`MemberQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberList {
    /// `None`: the list is settling, and may lack members.
    pub counts: Option<Counts>,
    /// The leader has left members out, for want of memory.
    pub partial: bool,
    pub members: Vec<Member>,
    /// There is another page.
    pub more: bool,
}
