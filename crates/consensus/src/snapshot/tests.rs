//! Tests snapshots between replicas: a follower that is too far behind catches up from one, a
//! damaged transfer is rejected, and a crash at any step of writing or installing leaves a correct
//! replica.

mod bound;
mod order;
mod power;
mod requested;

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::ReplicaId;
use fanfare_host::Operation;
use tokio::sync::mpsc;

use super::SnapshotFile;
use crate::format::{Reply, chunk, offer, read_reply};
use crate::raft_types::{LeaderId, Vote};
use crate::testing::{Cluster, GROUP, WAIT, WRITES, soon};
use crate::{Due, Route, SnapshotError, TransportError};

/// Proposes `numbers` through a replica, without waiting between them.
async fn propose(cluster: &Cluster, id: ReplicaId, numbers: std::ops::Range<u64>) {
    cluster[id].propose_all(numbers).await;
}

/// Returns the index of a replica's last purged entry.
fn purged(cluster: &Cluster, id: ReplicaId) -> Option<u64> {
    let extent = cluster[id].store.log().extent(id.0);
    extent.purged.map(|at| at.index)
}

/// Sets up three replicas, one of which was down while the leader purged entries that it needs.
/// Returns the cluster, the leader, that follower and the count of numbers.
async fn one_left_behind() -> (Cluster, ReplicaId, ReplicaId, u64) {
    let (cluster, leader, _) = Cluster::of(3).await;
    leave_one_behind(cluster, leader).await
}

async fn leave_one_behind(
    mut cluster: Cluster,
    leader: ReplicaId,
) -> (Cluster, ReplicaId, ReplicaId, u64) {
    propose(&cluster, leader, 0..10).await;
    let away = ReplicaId(leader.0 % 3 + 1);
    cluster[away].holds(&numbers(10)).await;
    let had = cluster[away].group.last_entry().unwrap().index;
    cluster.stop(away).await;
    propose(&cluster, leader, 10..600).await;
    compact(&cluster, leader, had).await;
    (cluster, leader, away, 600)
}

/// Writes a snapshot, and waits until the log is purged past `least`.
async fn compact(cluster: &Cluster, id: ReplicaId, least: u64) {
    let index = cluster[id].group.snapshot(Due::Full).await;
    assert!(index.unwrap() > least);
    soon("the purge", || purged(cluster, id) > Some(least)).await;
}

fn numbers(count: u64) -> Vec<u64> {
    (0..count).collect()
}

#[tokio::test(start_paused = true)]
async fn a_long_absent_replica_recovers_from_a_snapshot_and_can_lead() {
    let (mut cluster, leader, away, count) = one_left_behind().await;
    cluster.start(away).await;
    let member = &cluster[away];
    member.holds(&numbers(count)).await;
    soon("the place of the snapshot", || {
        purged(&cluster, away) > Some(10)
    })
    .await;
    propose(&cluster, leader, count..count + 5).await;
    member.holds(&numbers(count + 5)).await;
    let leading = &cluster[leader].group;
    soon("the heir's readiness", || leading.could_take_over(away, 10)).await;
    leading.hand_over(away, WAIT).await.unwrap();
    member.until(|role| role.serves).await;
    propose(&cluster, away, count + 5..count + 6).await;
    // It also recovers from its own disk, with the received snapshot and the log after it.
    cluster.recovers_from_crash(away, &numbers(count + 6)).await;
}

#[tokio::test(start_paused = true)]
async fn a_requested_purge_waits_for_a_snapshot_that_is_not_registered_yet() {
    let (cluster, leader, _) = Cluster::of(1).await;
    propose(&cluster, leader, 0..10).await;
    let group = &cluster[leader].group;
    let last = group.last_entry().unwrap().index;
    let (is_purged, written) = tokio::join!(group.purge_through(last), group.snapshot(Due::Flush));
    assert_eq!(written.unwrap(), last);
    assert!(is_purged);
    assert_eq!(purged(&cluster, leader), Some(last));
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_catches_up_from_a_snapshot() {
    let (mut cluster, leader, _, count) = one_left_behind().await;
    let new = ReplicaId(4);
    cluster.start(new).await;
    let group = &cluster[leader].group;
    group.add_learner(new).await.unwrap();
    cluster[new].holds(&numbers(count)).await;
    let group = &cluster[leader].group;
    let is_near = || {
        let behind = group.status().behind;
        behind.iter().any(|(id, behind)| *id == new && *behind < 10)
    };
    soon("the learner's progress", is_near).await;
    assert_eq!(cluster[new].group.status().learners, [new]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_a_little_behind_needs_no_snapshot() {
    let (mut cluster, leader, _) = Cluster::of(3).await;
    propose(&cluster, leader, 0..10).await;
    let away = ReplicaId(leader.0 % 3 + 1);
    cluster.stop(away).await;
    propose(&cluster, leader, 10..20).await;
    let group = &cluster[leader].group;
    group.snapshot(Due::Grown(0)).await.unwrap();
    cluster.start(away).await;
    cluster[away].holds(&numbers(20)).await;
    assert_eq!(purged(&cluster, leader), None, "a tail of the log is kept");
    assert_eq!(cluster.files(away), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_corrupted_in_transit_is_sent_again() {
    let (mut cluster, _, away, count) = one_left_behind().await;
    let mut pieces = 0;
    cluster.pieces(move |piece| {
        pieces += 1;
        match pieces {
            // The first transfer is cut off after the offer, and a bit flips in the second.
            2 => None,
            4 => {
                let mut bad = piece.to_vec();
                *bad.last_mut().unwrap() ^= 1;
                Some(Bytes::from(bad))
            }
            _ => Some(piece),
        }
    });
    cluster.start(away).await;
    cluster[away].holds(&numbers(count)).await;
    soon("an end without leftovers", || {
        cluster.files(away).len() == 1
    })
    .await;
}

/// Returns the vote of leader 9, which is not a replica of the cluster.
fn vote(term: u64) -> Vote {
    Vote {
        leader_id: LeaderId { term, voted_for: 9 },
        committed: true,
    }
}

fn route(to: ReplicaId) -> Route {
    let (group, from) = (GROUP, ReplicaId(9));
    Route { group, from, to }
}

fn snapshot_of(cluster: &Cluster, id: ReplicaId) -> SnapshotFile {
    cluster[id].group.snapshots().current().unwrap()
}

/// Stops all replicas and starts `id`, so that only the test sends it messages.
async fn start_alone(cluster: &mut Cluster, id: ReplicaId) {
    for id in cluster.members.keys().copied().collect::<Vec<_>>() {
        cluster.stop(id).await;
    }
    cluster.start(id).await;
}

/// Sends snapshot messages to a replica as a leader would, and returns the final reply.
async fn send_snapshot(
    cluster: &Cluster,
    to: ReplicaId,
    pieces: Vec<Bytes>,
) -> Result<Reply, TransportError> {
    let (bodies, from_here) = mpsc::channel(pieces.len() + 1);
    for piece in pieces {
        bodies.send(piece).await.unwrap();
    }
    drop(bodies);
    let (responses, mut replies) = mpsc::channel(64);
    cluster
        .raft(to)
        .serve_snapshot(route(to), from_here, responses)
        .await;
    let mut last = Err(TransportError::Timeout);
    while let Some(response) = replies.recv().await {
        last = response.map(|body| read_reply(body).unwrap());
    }
    last
}

#[tokio::test(start_paused = true)]
async fn s65_an_incomplete_snapshot_is_refused_and_changes_nothing() {
    let (mut cluster, leader, away, _) = one_left_behind().await;
    let file = snapshot_of(&cluster, leader);
    let bytes = file.read(0, file.length).unwrap();
    start_alone(&mut cluster, away).await;
    let term = 1_000;
    let open = |term| offer(&vote(term), &file.meta, file.length);
    let (half, rest) = bytes.split_at(bytes.len() / 2);
    let at = half.len() as u64;
    let mut flipped = bytes.to_vec();
    flipped[bytes.len() / 2] ^= 1;
    let longer = [&bytes[..], b"more"].concat();
    let bad: Vec<(&str, Vec<Bytes>)> = vec![
        ("nothing", vec![]),
        ("an offer alone", vec![open(term)]),
        ("a half", vec![open(term), chunk(GROUP, 0, half)]),
        ("the other half", vec![open(term), chunk(GROUP, at, rest)]),
        (
            "another group's",
            vec![open(term), chunk(crate::GroupId::Meta, 0, &bytes)],
        ),
        ("more than all", vec![open(term), chunk(GROUP, 0, &longer)]),
        (
            "more than the rest",
            vec![open(term), chunk(GROUP, 0, half), chunk(GROUP, at, &bytes)],
        ),
        (
            "bytes at the end of numbers",
            vec![open(term), chunk(GROUP, u64::MAX, half)],
        ),
        ("a flipped bit", vec![open(term), chunk(GROUP, 0, &flipped)]),
        ("no offer", vec![chunk(GROUP, 0, &bytes)]),
    ];
    for (what, pieces) in bad {
        let ended = send_snapshot(&cluster, away, pieces).await;
        match what {
            "a flipped bit" => assert!(matches!(ended, Ok(Reply::Corrupt(_))), "{ended:?}"),
            _ => assert!(ended.is_err(), "{what}: {ended:?}"),
        }
        assert_eq!(cluster[away].counter.numbers(), numbers(10));
        assert_eq!(cluster.files(away), Vec::<String>::new(), "{what}");
    }
    // An extra chunk arrives after the end.
    let whole = vec![open(term), chunk(GROUP, 0, &bytes), chunk(GROUP, 0, half)];
    let ended = send_snapshot(&cluster, away, whole).await;
    assert!(matches!(ended, Ok(Reply::Done(_))), "{ended:?}");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_corrupted_on_the_senders_disk_is_detected_and_rewritten() {
    let (mut cluster, leader, away, count) = one_left_behind().await;
    cluster.corrupt_snapshot(leader);
    assert_eq!(cluster[leader].group.due(), None);
    cluster.start(away).await;
    let group = cluster[leader].group.clone();
    soon("the damage", || group.due() == Some(Due::Damaged)).await;
    assert_eq!(cluster[away].counter.numbers(), numbers(10));
    group.snapshot(Due::Damaged).await.unwrap();
    assert_eq!(group.due(), None);
    cluster[away].holds(&numbers(count)).await;
}

#[tokio::test(start_paused = true)]
async fn a_sender_with_an_old_term_is_rejected() {
    let (mut cluster, leader, away, _) = one_left_behind().await;
    let file = snapshot_of(&cluster, leader);
    cluster.start(away).await;
    cluster[away].until(|role| role.leader.is_some()).await;
    let pieces = vec![offer(&vote(0), &file.meta, file.length)];
    let ended = send_snapshot(&cluster, away, pieces).await;
    assert!(
        matches!(ended, Ok(Reply::Done(vote)) if vote.leader_id.term > 0),
        "{ended:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_full_volume_at_any_step_aborts_the_snapshot_but_not_the_node() {
    let (cluster, id, _) = Cluster::of(1).await;
    propose(&cluster, id, 0..100).await;
    let (mut count, mut refused) = (100, 0);
    for step in WRITES {
        for nth in 1.. {
            let power = cluster.power(id);
            let made = power.faults.count(step);
            power.faults.fail(step, nth, io::ErrorKind::StorageFull);
            let before = purged(&cluster, id);
            let group = &cluster[id].group;
            match group.snapshot(Due::Full).await {
                Ok(_) => {}
                Err(SnapshotError::NoRoom) => {
                    refused += 1;
                    assert_eq!(purged(&cluster, id), before, "{step:?} {nth}");
                }
                Err(other) => panic!("{step:?} {nth}: {other}"),
            }
            assert!(!power.poisoned.load(Ordering::SeqCst), "{step:?} {nth}");
            power.faults.clear_failures();
            if power.faults.count(step) - made < nth {
                break;
            }
        }
        propose(&cluster, id, count..count + 1).await;
        count += 1;
    }
    assert!(refused >= 100, "{refused} were refused");
    cluster[id].group.snapshot(Due::Full).await.unwrap();
    assert_eq!(cluster.files(id).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_of_writing_loses_nothing() {
    let (mut cluster, id, mut term) = Cluster::of(1).await;
    let mut count = 0;
    for step in WRITES {
        for nth in 1..4 {
            propose(&cluster, id, count..count + 50).await;
            count += 50;
            let power = cluster.power(id);
            power.faults.fail(step, nth, io::ErrorKind::Other);
            // Ignore the result, because the power is cut at this point.
            drop(cluster[id].group.snapshot(Due::Full).await);
            cluster.kill(id).await;
            cluster.start(id).await;
            (_, term) = cluster.leader(term).await;
            cluster[id].holds(&numbers(count)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_recovers_from_a_crash_at_any_step_of_installing() {
    let (mut cluster, leader, away, mut count) = one_left_behind().await;
    let mut crashed = 0;
    for step in WRITES {
        cluster.start(away).await;
        let power = cluster.power(away);
        power.faults.fail(step, 1, io::ErrorKind::Other);
        let member = &cluster[away];
        let all = numbers(count);
        soon("the end of an installation", || {
            power.poisoned.load(Ordering::SeqCst)
                || !member.group.is_running()
                || member.counter.numbers() == all
        })
        .await;
        crashed += u64::from(member.counter.numbers() != all);
        cluster.recovers_from_crash(away, &all).await;
        let had = cluster[away].group.last_entry().unwrap().index;
        cluster.stop(away).await;
        propose(&cluster, leader, count..count + 200).await;
        count += 200;
        compact(&cluster, leader, had).await;
    }
    assert!(crashed >= 5, "{crashed} crashes");
}

#[tokio::test(start_paused = true)]
async fn a_volume_too_full_to_rename_a_received_snapshot_stops_the_node() {
    let (mut cluster, _, away, count) = one_left_behind().await;
    cluster.start(away).await;
    let power = cluster.power(away);
    let full = io::ErrorKind::StorageFull;
    power.faults.fail(Operation::Rename, 1, full);
    soon("the end of the node", || {
        power.poisoned.load(Ordering::SeqCst)
    })
    .await;
    cluster.recovers_from_crash(away, &numbers(count)).await;
}

#[tokio::test]
async fn a_sender_may_leave_while_its_snapshot_is_installed() {
    let (cluster, leader, _) = Cluster::on_threads(3, |_| {}).await;
    let (mut cluster, leader, away, count) = leave_one_behind(cluster, leader).await;
    let file = snapshot_of(&cluster, leader);
    let bytes = file.read(0, file.length).unwrap();
    start_alone(&mut cluster, away).await;
    let faults = cluster.power(away).faults;
    let (held, before) = (
        faults.hold(Operation::Rename),
        faults.count(Operation::Rename),
    );
    let (bodies, from_here) = mpsc::channel(2);
    for piece in [
        offer(&vote(1_000), &file.meta, file.length),
        chunk(GROUP, 0, &bytes),
    ] {
        bodies.send(piece).await.unwrap();
    }
    let (responses, replies) = mpsc::channel(64);
    let server = cluster.raft(away);
    let mut serving = std::pin::pin!(server.serve_snapshot(route(away), from_here, responses));
    tokio::select! {
        () = &mut serving => panic!("the snapshot was not taken"),
        () = soon("a snapshot that gets its name", || faults.count(Operation::Rename) > before) => {}
    }
    drop((bodies, replies));
    let left = tokio::time::timeout(Duration::from_millis(500), &mut serving).await;
    assert!(
        left.is_err(),
        "the snapshot was abandoned while raft installed it"
    );
    drop(held);
    serving.await;
    let member = &cluster[away];
    let installed = member.counter.numbers();
    assert!(!installed.is_empty() && installed.len() as u64 <= count);
    assert!(member.group.is_running());
}

#[tokio::test]
async fn removing_a_replica_while_its_snapshot_is_written_does_not_stop_the_node() {
    let (cluster, id, _) = Cluster::on_threads(1, |_| {}).await;
    propose(&cluster, id, 0..100).await;
    let power = cluster.power(id);
    let held = power.faults.hold(Operation::Rename);
    let before = power.faults.count(Operation::Rename);
    let group = cluster[id].group.clone();
    let writer = group.clone();
    let writing =
        tokio_util::task::TaskTracker::new().spawn(async move { writer.snapshot(Due::Full).await });
    soon("a snapshot that gets its name", || {
        power.faults.count(Operation::Rename) > before
    })
    .await;
    group.stop().await;
    let store = cluster[id].store.clone();
    let mut removing = std::pin::pin!(store.remove(GROUP, id));
    let early = tokio::time::timeout(Duration::from_millis(500), &mut removing).await;
    assert!(
        early.is_err(),
        "its directory was deleted while the snapshot was written"
    );
    drop(held);
    removing.await.unwrap();
    // The snapshot was written, but Raft had stopped before it could be registered.
    assert!(matches!(
        writing.await.unwrap(),
        Err(SnapshotError::Stopped)
    ));
    assert!(!power.poisoned.load(Ordering::SeqCst));
}
