//! Decides whether a group that has lost its majority can be re-bootstrapped, and from which copy.
//!
//! The decision is based on the reports of the reachable nodes. It is only acted on when an
//! operator asks for it.

use std::collections::{BTreeMap, BTreeSet};

pub use fanfare_types::replica::{Copy, Findings, Verdict};

use crate::id::{NodeId, ReplicaId, ShardId};
use crate::view::View;

/// The replicas of all groups on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    pub copies: Vec<Copy>,
    /// Those whose rows are damaged, or whose log is lost. If they run, they still vote.
    pub damaged: Vec<ReplicaId>,
}

/// Assesses one group. `responses` holds each reachable node's copies of all groups. `lost` lists
/// the nodes that the operator has declared permanently lost.
pub fn assess(
    view: &View,
    shard: Option<ShardId>,
    responses: &BTreeMap<NodeId, Copies>,
    lost: &BTreeSet<NodeId>,
) -> Findings {
    // Replicas from before an earlier repair of the group do not count.
    let over = |id: ReplicaId| {
        let row = shard.and_then(|shard| view.shard(shard));
        row.is_some_and(|row| row.predates_repair(id))
    };
    let mut copies: Vec<(NodeId, Copy)> = Vec::new();
    for (node, reported) in responses {
        let of_group = reported.copies.iter().filter(|copy| copy.shard == shard);
        let of_group = of_group.filter(|copy| copy.last.is_some() && !over(copy.replica));
        copies.extend(of_group.map(|copy| (*node, copy.clone())));
    }
    // An abandoned or damaged replica may have entries that others lack, but it cannot serve.
    let is_kept = |id: ReplicaId| shard.is_none_or(|shard| !view.is_given_up(shard, id));
    let runs =
        |id: ReplicaId| is_kept(id) && responses.values().all(|node| !node.damaged.contains(&id));
    copies
        .sort_by_key(|(_, copy)| std::cmp::Reverse((copy.last, runs(copy.replica), copy.replica)));

    let planned = || {
        let replicas = match shard {
            Some(shard) => view
                .shard(shard)
                .map_or(Vec::new(), |row| row.replicas.clone()),
            None => crate::placement::meta_voters(view),
        };
        replicas.iter().map(|replica| replica.id).collect()
    };
    let mut reported = copies.iter().map(|(_, copy)| copy.voters.clone());
    let voters = reported.find(|voters| !voters.is_empty());
    let voters: BTreeSet<ReplicaId> = voters.unwrap_or_else(planned).into_iter().collect();
    let there = |id: &ReplicaId| {
        let mut copies = copies.iter();
        runs(*id) && copies.any(|(_, copy)| copy.replica == *id)
    };
    let reachable = voters.iter().filter(|id| there(id)).count();
    let may_have_data = |node: &NodeId| {
        view.may_have_data(*node) && !responses.contains_key(node) && !lost.contains(node)
    };
    let silent = voters.iter().filter(|id| !there(id));
    let silent = silent.filter_map(|id| view.node_of(*id));
    let mut silent: BTreeSet<NodeId> = silent.filter(may_have_data).collect();

    // A damaged replica that is running reports its voters, and completes the majority of a sound one.
    let only_votes = |(_, copy): &&(NodeId, Copy)| {
        let id = copy.replica;
        voters.contains(&id) && is_kept(id) && !runs(id) && !copy.voters.is_empty()
    };
    let damaged = copies.iter().filter(only_votes).count();
    let is_majority = |sound: usize| sound > 0 && (sound + damaged) * 2 > voters.len();
    let serving = copies.iter().find(|(_, copy)| copy.serves);
    let verdict = match (serving, copies.first()) {
        (Some((node, _)), _) => Verdict::Serves { node: *node },
        (None, _) if is_majority(reachable) => Verdict::Majority {
            reachable: reachable + damaged,
        },
        (None, _) if is_majority(reachable + silent.len()) => Verdict::MayComeBack,
        (None, None) => Verdict::NoCopy,
        (None, Some((node, copy))) => Verdict::Ready {
            node: *node,
            replica: copy.replica,
        },
    };
    // Without any other copy, a leaving or replaced replica is worth waiting for too.
    if let (Verdict::NoCopy, Some(row)) = (&verdict, shard.and_then(|shard| view.shard(shard))) {
        let replaced = view.given_up.get(&row.id).into_iter().flatten();
        let nodes = row.present().chain(replaced).map(|replica| replica.node);
        silent.extend(nodes.filter(may_have_data));
    }
    Findings {
        voters: voters.len(),
        silent: silent.into_iter().collect(),
        verdict,
        copies,
    }
}

#[cfg(test)]
mod tests;
