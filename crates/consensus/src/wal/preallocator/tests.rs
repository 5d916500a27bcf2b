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

/// An empty file that records whether it was dropped from the page cache.
#[derive(Default)]
struct WatchedFile {
    is_uncached: AtomicBool,
}

impl fanfare_host::File for WatchedFile {
    fn read_exact_at(&self, _buf: &mut [u8], _at: u64) -> io::Result<()> {
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    fn write_all_at(&self, _buf: &[u8], _at: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn uncache(&self) -> io::Result<()> {
        self.is_uncached.store(true, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn a_full_segment_leaves_the_page_cache_only_if_large_records_fill_it() {
    let is_uncached = |large_bytes: u64| {
        let (dir, file) = (
            tempfile::tempdir().unwrap(),
            Arc::new(WatchedFile::default()),
        );
        let preallocator = Preallocator::spawn(factory(RealDisk, dir.path())).unwrap();
        let segment = Segment {
            number: 1,
            salt: 0,
            bytes: BYTES,
            file: Arc::<WatchedFile>::clone(&file),
        };
        preallocator.retire(segment, large_bytes);
        drop(preallocator);
        file.is_uncached.load(Ordering::Relaxed)
    };
    assert!(is_uncached(BYTES - BYTES / 100));
    assert!(!is_uncached(BYTES / 2));
}
