//! Measures the log's memory use with a counting allocator.

use std::path::Path;
use std::sync::Arc;

use allocation_counter::measure;
use bytes::Bytes;
use fanfare_consensus::wal::{Job, Record, Wal, WalOptions};
use fanfare_host::{MemDisk, SystemRng};

const MANY: u64 = 100_000;

/// Opens a log with one segment that is large enough for the whole test, so that the in-memory disk
/// does not grow during a measurement.
fn open(cache_bytes: usize) -> Wal {
    let options = WalOptions {
        segment_bytes: 128 << 20,
        cache_bytes,
        ahead: false,
        ..WalOptions::new(Arc::new(SystemRng))
    };
    Wal::open(Arc::new(MemDisk::new()), Path::new("/log"), options).expect("a new log")
}

/// Commits entries of replica 1 in one batch.
fn commit(wal: &mut Wal, indexes: std::ops::Range<u64>, entry: impl Fn(u64) -> Record) {
    let jobs = indexes.map(|index| {
        let mut job = Job::new(1, vec![entry(index)]);
        wal.stage(&mut job);
        job
    });
    let jobs: Vec<Job> = jobs.collect();
    wal.commit(&jobs).expect("a disk in memory");
}

/// Returns the log's memory use after many publishes, each applied soon after it was written.
fn publish_many(cache_bytes: usize) -> u64 {
    let mut wal = open(cache_bytes);
    let taken = measure(|| {
        for first in (0..MANY).step_by(1_000) {
            let last = first + 1_000;
            commit(&mut wal, first..last, |index| {
                let mut record = Record::entry(1, index, 1, Bytes::from(vec![7; 30]));
                // A parsed command keeps the buffer that it arrived in alive.
                record.parsed = Some(Arc::new(Vec::<u8>::with_capacity(8 << 10)));
                record
            });
            let applied = wal.read_to_apply(1, first, last, usize::MAX);
            let applied = applied.expect("what was committed");
            assert_eq!(applied.len(), 1_000);
        }
    });
    u64::try_from(taken.bytes_current).expect("not zero")
}

#[test]
fn after_many_publishes_the_logs_cache_is_within_its_bound() {
    const CACHE: u64 = 4 << 20;
    let cached = publish_many(4 << 20) - publish_many(0);
    assert!(cached <= CACHE, "{cached} bytes");
    assert!(cached >= CACHE / 2, "{cached} bytes of what it may use");
}

#[test]
fn many_small_entries_use_little_memory() {
    let mut wal = open(0);
    let taken = measure(|| {
        for first in (0..MANY).step_by(1_000) {
            commit(&mut wal, first..first + 1_000, |index| {
                Record::entry(1, index, 1, Bytes::from_static(b"small"))
            });
        }
    });
    let taken = u64::try_from(taken.bytes_current).unwrap();
    assert!(taken <= 32 * MANY, "{} bytes an entry", taken / MANY);
}
