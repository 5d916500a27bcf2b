//! Tests changes to the metadata group's own membership.

use fanfare_core::testing::{cluster, join, node, started, started_with};

use super::*;

fn view(nodes: u64) -> View {
    let mut view = cluster(nodes, 1);
    for id in 1..=nodes {
        view.apply(&started(id, 1));
    }
    assert_eq!(view.version, 1 + nodes);
    view
}

/// Returns the next step of the leader n1 while all nodes respond.
fn step(
    view: &View,
    voters: &[u64],
    learners: &[u64],
    behind: &[(u64, u64)],
) -> Option<MembershipChange> {
    let status = status(voters, learners, behind);
    step_without(view, &status, ReplicaId(1), [&[], &[]])
}

fn vote(voters: &[u64]) -> Option<MembershipChange> {
    Some(MembershipChange::Vote(ids(voters)))
}

/// Returns the next step, given the nodes that are silent and those that are down.
fn step_without(
    view: &View,
    status: &Status,
    me: ReplicaId,
    unresponsive: [&[u64]; 2],
) -> Option<MembershipChange> {
    let [silent, away] = unresponsive.map(|ids| ids.iter().copied().map(NodeId).collect());
    let unresponsive = Unresponsive {
        silent: &silent,
        away: &away,
    };
    next_step(view, status, me, &unresponsive)
}

fn status(voters: &[u64], learners: &[u64], behind: &[(u64, u64)]) -> Status {
    let ids = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect();
    Status {
        voters: ids(voters),
        learners: ids(learners),
        behind: behind.iter().map(|(id, n)| (ReplicaId(*id), *n)).collect(),
        ..Status::default()
    }
}

fn ids(ids: &[u64]) -> BTreeSet<ReplicaId> {
    ids.iter().copied().map(ReplicaId).collect()
}

#[test]
fn every_node_is_a_learner_and_three_are_voters() {
    let view = view(5);
    let learn = |id| Some(MembershipChange::Learn(ReplicaId(id)));
    assert_eq!(step(&view, &[1, 2, 3], &[], &[]), learn(4));
    assert_eq!(step(&view, &[1, 2, 3], &[4], &[(4, 9_999)]), learn(5));
    assert_eq!(step(&view, &[1, 2, 3], &[4, 5], &[]), None);
}

#[test]
fn a_lost_voter_is_replaced_once_its_successor_has_caught_up() {
    let mut view = view(4);
    view.apply(&Command::RecordDataLoss { node: NodeId(2) });
    assert_eq!(step(&view, &[1, 2, 3], &[4], &[(4, 1_000)]), None);
    assert_eq!(step(&view, &[1, 2, 3], &[4], &[]), None, "lag not known");
    let next = step(&view, &[1, 2, 3], &[4], &[(4, 999)]);
    assert_eq!(next, vote(&[1, 3, 4]));
}

#[test]
fn a_node_that_was_never_seen_to_start_does_not_vote() {
    let mut view = view(2);
    let replica = join(&mut view, "n3").1.0;
    let caught_up = |view: &View| step(view, &[1, 2], &[replica], &[(replica, 0)]);
    assert_eq!(caught_up(&view), None);
    let mut new = node(3);
    new.disk = view.nodes[&new.id].disk;
    view.apply(&started_with(1, new));
    assert_eq!(caught_up(&view), vote(&[1, 2, replica]));
}

#[test]
fn a_replica_on_a_lost_disk_is_removed_even_without_a_replacement() {
    let mut view = view(3);
    view.apply(&Command::RecordDataLoss { node: NodeId(2) });
    let next = step(&view, &[1, 2, 3], &[], &[]);
    assert_eq!(next, vote(&[1, 3]));
    assert_eq!(
        step(&view, &[1, 3], &[], &[]),
        None,
        "it is not added again"
    );
}

#[test]
fn an_interrupted_membership_change_is_completed() {
    let joint = Status {
        joint: true,
        ..status(&[1, 2, 3], &[], &[])
    };
    assert_eq!(
        step_without(&view(3), &joint, ReplicaId(1), [&[], &[]]),
        vote(&[1, 2, 3])
    );
}

#[test]
fn a_removed_node_leaves_after_losing_its_vote() {
    let mut view = view(4);
    view.apply(&Command::RemoveNode { node: NodeId(3) });
    let next = step(&view, &[1, 2, 3], &[4], &[(4, 0)]);
    assert_eq!(next, vote(&[1, 2, 4]));
    let next = step(&view, &[1, 2, 4], &[3], &[(4, 0)]);
    assert_eq!(next, Some(MembershipChange::Leave(ids(&[3]))));
}

#[test]
fn the_vote_of_an_absent_node_moves_to_a_live_one_and_returns_with_it() {
    let view = view(5);
    let all_near = status(&[1, 2, 3], &[4, 5], &[(4, 0), (5, 0)]);
    let without = |silent, away| step_without(&view, &all_near, ReplicaId(1), [silent, away]);
    assert_eq!(without(&[3], &[]), None, "it may be back in a moment");
    assert_eq!(without(&[3], &[3]), vote(&[1, 2, 4]));
    assert_eq!(without(&[3, 4], &[3]), vote(&[1, 2, 5]));
    assert_eq!(without(&[3, 4, 5], &[3]), None, "no node could take it");
    let back = step(&view, &[1, 2, 4], &[3, 5], &[(3, 0), (5, 0)]);
    assert_eq!(back, vote(&[1, 2, 3]));
}

#[test]
fn a_dead_node_does_not_get_the_vote_of_a_departing_one_or_block_it() {
    let mut view = view(5);
    view.apply(&Command::Depart {
        node: NodeId(1),
        successor: None,
    });
    for behind in [0, 5_000] {
        let status = status(&[1, 2, 3], &[4, 5], &[(4, behind), (5, 0)]);
        let step = step_without(&view, &status, ReplicaId(2), [&[4], &[]]);
        let wanted = vote(&[2, 3, 5]);
        assert_eq!(step, wanted, "{behind} entries behind");
    }
    // With no replacement available, a departing voter keeps its vote, and no departing node gains
    // one.
    let status = status(&[1, 2, 3], &[4, 5], &[(4, 0), (5, 0)]);
    let step = step_without(&view, &status, ReplicaId(2), [&[4, 5], &[]]);
    assert_eq!(step, None);
}
