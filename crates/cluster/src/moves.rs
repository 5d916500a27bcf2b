//! Limits the rate of replica moves to one at a time for each shard and two for each node. The
//! shard leaders carry out the moves. A shard does not move to a node that has no room for it.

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
    let mut largest: BTreeMap<NodeId, (u64, ShardId)> = BTreeMap::new();
    let add = |largest: &mut BTreeMap<_, _>, node: NodeId, shard: ShardId| {
        let size = (leaders.get(&shard).map_or(0, |leader| leader.bytes), shard);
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
            let own = (leader.bytes, row.id);
            let spares_others = has_all_copies || budget.of(node) < usual;
            let other = largest.get(&node.id).filter(|_| spares_others);
            let mut sizes = std::iter::once(&own).chain(other);
            if let Some((bytes, shard)) = sizes.find(|(bytes, _)| share < *bytes) {
                warning.get_or_insert_with(|| {
                    format!(
                        "shard {} cannot move to {}: shard {shard} has {} MiB of history, and its \
                         share there would be {} MiB. Raise `{}` on that node, add a node, or \
                         retain less",
                        row.id,
                        node.name,
                        bytes.div_ceil(1 << 20),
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
mod tests {
    use fanfare_core::placement;
    use fanfare_core::testing::{done, finish_moves, join, running_cluster as cluster};
    use fanfare_core::view::{Command, Replica};

    use super::*;
    use crate::tests::leader_report;

    const NONE: BTreeSet<NodeId> = BTreeSet::new();

    /// Returns the leader's report for a group that has exactly `members`, all caught up.
    fn report(row: &ShardRow, members: &[Replica]) -> ReplicaStatus {
        let behind = members[1..].iter().map(|r| (r.id, 0));
        leader_report(row.id, members[0].id, 9, behind)
    }

    fn settled(view: &View) -> Vec<ReplicaStatus> {
        view.shards
            .iter()
            .map(|row| report(row, &row.replicas))
            .collect()
    }

    #[test]
    fn a_new_node_is_filled_two_shards_at_a_time() {
        let mut view = cluster(3, 16);
        join(&mut view, "new");
        let mut rounds = 0;
        loop {
            let reports = settled(&view);
            let rows = due_now(&view, &reports);
            if rows.is_empty() {
                break;
            }
            rounds += 1;
            let on_new = rows.iter().filter(|row| row.nodes.contains(&NodeId(4)));
            assert!(on_new.count() <= MAX_MOVES, "{rows:?} move at once");
            place(&mut view, &reports, &NONE);
            let still = due_now(&view, &reports);
            assert_eq!(moving(&view, &still), [], "before the first have moved");
            finish_moves(&mut view);
        }
        assert!(rounds >= 6, "12 replicas moved in {rounds} rounds");
        assert_eq!(placement::plan(&view, &NONE), vec![]);
    }

    /// Returns the placements that are due while all nodes are up.
    fn due_now(view: &View, reports: &[ReplicaStatus]) -> Vec<Placement> {
        due(view, placement::plan(view, &NONE), reports, &NONE)
    }

    /// Returns the shards that `rows` give a replica on another node.
    fn moving(view: &View, rows: &[Placement]) -> Vec<ShardId> {
        let moves = |next: &&Placement| {
            let row = view.shard(next.shard).unwrap();
            next.nodes
                .iter()
                .any(|node| row.replica_on(*node).is_none())
        };
        rows.iter().filter(moves).map(|row| row.shard).collect()
    }

    /// Returns the leaders' reports while the replicas on `dead` have fallen far behind.
    fn reports_without(view: &View, dead: NodeId) -> Vec<ReplicaStatus> {
        let report = |row: &ShardRow| {
            let leader = row.replicas.iter().find(|r| r.node != dead).unwrap();
            let lag = |r: &Replica| (r.id, if r.node == dead { 50_000 } else { 0 });
            let others = row.replicas.iter().filter(|r| *r != leader);
            leader_report(row.id, leader.id, 50_000, others.map(lag))
        };
        view.shards.iter().map(report).collect()
    }

    /// Applies the placements that are due, and returns the shards that move.
    fn place(view: &mut View, reports: &[ReplicaStatus], away: &BTreeSet<NodeId>) -> Vec<ShardId> {
        let rows = due(view, placement::plan(view, away), reports, away);
        let shards = moving(view, &rows);
        let base = view.version;
        done(view, &Command::Place { base, rows });
        shards
    }

    #[test]
    fn a_move_is_reverted_if_the_new_node_dies_before_it_votes() {
        let mut view = cluster(3, 8);
        join(&mut view, "new");
        let before = view.shards.clone();
        let reports = settled(&view);
        let moved = place(&mut view, &reports, &NONE);
        assert_eq!(moved.len(), MAX_MOVES);
        // The old replicas still vote. The new one had barely started to catch up when its node
        // died.
        let report = |(row, old): (&ShardRow, &ShardRow)| {
            let mut report = report(row, &old.replicas);
            let new = row.replica_on(NodeId(4)).map(|id| (id, 50_000));
            report.behind.extend(new);
            report
        };
        let reports: Vec<_> = view.shards.iter().zip(&before).map(report).collect();
        assert_eq!(place(&mut view, &reports, &NONE), [], "it may come back");
        let dead = BTreeSet::from([NodeId(4)]);
        assert_eq!(place(&mut view, &reports, &dead), moved);
        for (row, old) in view.shards.iter().zip(&before) {
            let ids = |row: &ShardRow| row.replicas.iter().copied().collect::<BTreeSet<_>>();
            assert_eq!(ids(row), ids(old), "the same replicas, with all they have");
            assert!(row.leaving.iter().all(|r| r.node == NodeId(4)), "{row:?}");
        }
    }

    #[test]
    fn a_successor_is_placed_elsewhere_if_its_node_dies_before_it_votes() {
        let mut view = cluster(4, 8);
        let node = NodeId(2);
        let row = view
            .shards
            .iter()
            .find(|row| row.replica_on(node).is_some());
        let old = row.unwrap().clone();
        let lost = old.replica_on(node).unwrap();
        let replicas = vec![lost];
        view.apply(&Command::ReplicasLost { node, replicas });
        let successor = view.shard(old.id).unwrap().replica_on(node).unwrap();
        assert_ne!(successor, lost);
        let mut reports = settled(&view);
        // The lost replica remains a voter until its replacement becomes one.
        let members = &old.replicas;
        let leads = members.iter().find(|r| r.node != node).unwrap();
        let others = members.iter().filter(|r| *r != leads);
        let at = usize::try_from(old.id.0).unwrap();
        reports[at] = report(&old, &[*leads]);
        reports[at].behind = others.map(|r| (r.id, 0)).collect();
        reports[at].behind.push((successor, 50_000));
        assert!(!place(&mut view, &reports, &NONE).contains(&old.id));
        let dead = BTreeSet::from([node]);
        assert!(place(&mut view, &reports, &dead).contains(&old.id));
        assert_eq!(view.shard(old.id).unwrap().replica_on(node), None);
    }

    #[test]
    fn a_node_gets_only_as_many_shards_as_its_disk_budget_holds() {
        let mut view = cluster(3, 8);
        join(&mut view, "new");
        let mut reports = settled(&view);
        for report in &mut reports {
            report.bytes = 10 << 20;
        }
        let mut moves_with = |history_disk| {
            view.nodes.get_mut(&NodeId(4)).unwrap().history_disk = history_disk;
            let (rows, warning) = fitting(&view, placement::plan(&view, &NONE), &reports, &NONE);
            (moving(&view, &rows).len(), warning)
        };
        assert_eq!(moves_with(0), (0, None), "it has not reported yet");
        assert_eq!(moves_with(60 << 20), (6, None));
        let (moves, warning) = moves_with(25 << 20);
        assert_eq!(moves, 2);
        let why = "has 10 MiB of history, and its share there would be 8 MiB";
        assert!(warning.unwrap().contains(why));
    }

    #[test]
    fn only_a_missing_copy_may_take_the_share_that_a_larger_shard_needs() {
        let mut view = cluster(3, 8);
        join(&mut view, "new");
        view.nodes.get_mut(&NodeId(4)).unwrap().history_disk = 25 << 20;
        let (mut plan, mut reports) = (placement::plan(&view, &NONE), settled(&view));
        plan.retain(|row| row.nodes.contains(&NodeId(4)));
        reports[plan[0].shard.0 as usize].bytes = 10 << 20;
        let allowed = |view: &View, away: &_| fitting(view, plan.clone(), &reports, away).0.len();
        let lost = BTreeSet::from([NodeId(1)]);
        assert_eq!([allowed(&view, &NONE), allowed(&view, &lost)], [2, 6]);
        view.nodes.get_mut(&NodeId(2)).unwrap().history_disk = 25 << 30;
        assert_eq!(allowed(&view, &lost), 2, "its budget may be a mistake");
    }

    #[test]
    fn below_level_9_a_node_gets_only_as_many_shards_as_its_memory_holds() {
        let mut view = cluster(3, 8);
        join(&mut view, "new");
        view.level = 8;
        view.nodes.get_mut(&NodeId(4)).unwrap().history_budget = 25 << 20;
        let mut reports = settled(&view);
        (reports.iter_mut()).for_each(|report| report.bytes = 10 << 20);
        let (rows, warning) = fitting(&view, placement::plan(&view, &NONE), &reports, &NONE);
        assert_eq!(moving(&view, &rows).len(), 2);
        assert!(warning.unwrap().contains("Raise `history.budget`"));
    }

    #[test]
    fn a_shard_with_a_silent_leader_is_not_moved() {
        let mut view = cluster(3, 4);
        join(&mut view, "new");
        assert_eq!(due_now(&view, &[]), vec![]);
    }

    #[test]
    fn replicas_of_a_lost_node_are_recreated_without_its_response() {
        let mut view = cluster(4, 8);
        view.apply(&Command::RecordDataLoss { node: NodeId(2) });
        let rows = due_now(&view, &reports_without(&view, NodeId(2)));
        assert!(!rows.is_empty());
        assert!(
            rows.iter().all(|row| !row.nodes.contains(&NodeId(2))),
            "{rows:?}"
        );
    }

    #[test]
    fn a_group_that_still_has_its_old_replica_is_moving() {
        let view = cluster(3, 1);
        let row = &view.shards[0];
        let progress_of = |members: &[Replica]| {
            let report = report(row, members);
            progress(&view, row, Some(&report), &NONE)
        };
        assert_eq!(progress_of(&row.replicas), Progress::Settled);
        let old = Replica {
            id: ReplicaId(99),
            node: NodeId(3),
        };
        assert_eq!(
            progress_of(&[&row.replicas[..], &[old]].concat()),
            Progress::Moving
        );
        assert_eq!(progress_of(&row.replicas[..2]), Progress::Moving);
    }

    #[test]
    fn a_dead_departing_node_is_emptied_although_its_replicas_never_catch_up() {
        let mut view = cluster(4, 8);
        let gone = NodeId(2);
        let (node, successor) = (gone, Some(NodeId(4)));
        done(&mut view, &Command::Depart { node, successor });
        let mut rounds = 0;
        while view.holds_replicas(gone) {
            rounds += 1;
            assert!(rounds < 50, "{:?}", view.shards);
            let reports = reports_without(&view, gone);
            place(&mut view, &reports, &NONE);
            finish_moves(&mut view);
        }
        assert!(rounds > 1, "all at once");
    }
}
