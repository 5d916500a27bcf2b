use std::path::Path;

use fanfare_host::{Disk, Faults, FaultyDisk, Open, Operation, RealDisk};

use super::*;
use crate::testing::log_options;
use crate::wal::segment;

const BYTES: u64 = 9 << 20;

fn factory(disk: impl Disk + 'static, dir: &Path) -> SegmentFactory {
    SegmentFactory {
        disk: Arc::new(disk),
        dir: dir.to_owned(),
        rng: log_options(BYTES).rng,
        bytes: BYTES,
    }
}

/// Deletes a segment while the result of `hold` exists. Returns its length when it was closed.
fn length_when_closed<T>(has_time: bool, hold: impl FnOnce(&Segment, &Path) -> T) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let segment = factory(RealDisk, dir.path()).make(1).unwrap();
    let path = segment::path(dir.path(), 1);
    let watched = RealDisk.open(&path, Open::Read).unwrap();
    let _held = hold(&segment, &path);
    RealDisk.remove(&path).unwrap();
    free(segment, &|| has_time);
    watched.len().unwrap()
}

#[test]
fn a_segment_is_synced_while_it_is_filled_unless_the_writer_waits() {
    let syncs = |has_time: bool| {
        let (dir, faults) = (tempfile::tempdir().unwrap(), Faults::default());
        let disk = FaultyDisk::new(Arc::new(RealDisk), faults.clone());
        let made = factory(disk, dir.path()).make_gradually(1, || has_time);
        assert_eq!(made.unwrap().file.len().unwrap(), BYTES);
        faults.count(Operation::Sync)
    };
    assert_eq!(syncs(true) - syncs(false), 4);
}

#[test]
fn a_deleted_segment_is_truncated_unless_the_writer_waits() {
    assert_eq!(length_when_closed(true, |_, _| ()), 1 << 20);
    assert_eq!(length_when_closed(false, |_, _| ()), BYTES);
}

#[test]
fn a_deleted_segment_stays_whole_for_a_read_in_progress_and_for_a_hard_link() {
    assert_eq!(length_when_closed(true, |read, _| read.clone()), BYTES);
    let link = |_: &Segment, path: &Path| std::fs::hard_link(path, path.with_extension("copy"));
    assert_eq!(length_when_closed(true, link), BYTES);
}
