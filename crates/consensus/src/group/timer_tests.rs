//! Tests when the replicas of real groups send heartbeats and start elections.

use std::time::Duration;

use fanfare_core::id::ReplicaId;
use tokio::time::{advance, sleep};

use crate::testing::Cluster;

#[tokio::test(start_paused = true)]
async fn followers_that_were_paused_with_their_leader_start_no_election() {
    let (cluster, id, term) = Cluster::of(3).await;
    for round in 1..=5 {
        cluster[id].propose(round).await;
        sleep(Duration::from_millis(1000 + 37 * round)).await;
        let before = cluster.pre_votes();
        // Every election is due after this pause, and the leader is past the silence that it keeps
        // after it has lost its quorum.
        advance(Duration::from_secs(7)).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.pre_votes(), before, "after pause {round}");
        assert_eq!(cluster[id].until(|role| role.serves).await.term, term);
    }
}

#[tokio::test(start_paused = true)]
async fn the_leaders_on_a_node_send_their_heartbeats_together() {
    let (mut cluster, first, _) = Cluster::of(3).await;
    for group in 1..=4 {
        sleep(Duration::from_millis(17)).await;
        let replica_on = |node: u64| ReplicaId(10 * group + node);
        for node in 1..=3 {
            cluster.run(ReplicaId(node), replica_on(node)).await;
        }
        let leader = &cluster[replica_on(first.0)];
        let voters = (1..=3).map(replica_on).collect();
        leader.group.initialize(voters).await.unwrap();
        leader.until(|role| role.serves).await;
    }
    sleep(Duration::from_secs(1)).await;
    cluster.take_heartbeats();
    sleep(Duration::from_secs(2)).await;
    let sent = cluster.take_heartbeats();
    assert_eq!(sent.len(), 5);
    for (leader, instants) in &sent {
        assert_eq!(*instants, sent[&first], "of leader {leader}");
    }
    // The period is a third longer than the heartbeat interval of 100 ms.
    assert_eq!(sent[&first].len(), 15);
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_its_lease_while_responses_take_several_heartbeat_intervals() {
    let (cluster, id, term) = Cluster::of(3).await;
    // The heartbeat interval is 100 ms, and the lease lasts two seconds.
    cluster.delay_heartbeat_responses(Duration::from_millis(800));
    for step in 0..500 {
        sleep(Duration::from_millis(20)).await;
        assert!(cluster[id].group.has_quorum_contact(), "at step {step}");
    }
    cluster[id].propose(1).await;
    assert_eq!(cluster[id].until(|role| role.serves).await.term, term);
}
