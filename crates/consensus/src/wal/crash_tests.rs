//! Cuts the power at every disk call of the log, keeping any subset of the unsynced changes. The
//! log must open without help, and end at a record between the last acknowledged one and the last
//! written one.

use std::path::Path;
use std::sync::Arc;

use fanfare_host::{JournalDisk, MemDisk, Rng as _, SeededRng};

use super::create_dir;
use super::testing::scripted::{ScriptedRun, goes_on};
use crate::testing::{endings, setting};

/// The maximum number of outcomes tried for each power cut.
const MAX_OUTCOMES: usize = 16;

#[test]
fn the_power_may_go_off_at_any_call() {
    let (mut cuts, mut disks) = (0, 0);
    for seed in 1..=setting("FANFARE_CRASH_SEEDS", 8) {
        let told = ScriptedRun::new(seed);
        let rng = SeededRng::new(seed);
        for call in 0..=told.disk.calls() {
            let cut = told.disk.cut(call);
            let wanted = told.may_end(call);
            cuts += 1;
            for mut ending in endings(cut.open(), MAX_OUTCOMES, &rng) {
                disks += 1;
                let disk = cut.disk(&mut ending);
                let last = told.disk.tell(call, 12);
                let when = format!("seed {seed}, cut at call {call} after\n{last}");
                let (wal, _) = told.find(disk.clone(), &wanted, &when);
                goes_on(&disk, wal, &when);
            }
        }
    }
    println!("{cuts} power cuts, {disks} disks");
}

#[test]
fn the_power_may_go_off_again_while_the_log_recovers() {
    let mut disks = 0;
    for seed in 1..=setting("FANFARE_CRASH_SEEDS", 8) {
        let told = ScriptedRun::new(seed);
        let rng = SeededRng::new(seed);
        for call in 0..=told.disk.calls() {
            let mut chance = || rng.below(2) == 0;
            let left = told.disk.cut(call).disk(&mut chance);
            let again = JournalDisk::new(Arc::new(left), Path::new("/")).unwrap();
            let wanted = told.may_end(call);
            let when = format!("seed {seed}, cut at call {call}, and again");
            let (_, first) = told.find(again.clone(), &wanted, &when);
            for second in 0..=again.calls() {
                let disk = again.cut(second).disk(&mut chance);
                let wanted = match second == again.calls() {
                    // Once the log has opened, everything in it is durable.
                    true => first..=first,
                    false => wanted.clone(),
                };
                told.find(disk, &wanted, &when);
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
