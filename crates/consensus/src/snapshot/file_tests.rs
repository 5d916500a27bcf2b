//! Tests snapshot files: a flipped or missing byte is detected, an earlier snapshot never replaces
//! a later one, and a full volume fails only the snapshot.

use fanfare_host::{Faults, FaultyDisk, MemDisk, Open, Operation, Space};

use super::*;
use crate::disk::is_full;
use crate::testing::{Counter, DIR, at, bytes_of, damaged, open_snapshots as open};
use crate::{Reserve, StateMachine as _};

fn write(snapshots: &Snapshots, index: u64) -> io::Result<SnapshotFile> {
    let meta = SnapshotMeta {
        last_log_id: Some(crate::raft_types::log_id(at(1, index))),
        last_membership: crate::raft_types::StoredMembership::default(),
    };
    let mut state = Counter::of(0..=index).freeze();
    snapshots.write(&meta, state.as_mut(), WriteSpeed::Throttled)
}

fn names(disk: &dyn Disk) -> Vec<PathBuf> {
    disk.list(Path::new(DIR)).unwrap()
}

#[test]
fn a_snapshot_with_a_flipped_or_missing_byte_is_refused_and_stays() {
    let disk = MemDisk::new();
    let snapshots = open(&disk).unwrap();
    let written = write(&snapshots, 9).unwrap();
    assert_eq!(written.blocks().unwrap().count(), 4);
    let path = names(&disk).pop().unwrap();
    let file = disk.open(&path, Open::Write).unwrap();
    let good = bytes_of(&disk, &path);
    for byte in 0..good.len() {
        let mut bad = good.clone();
        bad[byte] ^= 0x40;
        file.write_all_at(&bad, 0).unwrap();
        assert!(open(&disk).is_err(), "byte {byte} flipped");
        assert!(written.verify().is_err() || (12..20).contains(&byte));
        file.write_all_at(&good, 0).unwrap();
        let short = damaged(&disk, &path, |bytes| bytes.truncate(byte));
        assert!(open(&short).is_err(), "cut at {byte}");
    }
    let found = open(&disk).unwrap().current().unwrap();
    assert_eq!(
        (found.meta, found.length),
        (written.meta, good.len() as u64)
    );
    assert_eq!(names(&disk), [path]);
}

fn decode(bytes: &[u8], chunk_len: usize) -> io::Result<Vec<Bytes>> {
    let (mut decoder, mut blocks) = (SnapshotDecoder::default(), Vec::new());
    for chunk in bytes.chunks(chunk_len) {
        decoder.push(chunk);
        while let Some(block) = decoder.next_block()? {
            blocks.push(block);
        }
    }
    decoder.finish().map(|()| blocks)
}

#[test]
fn a_snapshot_in_chunks_has_the_same_blocks_and_is_checked_as_strictly() {
    let written = write(&open(&MemDisk::new()).unwrap(), 9).unwrap();
    let blocks: Vec<_> = written.blocks().unwrap().map(Result::unwrap).collect();
    let good = written.read(0, u64::MAX).unwrap().to_vec();
    for byte in 0..good.len() {
        assert_eq!(decode(&good, byte + 1).unwrap(), blocks);
        let mut bad = good.clone();
        bad[byte] ^= 0x40;
        assert!(decode(&bad, 7).is_err(), "byte {byte} flipped");
        assert!(decode(&good[..byte], 7).is_err(), "cut at {byte}");
    }
    assert!(decode(&[&good[..], &[0]].concat(), 7).is_err());
}

#[test]
fn only_the_latest_snapshot_is_kept_and_an_older_one_cannot_replace_it() {
    let disk = MemDisk::new();
    let snapshots = open(&disk).unwrap();
    let old = write(&snapshots, 3).unwrap();
    let new = write(&snapshots, 9).unwrap();
    assert_eq!(names(&disk).len(), 1);
    // A transfer of the old snapshot can still read all of it.
    assert_eq!(old.blocks().unwrap().count(), 2);
    let kept = write(&snapshots, 5).unwrap();
    assert_eq!(kept.meta, new.meta);
    assert_eq!(open(&disk).unwrap().current().unwrap().meta, new.meta);
}

#[test]
fn a_partly_written_snapshot_is_deleted_at_the_next_start() {
    let disk = MemDisk::new();
    let snapshots = open(&disk).unwrap();
    write(&snapshots, 3).unwrap();
    for name in ["written.new", "received-0.new"] {
        disk.open(&Path::new(DIR).join(name), Open::Create).unwrap();
    }
    open(&disk).unwrap();
    assert_eq!(names(&disk).len(), 1);
}

#[test]
fn a_full_volume_aborts_a_snapshot_and_keeps_the_previous_one() {
    let (below, faults) = (MemDisk::new(), Faults::default());
    let disk = FaultyDisk::new(Arc::new(below), faults.clone());
    let snapshots = open(&disk).unwrap();
    let old = write(&snapshots, 3).unwrap();
    for operation in [Operation::Create, Operation::Write, Operation::Rename] {
        faults.fail(operation, 1, io::ErrorKind::StorageFull);
        let failed = write(&snapshots, 9).map(|file| file.meta).unwrap_err();
        assert!(is_full(&failed), "{failed}");
        assert_eq!(snapshots.current().unwrap().meta, old.meta, "{operation:?}");
    }
    let total = 1 << 40;
    let free = Reserve::default().of(total) / 16 - 1;
    faults.set_space(Some(Space { free, total }));
    assert!(is_full(
        &write(&snapshots, 9).map(|file| file.meta).unwrap_err()
    ));
    faults.set_space(None);
    write(&snapshots, 9).unwrap();
    assert_eq!(names(&disk).len(), 1);
}

#[test]
fn a_checkpoint_gets_another_first_block_unless_it_is_corrupt() {
    let disk = MemDisk::new();
    let snapshots = open(&disk).unwrap();
    let old = write(&snapshots, 9).unwrap();
    let list = Bytes::from_static(b"the new list");
    snapshots.relist(&old, list.clone()).unwrap();
    let new = open(&disk).unwrap().current().unwrap();
    let blocks = |file: &SnapshotFile| -> Vec<Bytes> { file.blocks().unwrap().flatten().collect() };
    assert_eq!(blocks(&new)[0], list);
    assert_eq!(blocks(&new)[1..], blocks(&old)[1..]);

    let path = names(&disk).pop().unwrap();
    let bytes = bytes_of(&disk, &path);
    let at = bytes.windows(list.len()).position(|part| part == list);
    let file = disk.open(&path, Open::Write).unwrap();
    file.write_all_at(b"?", at.unwrap() as u64).unwrap();
    let error = snapshots.relist(&new, list).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}
