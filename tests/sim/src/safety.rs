//! Invariants that must hold at every moment under any fault, checked from inside the nodes: one
//! leader per term, terms never decrease, and all replicas have the same state after the same
//! entry.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_server::node::NodeInspector;

/// The current state of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    pub shard: ShardId,
    pub replica: ReplicaId,
    pub term: Term,
    /// Whether it leads in this term.
    pub leads: bool,
    /// The index of the last applied entry. `chain` is the hash over all entries up to it.
    pub applied: u64,
    pub chain: u128,
}

/// Returns the state of all replicas on a node.
pub fn replicas(inspector: &NodeInspector) -> Vec<Seen> {
    let all = inspector.replicas().into_iter();
    let seen = all.map(|status| Seen {
        shard: status.shard,
        replica: status.replica,
        term: status.group.role.term,
        leads: status.group.role.leads,
        applied: status.group.applied,
        chain: status.chain,
    });
    seen.collect()
}

/// Everything observed so far, across node restarts.
#[derive(Default)]
pub struct Safety {
    leaders: BTreeMap<(ShardId, Term), ReplicaId>,
    homes: BTreeMap<(ShardId, ReplicaId), String>,
    terms: BTreeMap<(ShardId, ReplicaId), Term>,
    /// The hash chain at each index, and the first replica that was seen with it.
    chains: BTreeMap<(ShardId, u64), (u128, ReplicaId)>,
}

impl Safety {
    /// Records a node's current state. An error describes the violated invariant.
    pub fn see(&mut self, node: &str, replicas: &[Seen]) -> Result<()> {
        for seen in replicas {
            let (shard, replica, now) = (seen.shard, seen.replica, seen.term);
            let own = (shard, replica);
            let home = self.homes.entry(own).or_insert_with(|| node.to_owned());
            ensure!(home == node, "{shard}: {home} and {node} have {replica}");

            let before = self.terms.insert(own, now).unwrap_or(now);
            ensure!(
                now >= before,
                "{shard}: {replica} fell from term {before} to {now}"
            );

            if seen.leads {
                let leader = *self.leaders.entry((shard, now)).or_insert(replica);
                ensure!(
                    leader == replica,
                    "{shard}: {leader} and {replica} lead in term {now}"
                );
            }

            let after = (shard, seen.applied);
            let (chain, first) = *self.chains.entry(after).or_insert((seen.chain, replica));
            let at = seen.applied;
            ensure!(
                chain == seen.chain,
                "{shard}: {first} and {replica} differ after entry {at}"
            );
        }
        Ok(())
    }

    /// Returns the number of distinct shard and index pairs that were observed.
    pub fn states(&self) -> usize {
        self.chains.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: Seen = Seen {
        shard: ShardId(0),
        replica: ReplicaId(1),
        term: Term(3),
        leads: true,
        applied: 7,
        chain: 42,
    };

    #[test]
    fn each_violated_invariant_is_reported() {
        let follower = Seen {
            replica: ReplicaId(2),
            leads: false,
            ..GOOD
        };
        let changed = |mut seen: Seen, change: fn(&mut Seen)| {
            change(&mut seen);
            seen
        };
        for (node, second, expected) in [
            ("n2", follower, "good"),
            ("n2", GOOD, "have"),
            (
                "n2",
                changed(follower, |it| it.leads = true),
                "lead in term",
            ),
            (
                "n2",
                changed(follower, |it| it.chain = 43),
                "differ after entry 7",
            ),
            (
                "n1",
                changed(GOOD, |it| it.term = Term(2)),
                "fell from term",
            ),
        ] {
            let mut safety = Safety::default();
            safety.see("n1", &[GOOD]).unwrap();
            let seen = safety.see(node, &[second]);
            let verdict = seen.map_or_else(|why| why.to_string(), |()| "good".to_owned());
            assert!(verdict.contains(expected), "{expected}: {verdict}");
        }
    }
}
