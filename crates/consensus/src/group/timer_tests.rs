//! Tests when the replicas of real groups send heartbeats and start elections.

use std::time::Duration;

use fanfare_core::id::ReplicaId;
use tokio::time::{advance, sleep};

use crate::ProposeError;
use crate::testing::{Cluster, WAIT};

#[tokio::test(start_paused = true)]
async fn followers_that_were_paused_with_their_leader_start_no_election() {
    let (cluster, id, term) = Cluster::of(3).await;
    for round in 1..=5 {
        cluster[id].propose(round).await;
        sleep(Duration::from_millis(1000 + 37 * round)).await;
        let before = cluster.pre_votes();
        // Every election is due after this pause.
        advance(Duration::from_secs(7)).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.pre_votes(), before, "after pause {round}");
        assert_eq!(cluster[id].until(|role| role.serves).await.term, term);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_paused_for_longer_than_its_lease_continues() {
    let (cluster, id, term) = Cluster::of(3).await;
    let leader = &cluster[id];
    let before = cluster.pre_votes();
    // The lease lasts two seconds, and an election starts one to two seconds later.
    for pause in [2_000, 2_400, 2_800] {
        sleep(Duration::from_secs(1)).await;
        advance(Duration::from_millis(pause)).await;
        assert!(!leader.group.has_quorum_contact());
        let stored = leader.group.propose(term, pause, WAIT).await;
        assert_eq!(stored.err(), None, "after a pause of {pause} ms");
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.pre_votes(), before, "after a pause of {pause} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_cut_off_during_a_pause_refuses_proposals_after_its_heartbeats() {
    let (cluster, id, term) = Cluster::of(3).await;
    sleep(Duration::from_secs(1)).await;
    cluster.cut(id);
    advance(Duration::from_millis(2_400)).await;
    let lease = Duration::from_secs(2);
    let refused = cluster[id].group.propose(term, 1, lease).await;
    assert_eq!(refused, Err(ProposeError::NoQuorum));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_heartbeats_get_no_responses_is_replaced_despite_its_pauses() {
    let (cluster, id, term) = Cluster::of(3).await;
    sleep(Duration::from_secs(1)).await;
    cluster.delay_heartbeat_responses(WAIT);
    for _ in 0..20 {
        advance(Duration::from_millis(300)).await;
        sleep(Duration::from_millis(200)).await;
    }
    assert!(cluster[id].group.role().borrow().term > term);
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
    // The period is two thirds longer than the heartbeat interval of 100 ms, and every other tick is left out.
    assert_eq!(sent[&first].len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_leader_leaves_out_no_heartbeat_while_a_follower_is_distant_or_silent() {
    for is_silent in [false, true] {
        let (cluster, id, _) = Cluster::of(3).await;
        match is_silent {
            true => cluster.cut(ReplicaId(id.0 % 3 + 1)),
            false => cluster.delay_heartbeat_responses(Duration::from_millis(50)),
        }
        sleep(Duration::from_secs(1)).await;
        cluster.take_heartbeats();
        sleep(Duration::from_secs(2)).await;
        let sent = cluster.take_heartbeats()[&id].len();
        assert!(sent >= 12, "{sent} heartbeats, silent: {is_silent}");
    }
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
