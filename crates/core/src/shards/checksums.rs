//! Detects replicas of a shard whose state has diverged.
//!
//! Each replica reports its state checksum at log indexes that all replicas have in common, and the
//! shard's leader compares them.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::ReplicaId;

/// A hash of the code that applies entries. Binaries with different hashes may apply them
/// differently.
pub const RULES: u64 = match u64::from_str_radix(env!("FANFARE_RULES"), 10) {
    Ok(rules) => rules,
    Err(_) => 0,
};

/// A replica's state checksum (its hash chain) after a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    pub index: u64,
    pub chain: u128,
}

/// What a replica reports about its own state and, if it leads, about the other replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateChecksums {
    /// Its newest checksums. Older binaries report none, and their replicas are not compared.
    pub marks: Vec<Mark>,
    /// Replicas whose state differs from the majority's, or that differ while no majority agrees.
    pub diverged: Vec<ReplicaId>,
}

/// The reports of all reachable nodes about their replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reports {
    pub marks: BTreeMap<ReplicaId, Vec<Mark>>,
    /// Replicas whose nodes have a different [`RULES`]. Their reports never cause an action against
    /// a replica.
    pub others: BTreeSet<ReplicaId>,
    /// Replicas that a leader reports as diverged.
    pub diverged: BTreeSet<ReplicaId>,
    /// Replicas that have a damaged file.
    pub damaged: BTreeSet<ReplicaId>,
}

/// The lag that is reported for a diverged replica, since no number of entries would fix it.
pub const DIVERGED_LAG: u64 = u64::MAX;

/// The result of comparing the replicas of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No difference was found.
    NoDifference,
    /// A majority of the voters agrees, and these replicas differ from it.
    Minority(BTreeSet<ReplicaId>),
    /// These replicas differ, and no majority agrees.
    Split(BTreeSet<ReplicaId>),
}

/// The number of entries between the checksums that every replica records.
const CHECKSUM_INTERVAL: u64 = 64;

/// Returns true if every replica records a checksum after the entry at `index`.
#[must_use]
pub fn is_checksum_index(index: u64) -> bool {
    index.is_multiple_of(CHECKSUM_INTERVAL)
}

type Chains = BTreeMap<ReplicaId, Vec<Mark>>;

impl Reports {
    /// Adds a node's report about one replica. `rules` is the code hash of the node's binary, or 0
    /// if it reports none.
    pub fn add(&mut self, replica: ReplicaId, rules: u64, checksums: StateChecksums) {
        if rules != RULES {
            self.others.insert(replica);
        }
        self.marks.insert(replica, checksums.marks);
        self.diverged.extend(checksums.diverged);
    }
}

/// Returns the last index at which two replicas are known to have the same state. The checksum
/// covers all entries, so they also agreed at every earlier index.
fn last_agreement(reported: &Chains, one: ReplicaId, other: ReplicaId) -> Option<u64> {
    let (one, other) = (reported.get(&one)?, reported.get(&other)?);
    let common = one.iter().filter(|mark| other.contains(mark));
    common.map(|mark| mark.index).max()
}

/// Compares the reported checksums. Learners are checked, but do not count towards the majority.
#[must_use]
pub fn assess(reported: &Chains, voters: &BTreeSet<ReplicaId>) -> Verdict {
    let mut at: BTreeMap<u64, BTreeMap<u128, BTreeSet<ReplicaId>>> = BTreeMap::new();
    for (replica, marks) in reported {
        for mark in marks {
            let chains = at.entry(mark.index).or_default();
            chains.entry(mark.chain).or_default().insert(*replica);
        }
    }
    let (mut minority, mut split) = (BTreeSet::new(), BTreeSet::new());
    for (index, chains) in at.iter().filter(|(_, chains)| chains.len() > 1) {
        // A replica that agrees with one of them at a later index also agreed at this one.
        let with = |same: &BTreeSet<ReplicaId>, replica: ReplicaId| {
            let mut same = same.iter();
            same.any(|one| {
                *one == replica || last_agreement(reported, *one, replica) >= Some(*index)
            })
        };
        let votes =
            |same: &BTreeSet<ReplicaId>| voters.iter().filter(|id| with(same, **id)).count();
        let majority = chains.values().find(|same| votes(same) > voters.len() / 2);
        // If the voters that reported all agree and only learners differ, the voters are right.
        let mut voted = chains.values().filter(|same| votes(same) > 0);
        let only = voted.next().filter(|_| voted.next().is_none());
        let majority = majority.or(only);
        let differ = chains.values().filter(|same| Some(*same) != majority);
        match majority {
            Some(_) => minority.extend(differ.flatten()),
            None => split.extend(differ.flatten()),
        }
    }
    match (minority.is_empty(), split.is_empty()) {
        (false, _) => Verdict::Minority(minority),
        (true, false) => Verdict::Split(split),
        (true, true) => Verdict::NoDifference,
    }
}

#[cfg(test)]
mod tests;
