//! What a node reports about a replica, whether its group can be repaired from such a copy, and how
//! far the replicas of a node are behind.

use std::fmt;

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

/// The state of a group, and whether it can be repaired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Findings {
    /// The reachable copies, the best first.
    pub copies: Vec<(NodeId, Copy)>,
    /// The number of voters.
    pub voters: usize,
    /// Nodes with a voter that did not respond and are not known to be lost.
    pub silent: Vec<NodeId>,
    pub verdict: Verdict,
}

impl Findings {
    /// Returns the number of voters among the copies. The others are learners or former members.
    #[must_use]
    pub fn voting_copies(&self) -> usize {
        let mut reported = self.copies.iter().map(|(_, copy)| &copy.voters);
        let voters = reported.find(|voters| !voters.is_empty());
        let votes =
            |(_, copy): &&(NodeId, Copy)| voters.is_none_or(|all| all.contains(&copy.replica));
        self.copies.iter().filter(votes).count().min(self.voters)
    }

    /// Returns true if a leader claims a majority that the survey did not reach, so the survey
    /// should be repeated. Either the leader is about to notice the loss, or only the surveying
    /// node is cut off.
    #[must_use]
    pub fn needs_another_survey(&self) -> bool {
        let reached = |id: &&ReplicaId| self.copies.iter().any(|(_, copy)| copy.replica == **id);
        let mut leaders = self.copies.iter().filter(|(_, copy)| copy.serves);
        matches!(self.verdict, Verdict::Serves { .. })
            && leaders.all(|(_, copy)| {
                let voters = &copy.voters;
                voters.iter().filter(reached).count() * 2 <= voters.len()
            })
    }
}

/// What the replicas of one node still have to receive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of replicas that are behind.
    pub replicas: u32,
    /// How many of those copy the history, or wait to, because the leader's log is too short.
    pub copies: u32,
    /// An estimate of the missing bytes. Older releases report no sizes, so it may be 0.
    pub bytes: u64,
}

impl fmt::Display for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.replicas {
            1 => f.write_str("1 replica is behind")?,
            replicas => write!(f, "{replicas} replicas are behind")?,
        }
        match self.bytes {
            0 => {}
            bytes @ ..0x10_0000 => write!(f, " by about {} KiB", bytes.div_ceil(1 << 10))?,
            bytes => write!(f, " by about {} MiB", bytes >> 20)?,
        }
        match self.copies {
            0 => Ok(()),
            1 => f.write_str(", and the history of 1 shard is being copied"),
            copies => write!(f, ", and the history of {copies} shards is being copied"),
        }
    }
}
