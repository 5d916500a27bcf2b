use super::*;
use fanfare_core::id::NodeId;
use fanfare_core::testing::shard_row;

fn row(replicas: &[u64]) -> ShardRow {
    shard_row(0, replicas.iter().map(|id| (*id, *id)))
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

/// Returns the next step of the leader `me` towards the `planned` replicas.
fn step(planned: &[u64], status: &Status, me: u64) -> Option<MembershipChange> {
    next_step(&row(planned), status, ReplicaId(me))
}

fn vote(voters: &[u64]) -> Option<MembershipChange> {
    Some(MembershipChange::Vote(ids(voters)))
}

#[test]
fn a_new_replica_catches_up_and_becomes_a_voter_before_the_old_one_leaves() {
    let step = |status| step(&[1, 2, 4], &status, 1);
    let learn = Some(MembershipChange::Learn(ReplicaId(4)));
    assert_eq!(step(status(&[1, 2, 3], &[], &[])), learn);
    let far = status(&[1, 2, 3], &[4], &[(4, 5_000)]);
    assert_eq!(step(far), None, "it has not caught up");
    assert_eq!(step(status(&[1, 2, 3], &[4], &[(4, 10)])), vote(&[1, 2, 4]));
    assert_eq!(step(status(&[1, 2, 4], &[], &[])), None);
}

#[test]
fn a_leaving_leader_skips_unresponsive_successors() {
    let mut row = row(&[2, 3, 4]);
    row.preferred = Some(NodeId(3));
    let mut all = status(&[1, 2, 3, 4], &[], &[(2, 0), (3, 0), (4, 0)]);
    all.exclude_unready(|id| id != ReplicaId(3));
    let step = next_step(&row, &all, ReplicaId(1));
    assert_eq!(step, Some(MembershipChange::HandOver(ReplicaId(2))));
    all.exclude_unready(|_| false);
    assert_eq!(
        next_step(&row, &all, ReplicaId(1)),
        None,
        "no replica responds"
    );
}

#[test]
fn an_interrupted_joint_change_is_repeated() {
    let joint = Status {
        joint: true,
        ..status(&[1, 2, 3], &[], &[(2, 0), (3, 0)])
    };
    assert_eq!(step(&[1, 2, 3], &joint, 1), vote(&[1, 2, 3]));
}

#[test]
fn unplanned_learners_are_removed() {
    let stray = status(&[1, 2, 3], &[9], &[]);
    assert_eq!(
        step(&[1, 2, 3], &stray, 1),
        Some(MembershipChange::Leave(ids(&[9])))
    );
}

#[test]
fn a_shard_that_has_not_begun_moves_nothing() {
    let row = ShardRow {
        begun: false,
        ..row(&[1, 2, 4])
    };
    assert_eq!(
        next_step(&row, &status(&[1, 2, 3], &[], &[]), ReplicaId(1)),
        None
    );
}

#[test]
fn a_learner_more_than_a_second_behind_has_not_caught_up() {
    let mut of = status(&[1, 2, 3], &[4], &[(2, 900), (4, 10)]);
    of.last_index = 5_000;
    let behind = |previous_last_index| {
        let mut of = of.clone();
        discount_slow_learners(&mut of, previous_last_index);
        of.behind
    };
    assert_eq!(behind(Some(4_990))[1].1, 10);
    assert_eq!(behind(Some(4_991))[1].1, u64::MAX);
    assert_eq!(behind(None)[1].1, u64::MAX, "not checked before");
    assert_eq!(behind(None)[0].1, 900, "it votes already");
}

#[test]
fn a_replica_is_released_only_by_a_committed_change() {
    let mut row = row(&[1, 2, 4]);
    row.leaving = vec![Replica {
        id: ReplicaId(3),
        node: NodeId(3),
    }];
    let gone = |members_committed, joint, voters: &[u64]| {
        let status = Status {
            members_committed,
            joint,
            ..status(voters, &[], &[])
        };
        left(row.leaving.iter(), &status)
    };
    assert_eq!(gone(true, false, &[1, 2, 4]), [ReplicaId(3)]);
    assert_eq!(gone(false, false, &[1, 2, 4]), []);
    assert_eq!(gone(true, true, &[1, 2, 4]), []);
    assert_eq!(gone(true, false, &[1, 2, 3]), []);
}

#[test]
fn a_replica_has_left_once_the_membership_excludes_it() {
    assert!(has_left(&status(&[2, 3, 4], &[], &[]), ReplicaId(1)));
    assert!(!has_left(&status(&[1, 2, 3], &[], &[]), ReplicaId(1)));
    assert!(
        !has_left(&status(&[], &[], &[]), ReplicaId(1)),
        "it has never seen a membership"
    );
}
