//! Fails each disk call in turn, and flips each bit of the last records.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fanfare_host::{
    Disk, Faults, FaultyDisk, MemDisk, Operation, PowerLost, SeededRng, VolatileDisk,
};

use super::record::{self, RecordKind};
use super::testing::scripted::{ScriptedRun, assert_writable, open};
use super::{OpenError, Record, segment};
use crate::testing::{LOG, WRITES, bytes_of, commit, damaged, power_cut_outcomes, setting};

/// The maximum number of outcomes tried for each failure.
const MAX_OUTCOMES: usize = 8;

#[test]
fn after_the_nth_failure_nothing_is_acked_and_a_restart_is_consistent() {
    for operation in WRITES {
        for kind in [io::ErrorKind::Other, io::ErrorKind::StorageFull] {
            let mut failures = 0;
            for seed in 1..=setting("FANFARE_CRASH_SEEDS", 1) {
                failures += every_nth(operation, kind, seed);
            }
            assert!(failures > 5, "{operation:?} failed {failures} times");
            println!("{operation:?}, {kind}: {failures} failures");
        }
    }
}

/// Repeats one workload, failing the nth call for each n that it reaches. Returns the number of
/// failures.
fn every_nth(operation: Operation, kind: io::ErrorKind, seed: u64) -> u64 {
    let rng = SeededRng::new(seed);
    for nth in 1.. {
        let faults = Faults::default();
        faults.fail(operation, nth, kind);
        let scripted_run = ScriptedRun::on(FaultyDisk::new(Arc::new(MemDisk::new()), faults), seed);
        if scripted_run.failed.is_none() {
            return nth - 1;
        }
        let end = scripted_run.disk.calls();
        let cut = scripted_run.disk.cut(end);
        let wanted = scripted_run.surviving_records(end + 1);
        for mut ending in power_cut_outcomes(cut.open(), MAX_OUTCOMES, &rng) {
            let disk = cut.disk(&mut ending);
            let when = format!("seed {seed}, {operation:?} {nth} failed");
            let (wal, _) = scripted_run.find(disk.clone(), &wanted, &when);
            assert_writable(&disk, wal, &when);
        }
    }
    0
}

#[test]
fn a_simulated_power_loss_is_not_reported_as_a_failing_disk() {
    // After a record that fills its segment, the next commit begins by creating a segment.
    for fills_the_segment in [false, true] {
        let disk = VolatileDisk::new(Arc::new(MemDisk::new()));
        let mut wal = open(disk.clone()).unwrap();
        let size = if fills_the_segment {
            wal.largest_payload()
        } else {
            1
        };
        let vote = Record::vote(Bytes::from(vec![0; size]));
        commit(&mut wal, 1, vec![vote.clone()]).unwrap();
        disk.kill();
        let error = commit(&mut wal, 1, vec![vote]).unwrap_err();
        assert!(PowerLost::is_cause_of(&error), "{error}");
    }
}

/// Returns the last segment that has records, with its bytes and the offset of each record.
fn last_records(disk: &MemDisk) -> (PathBuf, Vec<u8>, Vec<(usize, RecordKind)>) {
    let paths = disk.list(Path::new(LOG)).unwrap();
    let found = paths.into_iter().rev().map(|path| {
        let bytes = bytes_of(disk, &path);
        let salt = u32::from_le_bytes(bytes[12..16].try_into().unwrap());
        let mut at = usize::try_from(segment::BODY).unwrap();
        let mut records = Vec::new();
        while let Some(found) = record::decode(&bytes[at..], salt) {
            records.push((at, found.kind));
            at += found.size();
        }
        records.push((at, RecordKind::Mark));
        (path, bytes, records)
    });
    let mut used = found.filter(|(_, _, records)| records.len() > 1);
    used.next().expect("a segment with records")
}

#[test]
fn a_cut_or_a_flipped_bit_in_the_last_records_is_torn_or_refused() {
    let (mut refused, mut torn) = (0, 0);
    let first = setting("FANFARE_CRASH_FIRST", 8);
    for seed in first..first + setting("FANFARE_CRASH_SEEDS", 2) {
        let scripted_run = ScriptedRun::new(seed);
        let all = scripted_run.script.states.len() - 1;
        let whole = scripted_run.disk.cut(scripted_run.disk.calls());
        let whole = whole.disk(|| true);
        let (path, good, records) = last_records(&whole);
        let end = records[records.len() - 1].0;
        let is_mark = |(_, kind): &&(usize, RecordKind)| *kind == RecordKind::Mark;
        let (last_mark, _) = records[..records.len() - 1].iter().rfind(is_mark).unwrap();
        for at in records[records.len().saturating_sub(4)].0..end {
            let flips = (0..8).map(|bit| {
                let mut bad = good.clone();
                bad[at] ^= 1 << bit;
                (bad, false)
            });
            let mut short = good.clone();
            short[at..].fill(0);
            for (bad, cut) in flips.chain([(short, true)]) {
                let disk = damaged(&whole, &path, |bytes| *bytes = bad);
                let covered = at < *last_mark;
                let when = format!("seed {seed}, byte {at} of {end}");
                match open(disk.clone()) {
                    Err(OpenError::Corrupt { .. }) if covered => refused += 1,
                    // Synced records vanished together with the marks after them, as on a disk that
                    // ignores syncs. No log can detect that, so it continues with what remains.
                    Ok(wal) if covered && cut => assert_writable(&disk, wal, &when),
                    Ok(_) if !covered => {
                        torn += 1;
                        // No mark covers the last commit, so it is treated as if it had never been
                        // synced.
                        let wanted = scripted_run.before_last()..=all;
                        let (wal, _) = scripted_run.find(disk.clone(), &wanted, &when);
                        assert_writable(&disk, wal, &when);
                    }
                    Ok(_) => panic!(
                        "seed {seed}, byte {at}: corruption of durable data was not detected"
                    ),
                    Err(error) => panic!("seed {seed}, byte {at}: {error}"),
                }
            }
        }
    }
    assert!(
        refused > 100 && torn > 100,
        "{refused} refused, {torn} torn"
    );
    println!("{refused} refused, {torn} torn");
}
