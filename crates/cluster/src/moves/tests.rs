use fanfare_core::id::ClusterId;
use fanfare_core::placement;
use fanfare_core::testing::{done, finish_moves, join, running_cluster as cluster, set_zones};
use fanfare_core::view::{Command, Repaired, Replica};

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
fn a_shard_above_its_share_moves_where_that_share_does_not_fall() {
    let mut view = cluster(3, 8);
    join(&mut view, "new");
    (view.nodes.values_mut()).for_each(|node| node.history_disk = 64 << 20);
    let mut reports = settled(&view);
    (reports.iter_mut()).for_each(|report| report.bytes = 14 << 20);
    let (rows, warning) = fitting(&view, placement::plan(&view, &NONE), &reports, &NONE);
    assert_eq!((moving(&view, &rows).len(), warning), (6, None));
}

#[test]
fn a_shard_above_its_share_does_not_hide_a_smaller_one_that_would_be_trimmed() {
    let mut view = cluster(4, 4);
    let (new, _) = join(&mut view, "new");
    view.nodes.get_mut(&NodeId(1)).unwrap().history_disk = 24 << 20;
    view.nodes.get_mut(&new).unwrap().history_disk = 30 << 20;
    // The three shards on node 1 have a share of 8 MiB. The other one moves first.
    let mut rows = view.shards.clone();
    rows.sort_by_key(|row| row.replica_on(NodeId(1)).is_some());
    let mut reports = settled(&view);
    (reports.iter_mut()).for_each(|report| report.bytes = 14 << 20);
    reports[rows[0].id.0 as usize].bytes = 12 << 20;
    let to_new = |row: &ShardRow| Placement {
        shard: row.id,
        nodes: vec![row.replicas[0].node, row.replicas[1].node, new],
        preferred: None,
    };
    let (allowed, warning) = fitting(&view, rows.iter().map(to_new).collect(), &reports, &NONE);
    assert_eq!(allowed.len(), 2);
    let why = "has 12 MiB of history, and its share there would be 10 MiB";
    assert!(warning.unwrap().contains(why));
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

#[test]
fn a_missing_copy_is_rebuilt_in_another_zone_if_its_own_has_no_room() {
    let mut view = cluster(6, 16);
    set_zones(&mut view, &["a", "a", "b", "b", "c", "c"]);
    let (base, rows) = (view.version, placement::plan(&view, &NONE));
    done(&mut view, &Command::Place { base, rows });
    finish_moves(&mut view);
    for node in view.nodes.values_mut() {
        node.history_disk = 120 << 20;
    }
    let away = BTreeSet::from([NodeId(5)]);
    let rebuilt_in_its_zone = |bytes: u64| {
        let mut reports = settled(&view);
        for report in &mut reports {
            report.bytes = bytes;
        }
        let plan = placement::plan(&view, &away);
        let plan = around_crowded_zones(&view, plan, &reports, &away, &away);
        let (mut rows, warning) = fitting(&view, plan, &reports, &away);
        rows.retain(|row| {
            view.shard(row.shard)
                .unwrap()
                .replica_on(NodeId(5))
                .is_some()
        });
        assert_eq!((rows.len(), warning), (8, None));
        assert!(rows.iter().all(|row| !row.nodes.contains(&NodeId(5))));
        rows.retain(|row| row.nodes.contains(&NodeId(6)));
        rows.len()
    };
    assert_eq!(rebuilt_in_its_zone(7 << 20), 8);
    assert_eq!(rebuilt_in_its_zone(10 << 20), 0);
}

#[test]
fn a_damaged_only_replica_gets_others_unless_they_need_its_files() {
    let mut view = cluster(1, 2);
    join(&mut view, "new");
    let mut reports = settled(&view);
    reports[0].damaged = true;
    let moved = |view: &View| moving(view, &due_now(view, &reports));
    assert_eq!(moved(&view), [ShardId(0), ShardId(1)]);

    let mut restored = view.clone();
    restored.lineage = Some(ClusterId(8));
    assert_eq!(moved(&restored), [ShardId(1)]);

    let (from, to) = (ReplicaId(1), view.shards[0].replicas[0].id);
    view.shards[0].repaired = Some(Repaired {
        from,
        to,
        recreated: None,
    });
    assert_eq!(moved(&view), [ShardId(1)]);
}
