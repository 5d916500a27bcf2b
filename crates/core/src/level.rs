//! Feature levels: what every binary of a cluster understands. A level is raised once all nodes know
//! it, by an operator; what needs it is refused before, and a binary below it does not start.
//!
//! | level | what came with it |
//! |---|---|
//! | 1 | the formats tagged `formats-1` |
//! | 2 | nodes that depart, replicas that leave, lost replicas, shards that begin anew, budgets of history, snapshots between nodes |
//! | 3 | replicas that are taken back while they leave, shards that vouch for nothing before they began |
//! | 4 | shards that trim many topics by one entry, and one topic by several, disks that are missed and come back, lost replicas that wait for their majority and for their successors, successors of the metadata's replicas |
//! | 5 | topics that are forgotten when nobody uses them |
//! | 6 | topics whose own rules can be changed |
//! | 7 | API keys, subjects whose tokens are revoked, authors of messages, and which entry placed each |
//! | 8 | presence, and API keys that allow it |

#[cfg(test)]
mod tests;

/// The highest level this code knows: of new clusters, and where `cluster upgrade` ends.
pub const KNOWN: u32 = 8;

/// From here on a snapshot may take a log's place: binaries below cannot be sent one, so what a
/// replica of theirs lacks must stay in the logs.
pub const SNAPSHOTS: u32 = 2;

/// From here on a row keeps the replicas that its group has not let go yet.
pub(crate) const LEAVING: u32 = 2;

/// From here on a shard that begins has forgotten what was before: who waited for a topic in an
/// earlier cluster cannot be sure that there was none.
pub(crate) const BEGUN_FORGETFUL: u32 = 3;

/// From here on a placement may name a node whose replica leaves: it is taken back.
pub(crate) const TAKEN_BACK: u32 = 3;

/// From here on one entry trims a shard to its share, of as many topics as it takes.
pub(crate) const TRIMS_TO: u32 = 4;

/// From here on a tick lets go of a bounded number of messages, those of one topic too.
pub(crate) const TICKS_IN_PIECES: u32 = 4;

/// From here on a lost replica gets a successor only while its shard has a majority without it, and is kept
/// until that has its place; and replicas of the metadata group get successors, too.
pub const SUCCEEDED: u32 = 4;

/// From here on topics that were made by use are forgotten when nobody uses them, and leave a trace.
pub(crate) const FORGETS: u32 = 5;

/// From here on the rules of a topic's own can be changed.
pub const SETS_OWN: u32 = 6;

/// From here on a message tells the subject of the token that published it.
pub const AUTHORS: u32 = 7;

/// From here on every leader refuses drafts that would overtake one that was refused.
pub const KEEPS_ORDER: u32 = 7;

/// From here on a shard knows which entry of its log placed each message, and up to which entry it knows
/// nothing any more: "all that matches since entry *i*" can be answered for a pattern.
pub(crate) const INDEXES: u32 = 7;

/// From here on clients join topics. Binaries below would not say who is connected to them, and end a whole delivery link
/// at the first list of members.
pub const PRESENCE: u32 = 8;
