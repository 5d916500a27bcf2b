use super::*;
use crate::testing::{Cluster, WAIT, soon};

#[tokio::test(start_paused = true)]
async fn the_successor_serves_in_a_new_term_and_has_everything() {
    let (cluster, id, term) = Cluster::of(3).await;
    let leader = &cluster[id];
    leader.propose_each(1..=50).await;
    let successor = ReplicaId(id.0 % 3 + 1);
    leader.group.hand_over(successor, WAIT).await.unwrap();
    let role = cluster[successor].until(|role| role.serves).await;
    assert!(role.term > term);
    assert!(!leader.group.was_chosen_to_lead(term), "it was elected");
    assert!(cluster[successor].group.was_chosen_to_lead(role.term));
    assert_eq!(cluster[successor].propose(51).await, 51);
    let all: Vec<u64> = (1..=51).collect();
    leader.holds(&all).await;
}

#[tokio::test(start_paused = true)]
async fn a_non_voter_or_an_unresponsive_replica_cannot_be_a_successor() {
    let (mut cluster, id, _) = Cluster::of(3).await;
    let silent = ReplicaId(id.0 % 3 + 1);
    cluster.stop(silent).await;
    let leader = &cluster[id];
    leader.propose(1).await;
    let is_unfit = || !leader.group.could_take_over(silent, u64::MAX);
    soon("the loss of contact", is_unfit).await;
    for ineligible in [silent, id, ReplicaId(9)] {
        let refused = leader.group.hand_over(ineligible, WAIT).await;
        assert_eq!(refused, Err(HandOverError::NotReady));
    }
    assert_eq!(leader.propose(2).await, 2, "it leads on");
}

#[tokio::test(start_paused = true)]
async fn a_follower_cannot_hand_over() {
    let (cluster, id, _) = Cluster::of(3).await;
    let follower = &cluster[ReplicaId(id.0 % 3 + 1)];
    follower.until(|role| role.leader == Some(id)).await;
    let refused = follower.group.hand_over(id, WAIT).await;
    assert_eq!(refused, Err(HandOverError::NotLeader { leader: Some(id) }));
}

#[tokio::test(start_paused = true)]
async fn the_third_replica_leads_if_the_successor_dies_during_the_handover() {
    let (mut cluster, id, term) = Cluster::of(3).await;
    let leader = &cluster[id];
    leader.propose(1).await;
    let successor = ReplicaId(id.0 % 3 + 1);
    // The successor must be responsive when it is chosen, and cut off before the request
    // reaches it.
    soon("contact", || leader.group.could_take_over(successor, 1)).await;
    cluster.cut(successor);
    leader.group.hand_over(successor, WAIT).await.unwrap();
    cluster.members.remove(&successor);
    let (_, later) = cluster.leader(term).await;
    assert!(later > term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_hangs_hands_over_and_learns_of_its_successor() {
    let (cluster, id, _) = Cluster::of(3).await;
    let leader = &cluster[id];
    cluster.power(id).stall_log();
    leader.propose(1).await;
    let successor = ReplicaId(id.0 % 3 + 1);
    leader.group.hand_over(successor, WAIT).await.unwrap();
    let learns = leader.until(|role| role.leader == Some(successor));
    let role = in_time(&*leader.group.0.clock, Duration::from_secs(1), learns).await;
    assert!(!role.unwrap().leads && !leader.group.status().role.leads);
}
