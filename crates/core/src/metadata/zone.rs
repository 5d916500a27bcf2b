//! Describes the configured zones for operators: their nodes, and the groups that would stop with
//! each. [`placement`](crate::placement) avoids such groups where it can.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{NodeId, ShardId};
use crate::placement::meta_voters;
use crate::view::{ShardRow, View};

/// A zone that at least one node of the cluster has reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    pub name: String,
    pub nodes: Vec<NodeId>,
    /// The shards that have a majority of their replicas in it.
    pub majority_of_shards: Vec<ShardId>,
    /// True if a majority of the metadata voters is in it.
    pub majority_of_metadata: bool,
}

/// Returns the zones in the order of their names. `voters` are the current metadata voters. If
/// that list is empty, as it is during a change, the planned ones are used.
pub fn all(view: &View, voters: &[NodeId]) -> Vec<Zone> {
    let mut nodes: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for node in view.member_nodes() {
        if let Some(name) = &node.zone {
            nodes.entry(name).or_default().push(node.id);
        }
    }
    let mut shards: BTreeMap<&str, Vec<ShardId>> = BTreeMap::new();
    for row in &view.shards {
        for name in majority_zones(view, row) {
            shards.entry(name).or_default().push(row.id);
        }
    }
    let planned: Vec<NodeId> = meta_voters(view).iter().map(|r| r.node).collect();
    let metadata = majority_zone(view, if voters.is_empty() { &planned } else { voters });
    let zones = nodes.into_iter().map(|(name, nodes)| Zone {
        name: name.to_owned(),
        nodes,
        majority_of_shards: shards.remove(name).unwrap_or_default(),
        majority_of_metadata: metadata == Some(name),
    });
    zones.collect()
}

/// Returns the number of shards that have a majority of their replicas in one configured zone.
pub fn exposed_shards(view: &View) -> usize {
    let is_exposed = |row: &&ShardRow| !majority_zones(view, row).is_empty();
    view.shards.iter().filter(is_exposed).count()
}

/// Returns the zones with a majority of the shard before or after its current move. Until the move
/// ends, the leaving replicas may still vote instead of the newest ones.
fn majority_zones<'a>(view: &'a View, row: &ShardRow) -> BTreeSet<&'a str> {
    let mut by_age = row.replicas.clone();
    by_age.sort_unstable();
    let after: Vec<NodeId> = by_age.iter().map(|r| r.node).collect();
    let mut before = after[..after.len().saturating_sub(row.leaving.len())].to_vec();
    before.extend(row.leaving.iter().map(|r| r.node));
    let zones = [majority_zone(view, &before), majority_zone(view, &after)];
    zones.into_iter().flatten().collect()
}

/// Returns the configured zone that has more than half of these nodes.
fn majority_zone<'a>(view: &'a View, nodes: &[NodeId]) -> Option<&'a str> {
    let zone_of = |id: &NodeId| view.nodes.get(id)?.zone.as_deref();
    let zones: Vec<&str> = nodes.iter().filter_map(zone_of).collect();
    let count = |name: &str| zones.iter().filter(|other| **other == name).count();
    let mut names = zones.iter().copied();
    names.find(|name| count(name) * 2 > nodes.len())
}

#[cfg(test)]
mod tests;
