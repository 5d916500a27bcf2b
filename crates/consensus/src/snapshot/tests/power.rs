//! Cuts the power at every disk call while a node starts, writes a snapshot, purges its log and
//! receives a snapshot. Whichever unsynced changes survive, it must restart with everything that it
//! acknowledged.

use std::ops::RangeInclusive;

use fanfare_host::{JournalDisk, MemDisk, SeededRng};
use openraft::EntryPayload;

use super::*;
use crate::storage::LogStore;
use crate::testing::{Counter, Numbers, open_store, power_cut_outcomes, setting};

/// The maximum number of outcomes tried for each power cut.
const MAX_OUTCOMES: usize = 6;

/// Returns the numbers that a replica recovers from this disk, from its snapshot and the log after
/// it.
async fn begins_with(disk: MemDisk, id: ReplicaId) -> Vec<u64> {
    let store = open_store(&disk).expect("a store that opens");
    assert_eq!(store.lost(), []);
    let mut numbers = Vec::new();
    if store.holds(GROUP, id).unwrap() {
        let snapshots = store.snapshots(GROUP, id).expect("good snapshots");
        let mut from = 0;
        if let Some(file) = snapshots.current() {
            let mut counter = Counter::default();
            file.restore(&mut counter).unwrap();
            numbers = counter.numbers();
            from = file.meta.last_log_id.unwrap().index + 1;
        }
        let purged = store.log().extent(id.0).purged.map(|at| at.index + 1);
        assert!(
            purged.unwrap_or(0) <= from,
            "no snapshot has what is purged"
        );
        let log = LogStore::<Counter>::new(store.log().clone(), id.0);
        let entries = log.read_blocking(from, u64::MAX, usize::MAX).unwrap();
        for (index, entry) in (from..).zip(entries) {
            assert_eq!(entry.log_id.index, index, "a hole in the log");
            if let EntryPayload::Normal(mut encoded) = entry.payload {
                numbers.push(**encoded.parse(&Numbers).unwrap());
            }
        }
    }
    store.close().await;
    numbers
}

/// Cuts the power at each of `calls`. For each call, `had` returns how many numbers were
/// acknowledged and how many may have been written.
async fn cut_everywhere(
    disk: &JournalDisk,
    id: ReplicaId,
    calls: RangeInclusive<usize>,
    had: impl Fn(usize) -> (u64, u64),
) {
    let rng = SeededRng::new(7);
    let max_outcomes = MAX_OUTCOMES * usize::try_from(setting("FANFARE_CRASH_SEEDS", 1)).unwrap();
    let (mut cuts, mut disks) = (0, 0);
    for call in calls {
        let cut = disk.cut(call);
        let (least, all) = had(call);
        cuts += 1;
        for mut ending in power_cut_outcomes(cut.open(), max_outcomes, &rng) {
            disks += 1;
            let found = begins_with(cut.disk(&mut ending), id).await;
            let count = found.len() as u64;
            let fits = found == numbers(count) && (least..=all).contains(&count);
            assert!(
                fits,
                "call {call}: {found:?}, acked {least} of {all}, after\n{}",
                disk.describe_calls(call, 20)
            );
        }
    }
    println!("{cuts} power cuts, {disks} disks");
}

#[tokio::test]
async fn the_power_may_go_off_at_any_call_of_bootstrap_and_snapshots() {
    // Only a log with threads creates its next segment in advance.
    let (cluster, id, _) = Cluster::on_threads(1, |_| {}).await;
    let disk = cluster.power(id).journal;
    // Each round records the call counts before its proposals and after their acknowledgements, and
    // the count of numbers.
    let mut rounds = vec![(0, 0, 0)];
    let mut count = 0;
    for round in 0..6 {
        let before = disk.calls();
        propose(&cluster, id, count..count + 40).await;
        count += 40;
        rounds.push((before, disk.calls(), count));
        if round % 2 == 1 {
            let had = purged(&cluster, id).unwrap_or(0);
            compact(&cluster, id, had).await;
        }
    }
    let had = |call| {
        let acked = rounds.iter().rfind(|(_, acked, _)| *acked <= call);
        let begun = rounds.iter().rfind(|(before, ..)| *before <= call);
        (
            acked.map_or(0, |round| round.2),
            begun.map_or(0, |round| round.2),
        )
    };
    cut_everywhere(&disk, id, 0..=disk.calls(), had).await;
}

#[tokio::test(start_paused = true)]
async fn the_power_may_go_off_at_any_call_of_installing_a_snapshot() {
    let (mut cluster, leader, away, count) = one_left_behind().await;
    cluster.start(away).await;
    cluster[away].holds(&numbers(count)).await;
    let disk = cluster.power(away).journal;
    let installed = disk.calls();
    propose(&cluster, leader, count..count + 20).await;
    cluster[away].holds(&numbers(count + 20)).await;
    let had = |call| (if call < installed { 10 } else { count }, count + 20);
    cut_everywhere(&disk, away, 0..=disk.calls(), had).await;
}
