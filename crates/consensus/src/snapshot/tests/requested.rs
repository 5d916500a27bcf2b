//! Tests replicas whose state is damaged: they keep their votes, and request a snapshot.

use super::*;
use crate::ProposeError;

/// Returns the two replicas other than `id`.
fn others(id: ReplicaId) -> [ReplicaId; 2] {
    [ReplicaId(id.0 % 3 + 1), ReplicaId((id.0 + 1) % 3 + 1)]
}

async fn restore(cluster: &Cluster, id: ReplicaId, source: ReplicaId) {
    cluster[id].group.request_snapshot(source).await.unwrap();
    cluster[id].group.resume().await;
}

#[tokio::test(start_paused = true)]
async fn two_damaged_followers_keep_the_majority_and_take_a_snapshot() {
    let (mut cluster, leader, _) = Cluster::with_stable_leader(3).await;
    propose(&cluster, leader, 0..5).await;
    for id in others(leader) {
        cluster[id].holds(&numbers(5)).await;
        cluster[id].counter.damage();
    }
    propose(&cluster, leader, 5..10).await;
    cluster[leader].group.snapshot(Due::Flush).await.unwrap();
    propose(&cluster, leader, 10..15).await;
    for id in others(leader) {
        soon("the stall", || cluster[id].group.is_stalled()).await;
        assert_eq!(cluster[id].counter.numbers(), numbers(5));
        restore(&cluster, id, leader).await;
        cluster[id].holds(&numbers(15)).await;
        assert!(!cluster[id].group.is_stalled());
    }
    cluster
        .recovers_from_crash(others(leader)[0], &numbers(15))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_leader_commits_without_serving_and_takes_a_snapshot_of_a_follower() {
    let (cluster, leader, term) = Cluster::with_stable_leader(3).await;
    let (group, sound) = (&cluster[leader].group, others(leader)[0]);
    cluster[leader].counter.damage();
    assert_eq!(
        group.propose(term, 0, WAIT).await,
        Err(ProposeError::Unknown)
    );
    cluster[leader]
        .until(|role| role.leads && !role.serves)
        .await;
    assert!(group.confirm(WAIT).await.is_err());

    cluster[sound].holds(&[0]).await;
    cluster[sound].group.snapshot(Due::Flush).await.unwrap();
    restore(&cluster, leader, sound).await;
    cluster[leader].until(|role| role.serves).await;
    assert_eq!(cluster[leader].propose(1).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_requested_snapshot_never_takes_the_state_back() {
    let (cluster, leader, _) = Cluster::with_stable_leader(3).await;
    let follower = others(leader)[0];
    propose(&cluster, leader, 0..5).await;
    cluster[leader].group.snapshot(Due::Flush).await.unwrap();
    propose(&cluster, leader, 5..10).await;
    let member = &cluster[follower];
    member.holds(&numbers(10)).await;
    member.group.stall().await;
    propose(&cluster, leader, 10..15).await;
    member.group.request_snapshot(leader).await.unwrap();
    assert_eq!(member.counter.numbers(), numbers(10));
    member.group.resume().await;
    member.holds(&numbers(15)).await;
}
