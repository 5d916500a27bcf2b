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
mod tests {
    use super::*;

    fn ids(all: &[u64]) -> BTreeSet<ReplicaId> {
        all.iter().copied().map(ReplicaId).collect()
    }

    /// Compares replicas 1, 2, …, given their (index, checksum) pairs. Replicas 1 to 3 are voters.
    fn verdict(reported: &[&[(u64, u128)]]) -> Verdict {
        let marks = |marks: &&[(u64, u128)]| {
            let mark = |(index, chain): &(u64, u128)| Mark {
                index: *index,
                chain: *chain,
            };
            marks.iter().map(mark).collect()
        };
        let reported = (1..).map(ReplicaId).zip(reported.iter().map(marks));
        assess(&reported.collect(), &ids(&[1, 2, 3]))
    }

    #[test]
    fn a_replica_with_another_code_hash_is_recognized() {
        let mut reports = Reports::default();
        for (replica, rules) in [(1, RULES), (2, 0), (3, RULES + 1)] {
            reports.add(ReplicaId(replica), rules, StateChecksums::default());
        }
        assert_ne!(RULES, 0);
        assert_eq!(reports.others, ids(&[2, 3]));
    }

    #[test]
    fn a_replica_that_differs_from_the_majority_is_reported_even_if_it_leads() {
        let odd = |replica| Verdict::Minority(ids(&[replica]));
        assert_eq!(verdict(&[&[(9, 7)], &[(9, 7)], &[(9, 8)]]), odd(3));
        assert_eq!(verdict(&[&[(9, 8)], &[(9, 7)], &[(9, 7)]]), odd(1));
        let learner = [[(9, 7)], [(9, 7)], [(9, 7)], [(9, 8)]];
        let learner: Vec<&[_]> = learner.iter().map(|marks| &marks[..]).collect();
        assert_eq!(verdict(&learner), odd(4));
    }

    #[test]
    fn replicas_without_a_common_index_are_not_compared() {
        assert_eq!(verdict(&[&[(9, 7)], &[(8, 6)], &[]]), Verdict::NoDifference);
        // One replica lags, and shares only an older index.
        let result = verdict(&[&[(4, 1), (9, 7)], &[(4, 1), (8, 6)], &[(4, 2)]]);
        assert_eq!(result, Verdict::Minority(ids(&[3])));
    }

    #[test]
    fn agreement_at_a_later_index_implies_earlier_agreement() {
        // The leader, replica 1, has more checksums. The others reported at different times.
        let leader = [(4, 1), (6, 2), (9, 7)];
        let result = verdict(&[&leader, &[(6, 3)], &[(9, 7)]]);
        assert_eq!(result, Verdict::Minority(ids(&[2])));
        // Replicas that agreed earlier may differ now.
        let result = verdict(&[&leader, &[(6, 3)], &[(4, 1)]]);
        assert_eq!(result, Verdict::Split(ids(&[1, 2])));
    }

    #[test]
    fn without_an_agreeing_majority_the_verdict_is_split() {
        let split = Verdict::Split(ids(&[1, 2]));
        assert_eq!(verdict(&[&[(9, 7)], &[(9, 8)], &[]]), split);
        let all = Verdict::Split(ids(&[1, 2, 3]));
        assert_eq!(verdict(&[&[(9, 7)], &[(9, 8)], &[(9, 9)]]), all);
        // A learner differs from the only voter that has reported.
        let result = verdict(&[&[(9, 7)], &[], &[], &[(9, 8)]]);
        assert_eq!(result, Verdict::Minority(ids(&[4])));
        // A learner that agrees with one of two voters does not make a majority.
        let result = verdict(&[&[(9, 7)], &[(9, 8)], &[], &[(9, 7)]]);
        assert_eq!(result, Verdict::Split(ids(&[1, 2, 4])));
    }
}
