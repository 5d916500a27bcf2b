//! Limits the rate of replica moves to one at a time for each shard and two for each node. The
//! shard leaders carry out the moves. A shard does not move to a node that has no room for it.

mod crowded;

pub(crate) use crowded::around_crowded_zones;

use std::collections::{BTreeMap, BTreeSet};

use fanfare_core::budget::{self, lowering::Budget};
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::membership::CAUGHT_UP;
use fanfare_core::view::{NodeState, Placement, ShardRow, StoreState, View};
use fanfare_rpc::members::ReplicaStatus;

use crate::balance::leaders;

/// The maximum number of concurrent moves that involve one node.
const MAX_MOVES: usize = 2;

/// How closely a shard's group matches its row in the view, according to its leader's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The group has all available replicas of the row, and they have caught up.
    Settled,
    Moving,
    /// The shard has no known leader, so nothing can be changed.
    Unknown,
}

/// Removes the rows of `plan` that would give a shard a share below its size, because the move
/// would trim its history. Also returns a warning about the first of them.
///
/// A new replica lowers the shares of all shards on its node. The others are ignored if it replaces
/// a missing copy, so that one full shard cannot keep a cluster from restoring its replicas. That
/// does not hold for a node with a clearly smaller budget than another, which may be a mistake.
pub(crate) fn fitting(
    view: &View,
    mut plan: Vec<Placement>,
    reports: &[ReplicaStatus],
    away: &BTreeSet<NodeId>,
) -> (Vec<Placement>, Option<String>) {
    // At level 1, nodes cannot report their budgets.
    if view.level < 2 {
        return (plan, None);
    }
    let budget = Budget::durable(view.level);
    let members = view.nodes.values();
    let members = members.filter(|node| node.state != NodeState::Gone);
    let usual = members.map(|node| budget.of(node)).max().unwrap_or(0) / 8 * 7;
    let leaders = leaders(reports);
    let mut held = budget::replica_counts(view);
    let bytes_of = |shard: ShardId| leaders.get(&shard).map_or(0, |leader| leader.bytes);
    let disk_shares = budget::disk_shares(view);
    // Protected bytes can keep a shard above its share, and an equal share trims no more.
    let needed_share = |shard: ShardId| match disk_shares.get(shard.0 as usize) {
        Some(share) if budget == Budget::Disk => bytes_of(shard).min(*share),
        _ => bytes_of(shard),
    };
    // The shard on each node that needs the largest share, which may not be the largest shard.
    let mut largest: BTreeMap<NodeId, (u64, ShardId)> = BTreeMap::new();
    let add = |largest: &mut BTreeMap<_, _>, node: NodeId, shard: ShardId| {
        let size = (needed_share(shard), shard);
        let known = largest.entry(node).or_insert(size);
        *known = size.max(*known);
    };
    for row in &view.shards {
        (row.replicas.iter()).for_each(|replica| add(&mut largest, replica.node, row.id));
    }
    let mut warning = None;
    plan.retain(|next| {
        let (Some(row), Some(leader)) = (view.shard(next.shard), leaders.get(&next.shard)) else {
            return true;
        };
        // A leaving replica that is taken back has its files already.
        let is_new = |id: &&NodeId| row.present().all(|r| r.node != **id);
        let targets = next.nodes.iter().filter(is_new);
        let nodes = row.replicas.iter().map(|replica| replica.node);
        let copies = nodes.filter(|node| view.may_have_data(*node) && !away.contains(node));
        let has_all_copies = copies.count() >= next.nodes.len();
        for node in targets.clone().filter_map(|id| view.nodes.get(id)) {
            // A node reports its budget right after it has joined.
            if budget.of(node) == 0 && leader.bytes > 0 {
                return false;
            }
            let replicas = held.get(&node.id).copied().unwrap_or(0) + 1;
            let share = match budget.of(node) {
                0 => u64::MAX,
                bytes => bytes / replicas,
            };
            let own = (needed_share(row.id), row.id);
            let spares_others = has_all_copies || budget.of(node) < usual;
            let other = largest.get(&node.id).filter(|_| spares_others);
            let mut sizes = std::iter::once(&own).chain(other);
            if let Some((_, shard)) = sizes.find(|(needed, _)| share < *needed) {
                warning.get_or_insert_with(|| {
                    format!(
                        "shard {} cannot move to {}: shard {shard} has {} MiB of history, and its \
                         share there would be {} MiB. Raise `{}` on that node, add a node, or \
                         retain less",
                        row.id,
                        node.name,
                        bytes_of(*shard).div_ceil(1 << 20),
                        share >> 20,
                        budget.setting(),
                    )
                });
                return false;
            }
        }
        for node in targets {
            *held.entry(*node).or_default() += 1;
            add(&mut largest, *node, row.id);
        }
        true
    });
    (plan, warning)
}

/// Returns the rows of `plan` that may be placed now.
pub(crate) fn due(
    view: &View,
    plan: Vec<Placement>,
    reports: &[ReplicaStatus],
    away: &BTreeSet<NodeId>,
) -> Vec<Placement> {
    let leaders = leaders(reports);
    let progress = |row: &ShardRow| progress(view, row, leaders.get(&row.id).copied(), away);
    let mut busy: BTreeMap<NodeId, usize> = BTreeMap::new();
    for row in &view.shards {
        let leader = leaders.get(&row.id).copied();
        // A replica on a departing node will never catch up, so it does not count as a move.
        let stays = row.replicas.iter();
        let stays = stays.filter(|r| !view.departing.contains_key(&r.node));
        let coming = stays.filter(|r| leader.is_some_and(|leader| !is_near(leader, r.id)));
        for replica in row.leaving.iter().chain(coming) {
            *busy.entry(replica.node).or_default() += 1;
        }
    }
    let mut allowed = |next: &Placement| {
        let Some(row) = view.shard(next.shard) else {
            return false;
        };
        let now: BTreeSet<NodeId> = row.replicas.iter().map(|r| r.node).collect();
        let then: BTreeSet<NodeId> = next.nodes.iter().copied().collect();
        if now == then {
            return true;
        }
        // The attempt would keep other shards from moving.
        if (leaders.get(&row.id)).is_some_and(|leader| cannot_be_copied(view, row, leader)) {
            return false;
        }
        // A node that is down or lost uses no capacity, and a replica that is taken back needs no
        // copy.
        let is_back = |id: &NodeId| row.leaving.iter().any(|r| r.node == *id);
        let moved = now.symmetric_difference(&then).copied();
        let moved = moved.filter(|id| counts(view, away, *id) && !is_back(id));
        let moved: Vec<NodeId> = moved.collect();
        let free = moved
            .iter()
            .all(|node| busy.get(node).is_none_or(|moves| *moves < MAX_MOVES));
        // A replica that dies before becoming a voter never finishes its move. Allow a new
        // placement, or the shard would wait for it forever.
        let has_dead_replica = row.replicas.iter().any(|r| !counts(view, away, r.node));
        let ready = match progress(row) {
            Progress::Settled => true,
            Progress::Moving => has_dead_replica,
            Progress::Unknown => false,
        };
        if !free || !ready || (then.iter().any(is_back) && !view.allows_readding_leaving_replicas())
        {
            return false;
        }
        for node in moved {
            *busy.entry(node).or_default() += 1;
        }
        true
    };
    plan.into_iter().filter(|next| allowed(next)).collect()
}

/// Returns true if a new replica would need the files of the only one, and those are damaged.
///
/// The log of a repaired or restored shard begins after a checkpoint. Any other shard may still have
/// its whole log, from which a new replica gets the messages that heal the damage.
fn cannot_be_copied(view: &View, row: &ShardRow, leader: &ReplicaStatus) -> bool {
    let needs_files = row.repaired.is_some() || view.lineage.is_some();
    needs_files && row.replicas.len() == 1 && leader.damaged
}

/// Returns a begun shard that has no known leader, or whose group has replicas that its row does
/// not list.
pub(crate) fn unsettled(view: &View, reports: &[ReplicaStatus]) -> Option<ShardId> {
    let leaders = leaders(reports);
    let is_settled = |row: &&ShardRow| {
        let leader = leaders.get(&row.id);
        leader.is_some_and(|leader| has_planned_alone(row, leader))
    };
    let mut begun = view.shards.iter().filter(|row| row.begun);
    begun.find(|row| !is_settled(row)).map(|row| row.id)
}

/// Returns true if the leader and all its followers are planned replicas.
fn has_planned_alone(row: &ShardRow, leader: &ReplicaStatus) -> bool {
    let planned = |id: ReplicaId| row.replicas.iter().any(|r| r.id == id);
    planned(leader.replica) && leader.behind.iter().all(|(id, _)| planned(*id))
}

fn progress(
    view: &View,
    row: &ShardRow,
    leader: Option<&ReplicaStatus>,
    away: &BTreeSet<NodeId>,
) -> Progress {
    let Some(leader) = leader else {
        return Progress::Unknown;
    };
    // A replica that is going to leave need not catch up first, since it may be dead.
    let needed = |id: NodeId| counts(view, away, id) && !view.departing.contains_key(&id);
    let mut replicas = row.replicas.iter();
    let here = replicas.all(|r| !needed(r.node) || is_near(leader, r.id));
    if here && has_planned_alone(row, leader) && row.leaving.is_empty() {
        Progress::Settled
    } else {
        Progress::Moving
    }
}

/// Returns true if the node is a member, has its data, and has not been down for long.
fn counts(view: &View, away: &BTreeSet<NodeId>, id: NodeId) -> bool {
    let node = view.nodes.get(&id);
    node.is_some_and(|n| n.state != NodeState::Gone && n.store == StoreState::ReadWrite)
        && !away.contains(&id)
}

fn is_near(leader: &ReplicaStatus, id: ReplicaId) -> bool {
    let behind = leader.behind.iter().find(|(replica, _)| *replica == id);
    id == leader.replica || behind.is_some_and(|(_, entries)| *entries < CAUGHT_UP)
}

#[cfg(test)]
mod tests;
