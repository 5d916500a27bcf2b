use crate::testing::{Cluster, soon};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_leader_whose_process_exits_is_replaced_before_any_timer_expires() {
    let (mut cluster, id, term) = Cluster::with_stable_leader(3).await;
    let numbers = cluster[id].propose_each(1..=5).await;
    for member in cluster.members.values() {
        member.holds(&numbers).await;
    }
    cluster.exit(id).await;
    let (successor, _) = cluster.leader(term).await;
    assert_eq!(cluster[successor].propose(6).await, 6);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_the_leader_refuses_does_not_depose_it() {
    let (cluster, id, term) = Cluster::with_stable_leader(3).await;
    let follower = ReplicaId(id.0 % 3 + 1);
    cluster[id].propose(1).await;
    cluster[follower].holds(&[1]).await;
    cluster.refuse_between(id, follower);
    // Its log is as long as the others', so only their leases can reject it.
    let before = cluster.pre_votes();
    cluster.end_stream(id, follower).await;
    soon("two rejected pre-votes", || {
        cluster.pre_votes() >= before + 2
    })
    .await;
    assert_eq!(cluster[follower].group.role().borrow().term, term);
    assert_eq!(cluster[id].propose(2).await, 2);
    assert_eq!(cluster[id].group.role().borrow().term, term);
}
