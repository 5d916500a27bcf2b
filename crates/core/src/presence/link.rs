//! What is said on a presence link. Each node has one to every node, itself included: whoever leads a shard asks on it, so
//! nobody has to look for a leader, and a new one learns that a node has nobody, too. A link delivers in order and once, or
//! it ends; all that was claimed on it is lost with it, and claimed anew on the next one.

use std::time::Duration;

use super::{MemberData, MemberId};
use crate::id::ShardId;
use crate::name::TopicName;

/// Each end says something at least so often.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// After so much silence a leader ends the link: the lease of all that was claimed on it.
pub const LEASE: Duration = Duration::from_secs(5);
/// After so much silence the other end opens another one.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// One node's answer to one question of a leader, with all changes that follow. A leader's node never gives a number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claimant(pub u64);

/// What the node of leaders says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Claim all of this shard, and then what changes. It takes the place of an earlier question with another number.
    Ask(ShardId, Claimant),
    /// The shard is not led here any more.
    Stop(ShardId),
    Heartbeat,
}

/// What the node of connections says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    Claims(Claims),
    Heartbeat,
}

/// Some claims in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    pub shard: ShardId,
    pub claimant: Claimant,
    pub claims: Vec<Claim>,
    /// With the last of what the node had when it was asked: for how many ms more people may come back who were connected to it
    /// before it was restarted.
    pub complete: Option<u64>,
}

/// How somebody stands at a node now. Times are relative, since no two nodes have one clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    Member(TopicName, MemberClaim),
    /// So many are connected.
    Guests(TopicName, u32),
}

impl Claim {
    /// The topic that was joined.
    pub fn topic(&self) -> &TopicName {
        match self {
            Self::Member(topic, _) | Self::Guests(topic, _) => topic,
        }
    }
}

/// How a member stands at a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberClaim {
    pub id: MemberId,
    /// It has a connection.
    pub connected: bool,
    /// Without one: how much of its grace is left. 0: it has said that it leaves, which ends a grace at other nodes, too.
    pub grace_ms: u64,
    /// For how long a poll of it holds, whatever becomes of connections and nodes.
    pub stays_ms: u64,
    pub data: Option<MemberData>,
    /// The youngest data wins, under every leader.
    pub data_age_ms: u64,
}
