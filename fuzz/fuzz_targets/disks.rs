//! Fuzzes the reading of log segments and snapshots. The first byte selects which.
#![no_main]

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use fanfare_consensus::wal::{Wal, WalOptions, survey};
use fanfare_consensus::{StoreOptions, inspect};
use fanfare_host::{Disk as _, MemDisk, Open, SeededRng};

const LOG: &str = "/data/log";
const SNAPSHOT: &str = "replicas/shard-1-1/00000000000000000009-00000000000000000006.snapshot";
const SEGMENT: u64 = 4_096;
/// The offset of the length in a segment's header.
const LENGTH_AT: usize = 24;
/// A short segment is padded to the length in its header. With these, that would look like a hang.
const SLOW_LENGTHS: RangeInclusive<u64> = 1 << 20..=StoreOptions::MAX_SEGMENT_BYTES;

fn with(path: &Path, bytes: &[u8]) -> MemDisk {
    let disk = MemDisk::new();
    disk.create_dir_all(path.parent().expect("a directory"))
        .expect("a disk in memory");
    let file = disk.open(path, Open::Create).expect("a file");
    file.write_all_at(bytes, 0).expect("room");
    disk
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let Some((first, rest)) = data.split_first() else {
        return;
    };
    if first % 2 == 1 {
        let dir = Path::new("/data");
        drop(inspect(&with(&dir.join(SNAPSHOT), rest), dir));
        return;
    }
    let mut segment = rest.to_vec();
    segment.resize(segment.len().max(4_096), 0);
    let length = segment[LENGTH_AT..].first_chunk().expect("a whole header");
    if SLOW_LENGTHS.contains(&u64::from_le_bytes(*length)) {
        return;
    }
    let log = Path::new(LOG);
    let disk = with(&log.join("0000000001.wal"), &segment);
    drop(survey(&disk, log, &BTreeSet::new()));
    let options = WalOptions {
        segment_bytes: SEGMENT,
        carry_bytes: 256,
        ahead: false,
        ..WalOptions::new(Arc::new(SeededRng::new(7)))
    };
    drop(Wal::open(Arc::new(disk), log, options));
});
