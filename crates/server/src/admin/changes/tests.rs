//! Tests of which changes are rejected at once, which are rechecked, and which are allowed.

use std::sync::Arc;

use fanfare_core::id::Term;
use fanfare_core::testing::{self, done, finish_moves, running_cluster};
use fanfare_core::view::{Placement, Replica};
use fanfare_rpc::public::ShardStatus;
use tokio::sync::watch;

use super::*;

/// Returns a cluster whose nodes are named n1, n2 and so on.
fn cluster(nodes: u64) -> View {
    running_cluster(nodes, 4)
}

/// Returns the status of a shard that is led by the first of `members`.
fn status(members: &[Replica]) -> ShardStatus {
    ShardStatus {
        leader: Some(members[0].node),
        term: Term(1),
        behind: members[1..].iter().map(|r| (r.id, 0)).collect(),
        voters: Some(members.iter().map(|r| r.id).collect()),
    }
}

/// Returns a status for every shard, with a reachable leader and the replicas that the view plans.
fn led(view: &View, alive: &BTreeSet<NodeId>) -> Vec<ShardStatus> {
    let of = |row: &view::ShardRow| {
        let mut members = row.replicas.clone();
        members.sort_by_key(|r| !alive.contains(&r.node));
        status(&members)
    };
    view.shards.iter().map(of).collect()
}

/// Checks a change in a cluster where all shards have a leader.
fn check(
    view: &View,
    alive: &BTreeSet<NodeId>,
    change: &ClusterChange,
) -> Result<(NodeId, Command), Obstacle> {
    check_with(view, alive, &dead(view, alive), &led(view, alive), change)
}

/// Checks a change, given the status of each shard and the nodes that are presumed dead.
fn check_with(
    view: &View,
    alive: &BTreeSet<NodeId>,
    suspected: &BTreeSet<NodeId>,
    shards: &[ShardStatus],
    change: &ClusterChange,
) -> Result<(NodeId, Command), Obstacle> {
    let state = ClusterState {
        view,
        alive,
        suspected,
        shards,
        faults: &[],
        behind: &BTreeSet::new(),
    };
    check_change(state, change)
}

/// Returns the nodes that are not in `alive`.
fn dead(view: &View, alive: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let all = view.member_nodes().map(|node| node.id);
    all.filter(|id| !alive.contains(id)).collect()
}

/// Returns the reason why a change has to wait.
fn blocked_reason(check: Result<(NodeId, Command), Obstacle>) -> String {
    match check {
        Err(Obstacle::Unreachable(why)) => why.detail,
        Err(Obstacle::Refused(why)) => panic!("refused at once: {why:?}"),
        Ok(done) => panic!("it may be done: {done:?}"),
    }
}

fn drain(node: &str) -> ClusterChange {
    let node = node.to_owned();
    ClusterChange::Drain { node }
}

fn remove(node: &str) -> ClusterChange {
    let node = node.to_owned();
    ClusterChange::Remove { node }
}

fn remove_now(node: &str) -> ClusterChange {
    let node = node.to_owned();
    ClusterChange::RemoveNow { node }
}

/// Moves a shard's replica from one node to another.
fn place(view: &mut View, shard: ShardId, from: NodeId, to: NodeId) {
    let before = view.shard(shard).unwrap().replicas.clone();
    let nodes = before
        .iter()
        .map(|r| if r.node == from { to } else { r.node });
    let rows = vec![Placement {
        shard,
        nodes: nodes.collect(),
        preferred: None,
    }];
    let base = view.version;
    done(view, &Command::Place { base, rows });
}

fn reachable(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn replace(old: &str, new: &str) -> ClusterChange {
    ClusterChange::Replace {
        old: old.to_owned(),
        new: new.to_owned(),
    }
}

#[test]
fn an_unreachable_or_unknown_successor_is_waited_for() {
    let view = cluster(4);
    let why = blocked_reason(check(&view, &reachable(&[1, 2, 3]), &replace("n2", "n4")));
    assert!(why.contains("n4 does not respond"), "{why}");
    // The operator may have swapped the two names.
    assert!(why.ends_with("`fanfare cluster replace n4 n2`"), "{why}");
    let unknown = check(&view, &reachable(&[1, 2, 3]), &replace("n2", "n5"));
    assert!(
        matches!(unknown, Err(Obstacle::Unreachable(why)) if why.field.as_deref() == Some("new"))
    );
    let done = check(&view, &reachable(&[1, 2, 3, 4]), &replace("n2", "n4"));
    let successor = Some(NodeId(4));
    assert!(
        matches!(done, Ok((NodeId(2), Command::Depart { successor: to, .. })) if to == successor)
    );
}

#[test]
fn an_unreachable_majority_is_waited_for() {
    let view = cluster(3);
    let remove = remove_now("n2");
    let lacking = check(&view, &reachable(&[1, 2]), &remove);
    assert!(blocked_reason(lacking).contains("start n3 first"));
    assert!(check(&view, &reachable(&[1, 2, 3]), &remove).is_ok());
}

#[test]
fn an_unknown_name_is_rejected_at_once() {
    let view = cluster(3);
    let unknown = check(&view, &reachable(&[1, 2, 3]), &remove("n9"));
    assert!(matches!(unknown, Err(Obstacle::Refused(why)) if why.detail.contains("n1, n2, n3")));
}

#[test]
fn no_node_may_leave_while_a_dead_replica_is_being_replaced() {
    let mut view = cluster(4);
    let (dead, alive) = (NodeId(1), reachable(&[2, 3, 4]));
    let mut shards = led(&view, &alive);
    let rows = view.shards.clone().into_iter().zip(&mut shards);
    for (row, status) in rows.filter(|(row, _)| row.replica_on(dead).is_some()) {
        let free = alive.iter().find(|id| row.replica_on(**id).is_none());
        place(&mut view, row.id, dead, *free.unwrap());
        let copy = view.shard(row.id).unwrap().replica_on(*free.unwrap());
        status.behind.push((copy.unwrap(), 50_000));
    }
    let may = |shards: &[ShardStatus], change: &ClusterChange| {
        check_with(&view, &alive, &[dead].into(), shards, change)
    };
    for change in [remove_now("n2"), drain("n2")] {
        let why = blocked_reason(may(&shards, &change));
        assert!(why.contains("its replicas are moving"), "{why}");
    }
    // The dead node itself may be removed, as long as its shards have leaders without it.
    assert!(may(&shards, &remove_now("n1")).is_ok());
    let unled = vec![ShardStatus::default(); shards.len()];
    blocked_reason(may(&unled, &remove_now("n1")));

    finish_moves(&mut view);
    assert!(check(&view, &alive, &remove_now("n2")).is_ok());
}

#[test]
fn a_node_is_not_drained_while_the_copies_of_its_shards_do_not_vote() {
    let (view, all) = (cluster(3), reachable(&[1, 2, 3]));
    let may = |shards: &[ShardStatus]| check_with(&view, &all, &[].into(), shards, &drain("n1"));
    let mut shards = led(&view, &all);
    assert!(may(&shards).is_ok());
    shards[1].voters = None;
    assert!(may(&shards).is_ok(), "an older binary does not report it");
    // At first it votes while the others have only caught up. Then the voters are changing.
    shards[1].voters = view.shards[1].replica_on(NodeId(1)).map(|own| vec![own]);
    let why = blocked_reason(may(&shards));
    assert!(why.contains("its replicas are moving"), "{why}");
    shards[1].voters = Some(Vec::new());
    blocked_reason(may(&shards));
}

#[test]
fn a_second_node_is_not_drained_before_the_first_one_is_started_again() {
    let mut view = cluster(3);
    let all = reachable(&[1, 2, 3]);
    let (_, command) = check(&view, &all, &drain("n1")).ok().unwrap();
    done(&mut view, &command);
    assert!(
        check(&view, &all, &drain("n1")).is_ok(),
        "repeating it is allowed"
    );
    let why = blocked_reason(check(&view, &all, &drain("n2")));
    assert!(why.contains("restart n1 first"), "{why}");
}

#[test]
fn a_node_stays_in_service_while_its_replicas_could_only_move_to_a_dead_node() {
    let mut view = cluster(4);
    let (some, all) = (reachable(&[1, 2, 3]), reachable(&[1, 2, 3, 4]));
    let why = blocked_reason(check(&view, &some, &remove("n1")));
    assert!(why.contains("start n4 first, or add a node"), "{why}");
    let (_, command) = check(&view, &all, &remove("n1")).ok().unwrap();
    done(&mut view, &command);
    let again = check(&view, &some, &remove("n1"));
    assert!(again.is_ok(), "repeating a change in progress waits for it");
}

#[test]
fn the_errors_in_a_cluster_of_two_do_not_refer_to_each_other() {
    let mut view = cluster(2);
    let both = reachable(&[1, 2]);
    let (_, command) = check(&view, &both, &remove("n2")).ok().unwrap();
    let why = testing::refused(&mut view, &command);
    let why = refused(&view, &why).detail;
    assert!(why.contains("--fewer-replicas does not help"), "{why}");
    let why = blocked_reason(check(&view, &both, &remove_now("n2")));
    assert!(
        why.contains("a cluster of two nodes cannot lose one"),
        "{why}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_recorded_change_succeeds_even_if_the_view_never_arrives() {
    let (_views, seen) = watch::channel(Arc::new(cluster(3)));
    let version = seen.borrow().version + 1;
    let waited = tokio::time::timeout(Duration::from_secs(60), wait_for_version(seen, version));
    assert!(waited.await.is_ok());
}

#[test]
fn an_api_key_is_refused_until_the_upgrade() {
    let mut view = cluster(1);
    view.level = 6;
    let name = "billing".to_owned();
    let why = testing::refused(&mut view, &Command::DeleteKey { name });
    let why = refused(&view, &why).detail;
    assert!(why.contains("needs feature level 7") && why.contains("`fanfare cluster upgrade`"));
}

#[test]
fn a_briefly_silent_node_is_not_presumed_dead() {
    let (view, reachable) = (cluster(3), reachable(&[1]));
    let remove = remove_now("n3");
    let dead = BTreeSet::from([NodeId(2)]);
    // For the shards that n1 leads, n3 has the only other remaining copy.
    let shards = led(&view, &reachable);
    blocked_reason(check_with(&view, &reachable, &dead, &shards, &remove));
}

/// Checks a change in a cluster whose nodes run, apart from `down`, and whose replicas on the node
/// `behind` have not caught up.
fn check_impaired(
    (nodes, down, behind): (u64, Option<u64>, Option<u64>),
    faults: &[Fault],
    change: &ClusterChange,
) -> Result<(NodeId, Command), Obstacle> {
    let view = cluster(nodes);
    let alive = (1..=nodes)
        .filter(|id| Some(*id) != down)
        .map(NodeId)
        .collect();
    let behind = view
        .shards
        .iter()
        .filter_map(|row| row.replica_on(NodeId(behind?)));
    let state = ClusterState {
        view: &view,
        alive: &alive,
        suspected: &dead(&view, &alive),
        shards: &led(&view, &alive),
        faults,
        behind: &behind.collect(),
    };
    check_change(state, change)
}

fn link(from: u64, to: u64) -> Fault {
    let detail = format!("n{from} cannot call n{to}");
    Fault::new(Fault::BROKEN_LINK, NodeId(to), Some(NodeId(from)), detail)
}

fn fault(kind: &str, node: u64) -> Fault {
    Fault::new(kind, NodeId(node), None, format!("n{node} is {kind}"))
}

/// Returns the nodes that may be drained with these faults.
fn drainable(nodes: u64, faults: &[Fault]) -> Vec<u64> {
    let may =
        |id: &u64| check_impaired((nodes, None, None), faults, &drain(&format!("n{id}"))).is_ok();
    (1..=nodes).filter(may).collect()
}

#[test]
fn no_other_node_is_stopped_while_one_is_behind_by_few_entries() {
    let may = |change| check_impaired((3, None, Some(3)), &[], &change);
    for change in [drain("n1"), remove_now("n2")] {
        let why = blocked_reason(may(change));
        assert!(why.contains("n3 is catching up"), "{why}");
    }
    assert!(may(drain("n3")).is_ok());
}

#[test]
fn only_the_faulty_node_may_be_drained() {
    assert_eq!(drainable(3, &[link(2, 1), link(3, 1)]), [1]);
    assert_eq!(drainable(5, &[link(2, 1), link(1, 2)]), [1, 2]);
    assert_eq!(drainable(5, &[fault(Fault::HUNG_DISK, 4)]), [4]);
    assert_eq!(drainable(3, &[fault(Fault::DISTANT, 2)]), [2]);
    let both = [fault(Fault::HUNG_DISK, 1), fault(Fault::DISTANT, 2)];
    assert_eq!(drainable(3, &both), [1], "n1 cannot make up for n2");
}

#[test]
fn a_fault_stops_the_removal_of_a_sound_node_but_not_of_a_dead_one() {
    let may = |change| check_impaired((5, Some(5), None), &[link(2, 1)], &change);
    for change in [remove("n3"), remove_now("n3"), replace("n3", "n4")] {
        let why = blocked_reason(may(change));
        assert!(why.contains("n2 cannot call n1"), "{why}");
    }
    assert!(may(remove("n1")).is_ok() && may(remove("n5")).is_ok());
}
