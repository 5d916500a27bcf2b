//! Tests data directories with a missing, stale or foreign part, and stores that have no markers
//! yet.

use std::sync::Arc;

use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId};
use fanfare_host::{Disk, JournalDisk, MemDisk, Open, SeededRng};

use super::*;
use crate::testing::{
    DIR, GROUP, append, files_below, inline, open_store, open_store_on, power_cut_outcomes,
    put_file,
};
use crate::wal::{Record, RecordKind};
use crate::{LogPosition, OpenError};

const REPLICA: ReplicaId = ReplicaId(7);

fn dir(part: &str) -> PathBuf {
    Path::new(DIR).join(part)
}

/// Simulates a node start on `disk`, and returns the last log position of its replica.
async fn start(disk: &MemDisk) -> Result<Option<LogPosition>, StoreMismatch> {
    let store = match open_store(disk) {
        Err(OpenError::StoreMismatch(why)) => return Err(why),
        opened => opened.unwrap(),
    };
    let marker = match Identity::read(disk, Path::new(DIR)) {
        Ok(marker) => marker,
        Err(_) => Identity::create(disk, Path::new(DIR), ClusterId(1), NodeId(2), DiskId(3))?,
    };
    let checked = store.check(&marker);
    let last = store.last_entry(REPLICA);
    if checked.is_ok() {
        store.sign(&marker.next())?;
        marker.next_generation(disk, Path::new(DIR))?;
        let at = last.map_or(0, |last| last.index + 1);
        let entry = Record::entry(1, at, 1, vec![b'x'; 50].into());
        assert!(append(&store, REPLICA.0, vec![entry]).await);
        drop(store.snapshots(GROUP, REPLICA).unwrap());
    }
    store.close().await;
    checked.map(|_| last)
}

fn at(index: u64) -> Option<LogPosition> {
    Some(crate::testing::at(1, index))
}

fn remove(disk: &dyn Disk, part: &str) {
    for (path, _) in files_below(disk, &dir(part)) {
        disk.remove(&path).unwrap();
    }
    for home in disk.list(&dir(part)).unwrap() {
        disk.remove_dir(&home).unwrap();
    }
    disk.remove_dir(&dir(part)).unwrap();
}

/// Replaces the contents of `part` with the saved files.
fn restore(disk: &dyn Disk, part: &str, kept: &[(PathBuf, Vec<u8>)]) {
    remove(disk, part);
    for (path, bytes) in kept {
        put_file(disk, path, bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_log_is_detected_and_accepted_once_restored() {
    let disk = MemDisk::new();
    assert_eq!(start(&disk).await.unwrap(), None);
    assert_eq!(start(&disk).await.unwrap(), at(0));
    let log = files_below(&disk, &dir("log"));
    remove(&disk, "log");
    for _ in 0..2 {
        let gone = start(&disk).await.unwrap_err();
        assert!(matches!(gone, StoreMismatch::LogGone { .. }), "{gone}");
        assert!(
            disk.list(&dir("log")).is_err(),
            "something was created there"
        );
    }
    // This is what a mount point looks like without the right volume.
    disk.create_dir_all(&dir("log")).unwrap();
    disk.create_dir_all(&dir("log/lost+found")).unwrap();
    let gone = start(&disk).await.unwrap_err();
    assert!(gone.to_string().contains("mount that"), "{gone}");
    restore(&disk, "log", &log);
    assert_eq!(start(&disk).await.unwrap(), at(1));
}

#[tokio::test(start_paused = true)]
async fn an_older_copy_of_the_log_is_rejected() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    let old = files_below(&disk, &dir("log"));
    start(&disk).await.unwrap();
    let new = files_below(&disk, &dir("log"));
    restore(&disk, "log", &old);
    let older = start(&disk).await.unwrap_err();
    let (first, second) = (Generation(1), Generation(2));
    assert!(
        matches!(older, StoreMismatch::LogOlder { found, known, .. } if (found, known) == (first, second)),
        "{older}"
    );
    restore(&disk, "log", &new);
    assert_eq!(start(&disk).await.unwrap(), at(1));
}

#[tokio::test(start_paused = true)]
async fn a_recreated_log_is_rejected() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    let other = MemDisk::new();
    open_store(&other).unwrap().close().await;
    restore(&disk, "log", &files_below(&other, &dir("log")));
    let gone = start(&disk).await.unwrap_err();
    assert!(matches!(gone, StoreMismatch::LogGone { .. }), "{gone}");
}

#[tokio::test(start_paused = true)]
async fn files_of_another_node_are_reported() {
    let (disk, other) = (MemDisk::new(), MemDisk::new());
    start(&disk).await.unwrap();
    Identity::create(&other, Path::new(DIR), ClusterId(1), NodeId(9), DiskId(4)).unwrap();
    let theirs = Identity::read(&other, Path::new(DIR)).unwrap();
    for part in ["log", "replicas"] {
        let own = files_below(&disk, &dir(part));
        theirs.put(&disk, &dir(part)).unwrap();
        let foreign = start(&disk).await.unwrap_err();
        assert!(
            matches!(
                foreign,
                StoreMismatch::Foreign {
                    node: NodeId(9),
                    ..
                }
            ),
            "{foreign}"
        );
        restore(&disk, part, &own);
    }
    start(&disk).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn missing_replica_directories_are_reported_if_the_log_needs_them() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    remove(&disk, "replicas");
    assert_eq!(
        start(&disk).await.unwrap(),
        at(0),
        "the log has all entries"
    );
    let store = open_store(&disk).unwrap();
    let purge = Record::new(RecordKind::Purge, 1, 0);
    assert!(append(&store, REPLICA.0, vec![purge]).await);
    store.close().await;
    let kept = files_below(&disk, &dir("replicas"));
    remove(&disk, "replicas");
    let gone = start(&disk).await.unwrap_err();
    assert!(
        matches!(gone, StoreMismatch::ReplicasGone { count: 1, .. }),
        "{gone}"
    );
    disk.create_dir_all(&dir("replicas").join(crate::dirs::name(GROUP, REPLICA)))
        .unwrap();
    for (path, bytes) in kept {
        put_file(&disk, &path, &bytes);
    }
    assert_eq!(start(&disk).await.unwrap(), at(1));
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_marker_loses_no_data() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    for part in ["log", "replicas"] {
        let path = crate::identity::path(&dir(part));
        let file = disk.open(&path, Open::Write).unwrap();
        file.write_all_at(&[0xFF], 30).unwrap();
    }
    assert_eq!(start(&disk).await.unwrap(), at(0));
}

/// Earlier releases wrote only the top-level marker.
#[tokio::test(start_paused = true)]
async fn missing_inner_markers_are_written_despite_a_power_cut_at_any_point() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    for part in ["log", "replicas"] {
        disk.remove(&crate::identity::path(&dir(part))).unwrap();
    }
    let journal = JournalDisk::new(Arc::new(inline(&disk)), Path::new("/")).unwrap();
    let store = open_store_on(&journal).unwrap();
    let marker = Identity::read(&journal, Path::new(DIR)).unwrap();
    assert_eq!(store.check(&marker).unwrap(), None);
    store.sign(&marker.next()).unwrap();
    marker.next_generation(&journal, Path::new(DIR)).unwrap();
    store.close().await;
    let rng = SeededRng::new(3);
    let mut disks = 0;
    for call in 0..=journal.calls() {
        let cut = journal.cut(call);
        for mut ending in power_cut_outcomes(cut.open(), 16, &rng) {
            let left = cut.disk(&mut ending);
            let when = format!(
                "cut at call {call} after\n{}",
                journal.describe_calls(call, 12)
            );
            let found = start(&left).await;
            assert!(
                matches!(&found, Ok(last) if *last == at(0)),
                "{found:?}, {when}"
            );
            assert_eq!(start(&left).await.unwrap(), at(1), "{when}");
            disks += 1;
        }
    }
    println!("{disks} disks");
}
