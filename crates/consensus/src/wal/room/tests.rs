use std::path::Path;

use fanfare_host::simulated::ManualClock;
use fanfare_host::{Disk as _, Faults, FaultyDisk, MemDisk, Open, RealDisk};

use super::*;
use crate::testing::{never, options};

/// Returns a monitor with no reserve, and its clock.
fn monitor(dir: &Path) -> (Arc<SpaceMonitor>, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::default());
    let mut options = options();
    options.clock = clock.clone();
    options.reserve.bytes = 0;
    options.reserve.percent = 0;
    let context = StoreContext::new(Arc::new(RealDisk), &options, never());
    let monitor = SpaceMonitor::new(context, dir.to_path_buf());
    (Arc::new(monitor.unwrap()), clock)
}

/// Creates a log directory with one segment.
fn make(dir: &Path) {
    RealDisk.create_dir_all(dir).unwrap();
    let segment = segment::path(dir, 7);
    RealDisk.open(&segment, Open::Create).unwrap();
}

#[test]
fn a_log_whose_directory_was_removed_accepts_nothing_until_it_is_back() {
    let root = tempfile::tempdir().unwrap();
    let (dir, aside) = (root.path().join("log"), root.path().join("aside"));
    make(&dir);
    let (room, clock) = monitor(&dir);
    let check = || {
        clock.advance(CHECK_INTERVAL);
        room.store()
    };
    assert_eq!(check(), Store::Takes);
    RealDisk.rename(&dir, &aside).unwrap();
    assert_eq!(check(), Store::Gone);
    assert!(!room.takes(1), "nothing is left to take it from");
    // Another log takes its place, as if a backup had been restored.
    make(&dir);
    assert_eq!(check(), Store::Gone);
    RealDisk.remove(&segment::path(&dir, 7)).unwrap();
    RealDisk.remove_dir(&dir).unwrap();
    RealDisk.rename(&aside, &dir).unwrap();
    assert_eq!(check(), Store::Takes);
    // Only the files are removed, and the directory stays.
    RealDisk.remove(&segment::path(&dir, 7)).unwrap();
    assert_eq!(check(), Store::Gone);
    assert_eq!(room.context.metrics.log_full.get(), 0, "it is not full");
}

#[test]
fn a_burst_that_reaches_the_reserve_is_noticed_before_the_next_interval() {
    let faults = Faults::default();
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemDisk::new()), faults.clone()));
    let mut options = options();
    options.clock = Arc::new(ManualClock::default());
    options.reserve = crate::Reserve::default();
    let (reserve, total) = (options.reserve.bytes, 1 << 30);
    let set_free = |free| faults.set_space(Some(Space { free, total }));
    set_free(reserve + 1_000);
    let context = StoreContext::new(disk, &options, never());
    let room = Arc::new(SpaceMonitor::new(context, PathBuf::from("/log")).unwrap());
    assert_eq!(room.store(), Store::Takes);
    set_free(reserve - reserve / 8);
    room.add(reserve / 8);
    assert_eq!(room.store(), Store::Full);
}

#[test]
fn a_failed_space_check_does_not_count_as_a_full_disk() {
    let root = tempfile::tempdir().unwrap();
    let (data, aside) = (root.path().join("data"), root.path().join("aside"));
    let dir = data.join("log");
    make(&dir);
    let (room, clock) = monitor(&dir);
    // A symlink loop makes the check fail.
    RealDisk.rename(&data, &aside).unwrap();
    std::os::unix::fs::symlink(&data, &data).unwrap();
    clock.advance(CHECK_INTERVAL);
    assert_eq!(room.store(), Store::Takes);
    assert!(room.known.lock().failing);
}
