//! Tests that erasing removes purged entries from the disk, and keeps all others.

use std::path::Path;
use std::sync::Arc;

use fanfare_host::{Disk as _, Faults, FaultyDisk, MemDisk, Open, Operation};

use super::record::{Record, RecordKind};
use super::{Job, ReadPurpose, segment};
use crate::Store;
use crate::testing::{LOG, append, bytes_of, files_below, open_store, open_store_on, soon};

fn entry(index: u64, text: &'static str) -> Record {
    Record::entry(1, index, 1, text.into())
}

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    let mut windows = bytes.windows(text.len());
    windows.position(|window| window == text.as_bytes())
}

fn is_on_disk(disk: &MemDisk, text: &str) -> bool {
    let files = files_below(disk, Path::new(LOG));
    files.iter().any(|(_, bytes)| find(bytes, text).is_some())
}

async fn payloads(store: &Store, replica: u64, from: u64, to: u64) -> Vec<bytes::Bytes> {
    let read = store
        .log()
        .read(replica, from, to, usize::MAX, ReadPurpose::Apply);
    let entries = read.await.unwrap().into_iter();
    entries.map(|entry| entry.payload).collect()
}

/// Returns a store in which replica 1 has purged the entry `secret`, and replica 2 is idle.
async fn with_a_purged_entry(disk: &MemDisk) -> Store {
    let store = open_store(disk).unwrap();
    assert!(append(&store, 2, vec![entry(0, "of the idle replica")]).await);
    assert!(
        append(
            &store,
            1,
            vec![entry(0, "secret"), entry(1, "still needed")]
        )
        .await
    );
    assert!(append(&store, 1, vec![Record::new(RecordKind::Purge, 1, 0)]).await);
    store
}

#[tokio::test(start_paused = true)]
async fn purged_entries_are_erased_and_the_others_survive_a_restart() {
    let disk = MemDisk::new();
    let store = with_a_purged_entry(&disk).await;
    store.log().roll().await.unwrap();
    assert!(append(&store, 1, vec![entry(2, "in the second segment")]).await);
    let boundary = store.log().roll().await.unwrap();
    assert!(store.log().erase_below(boundary).await.unwrap());
    assert!(store.log().segment_numbers().0 >= boundary);
    assert!(!is_on_disk(&disk, "secret"));
    store.close().await;

    let store = open_store(&disk).unwrap();
    let kept = ["still needed", "in the second segment"];
    assert_eq!(payloads(&store, 1, 1, 3).await, kept);
    assert_eq!(payloads(&store, 2, 0, 1).await, ["of the idle replica"]);
}

#[tokio::test(start_paused = true)]
async fn the_current_segment_is_erased_only_after_a_roll() {
    let disk = MemDisk::new();
    let store = with_a_purged_entry(&disk).await;
    let (_, current) = store.log().segment_numbers();
    assert!(!store.log().erase_below(current + 1).await.unwrap());
    assert!(is_on_disk(&disk, "secret"));
    assert_eq!(store.log().roll().await.unwrap(), current + 1);
    assert!(store.log().erase_below(current + 1).await.unwrap());
    assert!(!is_on_disk(&disk, "secret"));
}

#[tokio::test(start_paused = true)]
async fn a_segment_with_an_unreadable_live_record_is_kept_and_reported() {
    let disk = MemDisk::new();
    with_a_purged_entry(&disk).await.close().await;
    // Without a cache, the damaged record has no other copy.
    let options = crate::StoreOptions {
        cache_bytes: 0,
        ..crate::testing::options()
    };
    let (shared, never) = (std::sync::Arc::new(disk.clone()), crate::testing::never());
    let store = Store::open(shared, crate::testing::DIR, options, never).unwrap();
    let path = segment::path(Path::new(LOG), store.log().segment_numbers().0);
    let at = find(&bytes_of(&disk, &path), "still needed").unwrap();
    let file = disk.open(&path, Open::Write).unwrap();
    file.write_all_at(b"overwritten", at as u64).unwrap();
    let boundary = store.log().roll().await.unwrap();
    assert!(!store.log().erase_below(boundary).await.unwrap());
    assert!(disk.open(&path, Open::Read).is_ok());
}

#[tokio::test]
async fn a_purge_during_an_erasure_is_not_mistaken_for_damage() {
    let (disk, faults) = (MemDisk::new(), Faults::default());
    // Only the writer's syncs count, and not those that create the third segment.
    let faulty = FaultyDisk::of(Arc::new(disk.clone()), "0000000002.wal", faults.clone());
    let store = open_store_on(&faulty).unwrap();
    assert!(append(&store, 1, vec![entry(0, "secret")]).await);
    let boundary = store.log().roll().await.unwrap();
    let syncs = faults.count(Operation::Sync);
    let stalled = faults.hold(Operation::Sync);
    let purge = async {
        soon("a sync", || faults.count(Operation::Sync) > syncs).await;
        let mut job = Job::new(1, vec![Record::new(RecordKind::Purge, 1, 0)]);
        job.urgent = false;
        store.log().submit(job).await.unwrap();
        drop(stalled);
    };
    let (erased, ()) = tokio::join!(store.log().erase_below(boundary), purge);
    assert!(erased.unwrap());
    store.close().await;
    assert!(!is_on_disk(&disk, "secret"));
}
