//! Tests transient and permanent corruption of the log while its replica is running.

use std::io;
use std::time::Duration;

use fanfare_core::id::ReplicaId;
use fanfare_host::Operation;

use crate::testing::{Cluster, soon};
use crate::{Due, ProposeError};

/// Sets up a leader that must read its log from disk for a follower that was down. Returns the
/// cluster, both replicas and the committed numbers.
async fn one_left_behind() -> (Cluster, ReplicaId, ReplicaId, Vec<u64>) {
    let (mut cluster, leader, _) = Cluster::sized(3, |options| {
        options.cache_bytes = 0;
        options.snapshot_after = u64::MAX;
    })
    .await;
    let away = ReplicaId(leader.0 % 3 + 1);
    cluster.stop(away).await;
    let numbers = cluster[leader].propose_each(1..=20).await;
    (cluster, leader, away, numbers)
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_replaces_a_corrupt_record_that_was_applied() {
    let (mut cluster, leader, _, numbers) = one_left_behind().await;
    let group = cluster[leader].group.clone();
    let last = group.last_entry().unwrap();
    cluster.corrupt_entry(leader, last.index - 9);
    // Use a new replica, because the entries for the old follower may have been read before the
    // corruption.
    let new = ReplicaId(4);
    cluster.start(new).await;
    group.add_learner(new).await.unwrap();
    soon("the damage", || group.due() == Some(Due::Damaged)).await;
    group.snapshot(Due::Damaged).await.unwrap();
    cluster[new].holds(&numbers).await;
    soon("the repair", || group.due().is_none()).await;
    let role = group.role().borrow().clone();
    assert!(role.serves && role.term == last.term, "{role:?}");
    assert!(cluster[leader].store.lost().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_snapshot_loses_nothing_while_the_log_covers_it() {
    let (mut cluster, id, _) = Cluster::of(1).await;
    let numbers = cluster[id].propose_each(1..=20).await;
    let group = cluster[id].group.clone();
    group.snapshot(Due::Grown(0)).await.unwrap();
    assert_eq!(group.status().purged, 0);
    cluster.corrupt_snapshot(id);
    cluster.stop(id).await;
    cluster.start(id).await;
    cluster[id].holds(&numbers).await;
    assert!(cluster[id].store.lost().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_transient_read_failure_loses_nothing() {
    let (mut cluster, leader, away, numbers) = one_left_behind().await;
    let group = cluster[leader].group.clone();
    let term = group.last_entry().unwrap().term;
    let faults = cluster.power(leader).of_log;
    faults.fail(Operation::Read, 1, io::ErrorKind::InvalidData);
    cluster.start(away).await;
    cluster[away].holds(&numbers).await;
    let role = group.role().borrow().clone();
    assert!(role.serves && role.term == term, "{role:?}");
    assert_eq!(group.due(), None);
    assert!(cluster[leader].store.lost().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_record_that_is_not_applied_triggers_no_snapshot() {
    let (cluster, leader, term) = Cluster::of(3).await;
    cluster[leader].propose(1).await;
    cluster.cut(leader);
    let group = cluster[leader].group.clone();
    let alone = group.propose(term, 2, Duration::from_millis(50)).await;
    assert_eq!(alone, Err(ProposeError::Unknown));
    let last = group.last_entry().unwrap().index;
    group.0.log.note_bad(leader.0, last);
    assert_eq!(group.due(), None);
}
