//! Tests the ordering of snapshot and log writes: a replica must start from any state that a power
//! cut leaves.

use std::sync::Arc;

use fanfare_core::id::Term;

use super::*;
use crate::testing::{CountedFiles, append, open_store};
use crate::wal::Record;

/// Sets up an isolated follower whose last entries no other replica has, and a leader with
/// different entries at those indexes. Returns the cluster, the leader and that follower.
async fn follower_with_divergent_tail() -> (Cluster, ReplicaId, ReplicaId) {
    let (mut cluster, old, term) = Cluster::of(3).await;
    propose(&cluster, old, 0..10).await;
    let (other, away) = (ReplicaId(old.0 % 3 + 1), ReplicaId((old.0 + 1) % 3 + 1));
    for id in [other, away] {
        cluster[id].holds(&numbers(10)).await;
    }
    // The old leader sends entries to one follower, but never syncs them to its own disk.
    cluster.cut(other);
    let power = cluster.power(old);
    power.stall_log();
    let group = cluster[old].group.clone();
    let tail = group.last_entry().unwrap().index + 10;
    for number in 100..110 {
        drop(group.submit(term, number).await.unwrap());
    }
    cluster.logged(away, tail).await;
    let log = cluster[away].store.log();
    log.settled(away.0).await.unwrap();
    cluster.cut(away);
    power.cut();
    drop(group);
    cluster.kill(old).await;
    cluster.heal();
    cluster.cut(away);
    cluster.start(old).await;
    let (leader, _) = cluster.leader(term).await;
    (cluster, leader, away)
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_waits_for_the_log_entries_that_it_covers() {
    let (mut cluster, leader, away) = follower_with_divergent_tail().await;
    propose(&cluster, leader, 10..15).await;
    cluster.heal();
    cluster[away].holds(&numbers(15)).await;
    let power = cluster.power(away);
    power.stall_log();
    let (leader, _) = cluster.leader(Term(0)).await;
    propose(&cluster, leader, 15..20).await;
    let member = &cluster[away];
    // The follower applies committed entries before its own disk has them.
    soon("news", || member.counter.numbers().len() > 15).await;
    let group = member.group.clone();
    let written = tokio::time::timeout(Duration::from_secs(1), group.snapshot(Due::Full));
    assert!(written.await.is_err(), "the log is not written");
    assert_eq!(cluster.files(away), Vec::<String>::new());
    power.cut();
    cluster.recovers_from_crash(away, &numbers(20)).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_starts_on_a_snapshot_that_contradicts_its_log() {
    let (mut cluster, old, term) = Cluster::of(3).await;
    propose(&cluster, old, 0..10).await;
    let away = ReplicaId(old.0 % 3 + 1);
    cluster[away].holds(&numbers(10)).await;
    cluster.stop(away).await;
    // Force an election, so that a leader writes in a new term.
    cluster.stop(old).await;
    cluster.start(old).await;
    let (leader, _) = cluster.leader(term).await;
    propose(&cluster, leader, 10..15).await;
    compact(&cluster, leader, 0).await;
    let snapshot = snapshot_of(&cluster, leader);

    let disk = cluster.image(away);
    let store = open_store(&disk).unwrap();
    let next = store.last_entry(away).unwrap().index + 1;
    let tail = (next..next + 30).map(|index| Record::entry(term.0, index, 0, Bytes::new()));
    assert!(append(&store, away.0, tail.collect()).await);
    let own = store.snapshots(GROUP, away).unwrap();
    own.adopt(&snapshot).unwrap();
    store.close().await;

    cluster.put_disk(away, disk);
    cluster.start(away).await;
    cluster[away].holds(&numbers(15)).await;
    propose(&cluster, leader, 15..16).await;
    cluster[away].holds(&numbers(16)).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_acknowledges_only_what_is_on_its_disk_and_is_not_reported_as_rolled_back() {
    let (mut cluster, leader, _) = Cluster::with_stable_leader(3).await;
    propose(&cluster, leader, 0..10).await;
    let away = ReplicaId(leader.0 % 3 + 1);
    cluster[away].holds(&numbers(10)).await;
    let power = cluster.power(away);
    power.stall_log();
    propose(&cluster, leader, 10..600).await;
    cluster[away].holds(&numbers(600)).await;
    // Its responses are delayed, and the leader continues without it.
    cluster.cut(away);
    compact(&cluster, leader, 500).await;
    cluster.heal();
    let group = cluster[leader].group.clone();
    let metrics = &group.snapshots().share().metrics;
    let sent = soon("the transfer", || metrics.snapshots_sent.get() > 0);
    let sent = tokio::time::timeout(Duration::from_secs(2), sent).await;
    assert!(sent.is_err(), "its disk has nothing of it");
    power.cut();
    cluster.recovers_from_crash(away, &numbers(600)).await;
    assert_eq!(group.regressed(), []);
}

#[tokio::test(start_paused = true)]
async fn the_files_of_a_snapshot_are_fetched_only_if_the_log_lacks_its_entries() {
    let (mut cluster, leader, away, count) = one_left_behind().await;
    let current = ReplicaId(away.0 % 3 + 1);
    cluster[current].holds(&numbers(count)).await;
    let file = snapshot_of(&cluster, leader);
    let bytes = file.read(0, file.length).unwrap();
    for (id, fetches) in [(current, 0), (away, 1)] {
        let files = Arc::new(CountedFiles::default());
        cluster.state_files = Some(Arc::clone(&files));
        start_alone(&mut cluster, id).await;
        let offered = offer(&vote(1_000), &file.meta, file.length);
        let ended = send_snapshot(&cluster, id, vec![offered, chunk(GROUP, 0, &bytes)]).await;
        assert!(matches!(ended, Ok(Reply::Done(_))), "{ended:?}");
        cluster[id].holds(&numbers(count)).await;
        assert_eq!(files.fetches.get(), fetches);
    }
}
