//! Tests reading, recovery and reclaiming. A torn tail is cut, and corruption before a durability
//! mark is an error.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_host::{Disk, Faults, FaultyDisk, MemDisk, Operation};

use super::*;
use crate::testing::{LOG, at, bytes_of, commit, damaged, log_options, open_log};

const SEGMENT: u64 = 4096;

fn open(disk: impl Disk) -> Result<Wal, OpenError> {
    open_log(disk, log_options(SEGMENT))
}

/// Opens a new log that reads all written entries from its disk.
fn open_uncached() -> Wal {
    let mut options = log_options(SEGMENT);
    options.cache_bytes = 0;
    open_log(MemDisk::new(), options).unwrap()
}

/// Opens a new log with the entries `0..count` of replica 1, and returns it with its disk.
fn with_entries(count: u64) -> (Wal, MemDisk) {
    let disk = MemDisk::new();
    let mut wal = open(disk.clone()).unwrap();
    commit(&mut wal, 1, entries(1, 0..count)).unwrap();
    (wal, disk)
}

fn entry(term: u64, index: u64) -> Record {
    Record::entry(
        term,
        index,
        1,
        Bytes::from(format!("entry {index} of term {term}")),
    )
}

fn entries(term: u64, indexes: std::ops::Range<u64>) -> Vec<Record> {
    indexes.map(|index| entry(term, index)).collect()
}

/// Returns the index and term of every entry, and verifies each payload.
fn read(wal: &Wal, replica: u64) -> Vec<(u64, u64)> {
    let found = wal.read(replica, 0, u64::MAX, usize::MAX).unwrap();
    for read in &found {
        assert_eq!(read.payload, entry(read.term, read.index).payload);
    }
    found
        .into_iter()
        .map(|read| (read.index, read.term))
        .collect()
}

/// Returns a copy of `disk` in which one file has the contents `bytes`.
fn copy_with(disk: &MemDisk, changed: &Path, bytes: &[u8]) -> MemDisk {
    damaged(disk, changed, |old| *old = bytes.to_vec())
}

/// Returns the offset of a segment's last durability mark.
fn last_mark(bytes: &[u8]) -> usize {
    let salt = u32::from_le_bytes(bytes[12..16].try_into().unwrap());
    record::marks(bytes, salt).last().unwrap().0
}

fn first() -> PathBuf {
    segment::path(Path::new(LOG), 1)
}

#[test]
fn staged_entries_are_read_before_they_are_written_and_from_disk_when_not_cached() {
    let mut wal = open_uncached();
    let mut job = Job::new(1, entries(1, 0..200));
    wal.stage(&mut job);
    assert_eq!(read(&wal, 1).len(), 200);
    wal.commit(&[job]).unwrap();
    let all: Vec<(u64, u64)> = (0..200).map(|index| (index, 1)).collect();
    assert_eq!(read(&wal, 1), all);
    assert_eq!(wal.read(1, 5, 100, 1).unwrap().len(), 1);
    assert_eq!(wal.read(1, 5, 9, usize::MAX).unwrap().len(), 4);
}

#[test]
fn several_groups_share_one_sync() {
    let faults = Faults::default();
    let mut wal = open(FaultyDisk::new(Arc::new(MemDisk::new()), faults.clone())).unwrap();
    let jobs: Vec<Job> = (1..=16)
        .map(|replica| {
            let mut job = Job::new(replica, entries(1, 0..2));
            wal.stage(&mut job);
            job
        })
        .collect();
    let calls = || [Operation::Sync, Operation::Write].map(|call| faults.count(call));
    let before = calls();
    wal.commit(&jobs).unwrap();
    assert_eq!(calls(), before.map(|count| count + 1));
}

#[test]
fn a_torn_tail_is_cut_at_any_byte() {
    let (mut wal, disk) = with_entries(5);
    let before = bytes_of(&disk, &first());
    commit(&mut wal, 1, entries(1, 5..8)).unwrap();
    let after = bytes_of(&disk, &first());
    let start = before.iter().rposition(|byte| *byte != 0).unwrap();
    let end = after.iter().rposition(|byte| *byte != 0).unwrap();
    assert!(end - start > 3 * 40);
    for cut in start + 1..=end {
        // Try three cases: the log ends at this byte, only this byte is corrupt, or only the bytes
        // before it are lost.
        let mut short = after.clone();
        short[cut..].fill(0);
        let mut bad = after.clone();
        bad[cut] ^= 0x10;
        let mut hole = after.clone();
        hole[start + 1..cut].fill(0);
        for torn in [short, bad, hole] {
            let torn_disk = copy_with(&disk, &first(), &torn);
            let mut wal = open(torn_disk.clone()).unwrap();
            let kept = read(&wal, 1);
            assert!(kept.len() >= 5, "cut at {cut} lost a durable entry");
            assert!(
                kept.iter()
                    .enumerate()
                    .all(|(n, (index, _))| n as u64 == *index)
            );
            // The discarded records do not reappear after a new write.
            let next = kept.len() as u64;
            commit(&mut wal, 1, vec![entry(2, next)]).unwrap();
            let again = read(&open(torn_disk).unwrap(), 1);
            assert_eq!(again.len(), kept.len() + 1);
            assert_eq!(again.last(), Some(&(next, 2)));
        }
    }
}

#[test]
fn intact_records_after_a_torn_one_are_not_recovered() {
    let (mut wal, disk) = with_entries(5);
    commit(&mut wal, 1, entries(1, 5..9)).unwrap();
    // The first of the last commit's four entries is corrupt, and the others are intact.
    let mut torn = bytes_of(&disk, &first());
    let size = entry(1, 5).size();
    let end = torn.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    torn[end - 3 * size - 1] ^= 1;
    let disk = copy_with(&disk, &first(), &torn);
    let mut wal = open(disk.clone()).unwrap();
    assert_eq!(read(&wal, 1).len(), 5);
    // Size this entry so that, with its mark, it ends where the last old entry began.
    let opened = bytes_of(&disk, &first());
    let next = opened.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    let payload = vec![7; end - size - next - 2 * record::HEAD];
    commit(
        &mut wal,
        1,
        vec![Record::entry(2, 5, 1, Bytes::from(payload))],
    )
    .unwrap();
    assert_eq!(open(disk).unwrap().extent(1).last, Some(at(2, 5)));
}

#[test]
fn a_flipped_bit_before_a_mark_is_refused_and_reported() {
    let (mut wal, disk) = with_entries(3);
    wal.mark_durable().unwrap();
    let good = bytes_of(&disk, &first());
    let end = good.iter().rposition(|byte| *byte != 0).unwrap();
    let last_mark = last_mark(&good);
    let mut refused = 0;
    for byte in usize::try_from(segment::BODY).unwrap()..end - 8 {
        let mut bad = good.clone();
        bad[byte] ^= 1;
        let copy = copy_with(&disk, &first(), &bad);
        match open(copy.clone()) {
            Err(OpenError::Corrupt { path, offset, .. }) => {
                assert_eq!(path, first());
                assert!(offset <= byte as u64);
                assert_eq!(
                    bytes_of(&copy, &first()),
                    bad,
                    "a refused log is left as it is"
                );
                refused += 1;
            }
            Err(other) => panic!("{other}"),
            // Only the last mark is not covered by a later one.
            Ok(wal) => {
                assert!(byte >= last_mark, "byte {byte} of {last_mark}");
                assert_eq!(read(&wal, 1).len(), 3);
            }
        }
    }
    assert!(refused > 3 * 40);
}

#[test]
fn a_segment_that_is_missing_or_whose_head_is_bad_is_refused() {
    let disk = MemDisk::new();
    let mut wal = open(disk.clone()).unwrap();
    for index in 0..200 {
        commit(&mut wal, 1, vec![entry(1, index)]).unwrap();
    }
    let second = segment::path(Path::new(LOG), 2);
    // Flip a bit in the header, and in the body of a full segment.
    for byte in [9, 2_000] {
        let refused = open(damaged(&disk, &second, |bytes| bytes[byte] ^= 4));
        assert!(matches!(refused, Err(OpenError::Corrupt { path, .. }) if path == second));
    }

    disk.remove(&second).unwrap();
    assert!(matches!(open(disk), Err(OpenError::Corrupt { .. })));
}

#[test]
fn after_a_failed_commit_no_other_is_accepted() {
    for operation in [
        Operation::Write,
        Operation::Sync,
        Operation::Rename,
        Operation::Create,
    ] {
        let faults = Faults::default();
        let mut wal = open(FaultyDisk::new(Arc::new(MemDisk::new()), faults.clone())).unwrap();
        faults.fail(operation, 1, io::ErrorKind::StorageFull);
        // These entries do not fit in one segment, so the commit also creates a file.
        commit(&mut wal, 1, entries(1, 0..200)).unwrap_err();
        let refused = commit(&mut wal, 2, entries(1, 0..1)).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "the log failed earlier",
            "{operation:?}"
        );
    }
}

#[test]
fn recovery_rewrites_the_bytes_that_it_verified_without_rereading_them() {
    let (_, below) = with_entries(5);
    let faults = Faults::default();
    // Recovery reads the segment's header and then the whole segment, and must not read again.
    faults.fail(Operation::Read, 3, io::ErrorKind::Other);
    let wal = open(FaultyDisk::new(Arc::new(below), faults.clone())).unwrap();
    faults.clear_failures();
    assert_eq!(read(&wal, 1).len(), 5);
}

#[test]
fn unneeded_segments_are_deleted_and_idle_replicas_do_not_retain_them() {
    let disk = MemDisk::new();
    let mut wal = open(disk.clone()).unwrap();
    // An idle replica has one record of each kind, all in the first segment.
    let vote = Record::vote(Bytes::from_static(b"idle"));
    let purge = Record::new(RecordKind::Purge, 1, 3);
    commit(&mut wal, 9, vec![vote, purge, entry(1, 4)]).unwrap();
    for index in 0..1000 {
        commit(&mut wal, 1, vec![entry(1, index)]).unwrap();
        if index % 10 == 0 && index > 20 {
            commit(
                &mut wal,
                1,
                vec![Record::new(RecordKind::Purge, 1, index - 20)],
            )
            .unwrap();
        }
        wal.reclaim(|| true).unwrap();
    }
    let segments = disk.list(Path::new(LOG)).unwrap().len();
    assert!(segments <= 3, "{segments} segments are left");
    for wal in [wal, open(disk.clone()).unwrap()] {
        assert_eq!(read(&wal, 1).first(), Some(&(971, 1)));
        assert_eq!(read(&wal, 1).len(), 29);
        assert_eq!(read(&wal, 9), vec![(4, 1)]);
        assert_eq!(wal.extent(9).vote.as_deref(), Some(&b"idle"[..]));
        assert_eq!(wal.extent(9).purged, Some(at(1, 3)));
    }
    let mut wal = open(disk.clone()).unwrap();
    commit(&mut wal, 9, vec![Record::new(RecordKind::Removal, 0, 0)]).unwrap();
    assert_eq!(open(disk).unwrap().replicas(), vec![1]);
}

#[test]
fn a_segment_is_kept_while_its_purge_is_not_durable() {
    let (mut wal, disk) = with_entries(200);
    let mut purge = Job::new(1, vec![Record::new(RecordKind::Purge, 1, 190)]);
    wal.stage(&mut purge);
    wal.reclaim(|| true).unwrap();
    assert_eq!(read(&open(disk.clone()).unwrap(), 1).len(), 200);
    wal.commit(&[purge]).unwrap();
    wal.reclaim(|| true).unwrap();
    assert_eq!(read(&open(disk).unwrap(), 1).len(), 9);
}

#[test]
fn an_entry_is_not_read_from_the_location_of_another() {
    let mut wal = open_uncached();
    commit(&mut wal, 1, entries(1, 0..2)).unwrap();
    {
        let mut index = wal.index().lock();
        let slots = &mut index.replicas.get_mut(&1).unwrap().slots;
        let other = slots.get(0).unwrap().place().unwrap();
        *slots.get_mut(1).unwrap() = super::slot::Slot::written(1, other);
    }
    assert!(wal.read(1, 0, 1, usize::MAX).is_ok());
    assert!(wal.read(1, 1, 2, usize::MAX).is_err());
}
