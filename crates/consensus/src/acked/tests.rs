use super::*;

const PEER: ReplicaId = ReplicaId(2);

#[test]
fn a_follower_that_lacks_acknowledged_entries_has_rolled_back() {
    let acked = Acked::default();
    assert!(!acked.lacks(PEER, 3, 9), "it has acknowledged nothing yet");
    acked.stored(PEER, 3, 7);
    assert!(!acked.lacks(PEER, 3, 8), "a follower that is behind");
    assert_eq!(acked.regressed(), []);
    assert!(acked.lacks(PEER, 3, 7));
    assert_eq!(acked.regressed(), [PEER]);
}

#[test]
fn entries_acknowledged_to_another_leader_may_have_been_truncated() {
    let acked = Acked::default();
    acked.stored(PEER, 3, 7);
    assert!(!acked.lacks(PEER, 4, 5));
    acked.stored(PEER, 4, 2);
    assert!(
        !acked.lacks(PEER, 4, 5),
        "the acks of term 3 no longer count"
    );
    acked.stored(PEER, 3, 90);
    assert!(!acked.lacks(PEER, 4, 5), "late acks do not count either");
}

#[test]
fn only_rollbacks_are_remembered_from_earlier_terms() {
    let acked = Acked::default();
    for replica in 2..=4 {
        acked.stored(ReplicaId(replica), 3, 7);
    }
    acked.lacks(PEER, 3, 1);
    acked.stored(ReplicaId(9), 4, 1);
    assert_eq!(acked.0.lock().len(), 2);
    assert_eq!(acked.regressed(), [PEER]);
}
