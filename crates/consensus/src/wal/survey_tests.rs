//! Tests corruption before a durability mark: the affected replicas are identified exactly, the
//! segment is quarantined unchanged, and all other replicas keep their data.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_host::{Disk, Faults, FaultyDisk, MemDisk};

use super::*;
use crate::testing::{self, LOG, bytes_of, damaged, log_options, open_log, sized_entry as entry};
use crate::wal::quarantine::set_aside;

const QUARANTINE_DIR: &str = "/data/quarantine";
const SEGMENT: u64 = 64 << 10;

fn open(disk: &MemDisk, lost: &BTreeSet<u64>) -> Result<Wal, OpenError> {
    let mut options = log_options(SEGMENT);
    options.lost.clone_from(lost);
    open_log(disk.clone(), options)
}

fn commit(wal: &mut Wal, replica: u64, record: Record) {
    testing::commit(wal, replica, vec![record]).unwrap();
}

fn segment_path(number: u64) -> PathBuf {
    segment::path(Path::new(LOG), number)
}

fn scan(disk: &MemDisk) -> Survey {
    survey(disk, Path::new(LOG), &BTreeSet::new()).unwrap()
}

fn quarantine(disk: &dyn Disk, found: &Survey) -> std::io::Result<Vec<PathBuf>> {
    set_aside(disk, Path::new(LOG), Path::new(QUARANTINE_DIR), &found.bad)
}

/// Scans the log, quarantines its corrupt segments, and returns the affected replicas.
fn salvage(disk: &MemDisk) -> BTreeSet<u64> {
    let survey = scan(disk);
    assert!(!survey.bad.is_empty());
    assert!(!quarantine(disk, &survey).unwrap().is_empty());
    survey.suspects.expect("the affected replicas are known")
}

/// Creates a log in which replicas 1 to 5 each have a vote and a contiguous run of entries. Returns
/// the disk and their extents.
fn log_of_five() -> (MemDisk, Vec<(u64, Extent)>) {
    let disk = MemDisk::new();
    let mut wal = open(&disk, &BTreeSet::new()).unwrap();
    for replica in 1..=5 {
        commit(&mut wal, replica, Record::vote(Bytes::from_static(b"vote")));
        for index in 0..6 {
            commit(&mut wal, replica, entry(index, 30));
        }
    }
    wal.mark_durable().unwrap();
    // Commit once more, so that a later mark covers what `mark_durable` wrote.
    commit(&mut wal, 1, entry(6, 1));
    let replicas = wal.replicas().into_iter();
    let extents = replicas.map(|id| (id, wal.extent(id))).collect();
    (disk, extents)
}

#[test]
fn a_corrupt_byte_affects_only_the_replica_of_its_record() {
    let (disk, extents) = log_of_five();
    let good = bytes_of(&disk, &segment_path(1));
    let clean = scan(&disk);
    assert_eq!(
        (clean.bad.len(), clean.suspects),
        (0, Some(BTreeSet::new()))
    );
    let salt = u32::from_le_bytes(good[12..16].try_into().unwrap());
    let mut at = usize::try_from(segment::BODY).unwrap();
    let (mut cases_checked, mut blamed) = (0, BTreeSet::new());
    // Corrupt header and payload bytes of each record before the first roster.
    loop {
        let found = record::decode(&good[at..], salt).unwrap();
        if found.kind == RecordKind::Roster {
            break;
        }
        for byte in [at, at + 5, at + 9, at + found.size() - 1] {
            let bad = damaged(&disk, &segment_path(1), |bytes| bytes[byte] ^= 0x21);
            let suspects = salvage(&bad);
            let own: BTreeSet<u64> = match found.kind == RecordKind::Mark {
                true => BTreeSet::new(),
                false => BTreeSet::from([found.replica]),
            };
            assert!(suspects.is_superset(&own), "byte {byte}: {suspects:?}");
            // A corrupt length or mark also loses the rest of its commit, which is one record here.
            assert!(suspects.len() <= 1, "byte {byte}: {suspects:?}");
            let wal = open(&bad, &suspects).unwrap();
            for (id, extent) in extents.iter().filter(|(id, _)| !suspects.contains(id)) {
                assert_eq!(wal.extent(*id), *extent, "replica {id}, byte {byte}");
            }
            let aside = bytes_of(&bad, &Path::new(QUARANTINE_DIR).join("0000000001.wal"));
            assert_eq!(aside.iter().zip(&good).filter(|(a, b)| a != b).count(), 1);
            blamed.extend(suspects);
            cases_checked += 1;
        }
        at += found.size();
    }
    assert!(cases_checked > 4 * 60, "{cases_checked}");
    assert_eq!(blamed, BTreeSet::from([1, 2, 3, 4, 5]));
}

#[test]
fn a_lost_sector_affects_only_replicas_with_records_in_it() {
    let (disk, extents) = log_of_five();
    let bad = damaged(&disk, &segment_path(1), |bytes| bytes[512..1024].fill(0));
    let suspects = salvage(&bad);
    assert!(!suspects.is_empty() && suspects.len() <= 3, "{suspects:?}");
    let wal = open(&bad, &suspects).unwrap();
    for (id, extent) in extents.iter().filter(|(id, _)| !suspects.contains(id)) {
        assert_eq!(wal.extent(*id), *extent, "replica {id}");
    }
    // The log remains usable, and the quarantined damage is not reported again.
    let mut wal = wal;
    commit(&mut wal, 5, entry(6, 30));
    drop(wal);
    let again = open(&bad, &suspects).unwrap();
    assert_eq!(again.extent(5).last.unwrap().index, 6);
}

#[test]
fn a_corrupt_header_or_trailing_garbage_loses_nothing_but_truncation_does() {
    let disk = MemDisk::new();
    let mut wal = open(&disk, &BTreeSet::new()).unwrap();
    for index in 0..400 {
        commit(&mut wal, 1 + index % 3, entry(index / 3, 300));
    }
    wal.mark_durable().unwrap();
    let read = |wal: &Wal, id| wal.read(id, 0, u64::MAX, usize::MAX).unwrap().len();
    let before: Vec<usize> = (1..=3).map(|id| read(&wal, id)).collect();
    assert!(disk.list(Path::new(LOG)).unwrap().len() > 2);
    for byte in 0..36 {
        let bad = damaged(&disk, &segment_path(2), |bytes| bytes[byte] ^= 0x80);
        assert!(open(&bad, &BTreeSet::new()).is_err(), "byte {byte}");
        assert_eq!(salvage(&bad), BTreeSet::new(), "byte {byte}");
        let wal = open(&bad, &BTreeSet::new()).unwrap();
        let after: Vec<usize> = (1..=3).map(|id| read(&wal, id)).collect();
        assert_eq!(after, before, "byte {byte}");
    }
    let longer = damaged(&disk, &segment_path(2), |bytes| bytes.extend([9; 700]));
    assert_eq!(salvage(&longer), BTreeSet::new());
    open(&longer, &BTreeSet::new()).unwrap();
    let short = damaged(&disk, &segment_path(2), |bytes| {
        bytes.truncate(bytes.len() - 3_000);
    });
    let suspects = salvage(&short);
    assert_eq!(suspects, BTreeSet::from([1, 2, 3]));
    open(&short, &suspects).unwrap();
}

/// Opens a log whose segments fit large records.
fn open_long(disk: &MemDisk) -> Wal {
    open_log(disk.clone(), log_options(8 << 20)).unwrap()
}

/// Commits many entries in one job, as a replica does when it catches up.
fn commit_all(wal: &mut Wal, replica: u64, count: u64) {
    let missed = (0..count).map(|index| entry(index, 1_000)).collect();
    testing::commit(wal, replica, missed).unwrap();
}

fn suspects_of(disk: &MemDisk, damage: impl FnOnce(&mut Vec<u8>)) -> Option<BTreeSet<u64>> {
    let bad = damaged(disk, &segment_path(1), damage);
    let found = scan(&bad);
    assert!(!found.bad.is_empty());
    found.suspects
}

#[test]
fn the_affected_replica_is_identified_in_large_commits_and_records() {
    let disk = MemDisk::new();
    let mut wal = open_long(&disk);
    // The very first record is large too.
    commit(&mut wal, 1, entry(0, 2 << 20));
    commit_all(&mut wal, 2, 2_000);
    commit(&mut wal, 3, entry(0, 2 << 20));
    commit(&mut wal, 1, entry(1, 30));
    commit(&mut wal, 1, entry(2, 30));
    for (byte, whose) in [(1_000, 1), (2_400_000, 2), (3_500_000, 2), (5_000_000, 3)] {
        let suspects = suspects_of(&disk, |bytes| bytes[byte] ^= 0x21);
        assert_eq!(suspects, Some(BTreeSet::from([whose])), "byte {byte}");
    }
}

#[test]
fn an_idle_log_identifies_the_replicas_for_any_lost_sector() {
    let disk = MemDisk::new();
    let mut wal = open_long(&disk);
    let count = 40;
    commit_all(&mut wal, 2, count);
    wal.mark_durable().unwrap();
    let end = usize::try_from(count * 1_000).unwrap();
    for lost in (64..end).step_by(512) {
        let suspects = suspects_of(&disk, |bytes| bytes[lost..lost + 512].fill(0));
        assert_eq!(suspects, Some(BTreeSet::from([2])), "byte {lost}");
    }
}

#[test]
fn affected_replicas_are_unknown_without_a_roster() {
    let disk = MemDisk::new();
    let mut wal = open(&disk, &BTreeSet::new()).unwrap();
    for index in 0..20 {
        commit(&mut wal, 1, entry(index, 30));
    }
    let assert_unknown = |damage: fn(&mut Vec<u8>)| {
        let bad = damaged(&disk, &segment_path(1), damage);
        let found = scan(&bad);
        assert_eq!((found.bad.len(), found.suspects), (1, None));
    };
    // The log never became idle and is too short, so no roster follows these records.
    assert_unknown(|bytes| bytes[600] ^= 1);
    // Truncation removes all marks, but the segment must still be reported as corrupt.
    assert_unknown(|bytes| bytes.truncate(100));
    assert_unknown(Vec::clear);
}

#[test]
fn a_header_with_a_valid_checksum_and_an_impossible_length_is_corrupt() {
    let (disk, _) = log_of_five();
    for length in [0, segment::BODY - 1, u64::MAX] {
        let bad = damaged(&disk, &segment_path(1), |bytes| {
            bytes[24..32].copy_from_slice(&length.to_le_bytes());
            let checksum = crc32c::crc32c(&bytes[..32]);
            bytes[32..36].copy_from_slice(&checksum.to_le_bytes());
        });
        let found = scan(&bad);
        assert_eq!(found.bad[0].what, "the header has an impossible length");
        assert_eq!(found.suspects, None);
    }
}

#[test]
fn an_interrupted_quarantine_completes_on_restart() {
    let (disk, _) = log_of_five();
    for operation in testing::WRITES {
        for nth in 1..=4 {
            let bad = damaged(&disk, &segment_path(1), |bytes| bytes[700] ^= 1);
            let found = scan(&bad);
            let faults = Faults::default();
            let faulty = FaultyDisk::new(Arc::new(bad.clone()), faults.clone());
            faults.fail(operation, nth, std::io::ErrorKind::StorageFull);
            let done = quarantine(&faulty, &found);
            let suspects = found.suspects.unwrap();
            if done.is_err() && open(&bad, &suspects).is_err() {
                // The log is unchanged, so the next start quarantines the segment.
                assert_eq!(salvage(&bad), suspects);
            }
            let wal = open(&bad, &suspects).unwrap();
            assert_eq!(
                wal.replicas().len(),
                5 - suspects.len(),
                "{operation:?} {nth}"
            );
        }
    }
}
