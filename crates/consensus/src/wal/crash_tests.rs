//! Cuts the power at every disk call of the log, keeping any subset of the unsynced changes. The
//! log must open without help, and end at a record between the last acknowledged one and the last
//! written one.

use std::path::Path;
use std::sync::Arc;

use fanfare_host::{JournalDisk, MemDisk, Rng as _, SeededRng};

use super::testing::scripted::{ScriptedRun, assert_writable};
use crate::disk::create_dir;
use crate::testing::{power_cut_outcomes, setting};

/// The maximum number of outcomes tried for each power cut.
const MAX_OUTCOMES: usize = 16;

#[test]
fn the_power_may_go_off_at_any_call() {
    let (mut cuts, mut disks) = (0, 0);
    for seed in 1..=setting("FANFARE_CRASH_SEEDS", 8) {
        let scripted_run = ScriptedRun::new(seed);
        let rng = SeededRng::new(seed);
        for call in 0..=scripted_run.disk.calls() {
            let cut = scripted_run.disk.cut(call);
            let wanted = scripted_run.surviving_records(call);
            cuts += 1;
            for mut ending in power_cut_outcomes(cut.open(), MAX_OUTCOMES, &rng) {
                disks += 1;
                let disk = cut.disk(&mut ending);
                let last = scripted_run.disk.describe_calls(call, 12);
                let when = format!("seed {seed}, cut at call {call} after\n{last}");
                let (wal, _) = scripted_run.find(disk.clone(), &wanted, &when);
                assert_writable(&disk, wal, &when);
            }
        }
    }
    println!("{cuts} power cuts, {disks} disks");
}

#[test]
fn the_power_may_go_off_again_while_the_log_recovers() {
    let mut disks = 0;
    for seed in 1..=setting("FANFARE_CRASH_SEEDS", 8) {
        let scripted_run = ScriptedRun::new(seed);
        let rng = SeededRng::new(seed);
        for call in 0..=scripted_run.disk.calls() {
            let mut coin_flip = || rng.below(2) == 0;
            let left = scripted_run.disk.cut(call).disk(&mut coin_flip);
            let again = JournalDisk::new(Arc::new(left), Path::new("/")).unwrap();
            let wanted = scripted_run.surviving_records(call);
            let when = format!("seed {seed}, cut at call {call}, and again");
            let (_, first) = scripted_run.find(again.clone(), &wanted, &when);
            for second in 0..=again.calls() {
                let disk = again.cut(second).disk(&mut coin_flip);
                let wanted = match second == again.calls() {
                    // Once the log has opened, everything in it is durable.
                    true => first..=first,
                    false => wanted.clone(),
                };
                scripted_run.find(disk, &wanted, &when);
                disks += 1;
            }
        }
    }
    println!("{disks} disks");
}

#[test]
fn a_new_directory_is_durable_with_all_its_new_parents() {
    let disk = JournalDisk::new(Arc::new(MemDisk::new()), Path::new("/")).unwrap();
    create_dir(&disk, Path::new("/srv/fanfare/data/log")).unwrap();
    assert_eq!(disk.cut(disk.calls()).open(), 0);
}
