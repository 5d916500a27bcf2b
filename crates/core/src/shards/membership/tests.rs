use super::*;

fn ids(ids: &[u64]) -> BTreeSet<ReplicaId> {
    ids.iter().copied().map(ReplicaId).collect()
}

/// Returns the steps from one set of voters to another, applying each step at once.
fn steps(from: &[u64], to: &[u64], mut me: u64) -> Vec<MembershipChange> {
    let wanted = Wanted {
        replicas: ids(to),
        voters: ids(to),
        preferred: None,
    };
    let mut members = Members {
        voters: ids(from),
        ..Members::default()
    };
    let mut steps = Vec::new();
    while let Some(step) = next_step(&members, &wanted, ReplicaId(me)) {
        match &step {
            MembershipChange::Learn(id) => {
                members.learners.insert(*id);
            }
            MembershipChange::Vote(voters) => {
                let out = members.voters.difference(voters).copied();
                members.learners.extend(out.collect::<Vec<_>>());
                members.learners.retain(|id| !voters.contains(id));
                members.voters.clone_from(voters);
            }
            MembershipChange::Leave(gone) => members.learners.retain(|id| !gone.contains(id)),
            MembershipChange::HandOver(successor) => me = successor.0,
        }
        let all = members.voters.union(&members.learners);
        members.behind = all.map(|id| (*id, 0)).collect();
        steps.push(step);
        assert!(steps.len() < 20, "the change never ends: {steps:?}");
    }
    steps
}

#[test]
fn a_leader_that_must_leave_is_removed_last() {
    let expected = [
        MembershipChange::Learn(ReplicaId(4)),
        MembershipChange::Vote(ids(&[1, 2, 3, 4])),
        MembershipChange::HandOver(ReplicaId(2)),
        MembershipChange::Vote(ids(&[2, 3, 4])),
        MembershipChange::Leave(ids(&[1])),
    ];
    assert_eq!(steps(&[1, 2, 3], &[2, 3, 4], 1), expected);
}

#[test]
fn a_replica_votes_only_after_catching_up() {
    let wanted = Wanted {
        replicas: ids(&[1, 2]),
        voters: ids(&[1, 2]),
        preferred: None,
    };
    let mut members = Members {
        voters: ids(&[1]),
        learners: ids(&[2]),
        ..Members::default()
    };
    let step = |members: &Members| next_step(members, &wanted, ReplicaId(1));
    assert_eq!(step(&members), None, "its progress is unknown");
    members.behind.insert(ReplicaId(2), CAUGHT_UP);
    assert_eq!(step(&members), None);
    members.behind.insert(ReplicaId(2), CAUGHT_UP - 1);
    assert_eq!(step(&members), Some(MembershipChange::Vote(ids(&[1, 2]))));
}
