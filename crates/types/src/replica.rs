//! What a node reports about a replica, and whether its group can be repaired from such a copy.

use crate::id::{NodeId, ReplicaId, ShardId, Term};

/// The term and index of an entry in the shard's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct At {
    pub term: Term,
    pub index: u64,
}

/// One replica, as reported by its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    /// `None` for the metadata group.
    pub shard: Option<ShardId>,
    pub replica: ReplicaId,
    /// The last entry in its log, committed or not, or `None` if it is empty.
    pub last: Option<At>,
    /// The voters, as far as this replica knows.
    pub voters: Vec<ReplicaId>,
    /// True if it leads and is in contact with a majority.
    pub serves: bool,
}

/// Whether a group needs a repair and can have one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A leader is serving, so there is nothing to repair.
    Serves { node: NodeId },
    /// A majority of the voters is reachable and will elect a leader by itself.
    Majority { reachable: usize },
    /// The unreachable nodes could restore a majority. The operator must wait or declare them lost.
    MayComeBack,
    /// No reachable node has a copy.
    NoCopy,
    /// The group can be re-bootstrapped from this copy.
    Ready { node: NodeId, replica: ReplicaId },
}
