//! Tests that a power cut leaves everything that was synced, any subset of the rest, and nothing
//! that was never written.

use std::collections::BTreeSet;

use super::*;
use crate::{Faults, FaultyDisk, MemDisk, Operation};

const DIR: &str = "/data";

fn fresh() -> JournalDisk {
    let below = MemDisk::new();
    below.create_dir_all(Path::new(DIR)).unwrap();
    JournalDisk::new(Arc::new(below), Path::new(DIR)).unwrap()
}

fn at(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

fn read(disk: &dyn Disk, name: &str) -> Option<String> {
    let bytes = read_file(disk, &at(name), u64::MAX).ok()?;
    Some(String::from_utf8(bytes).unwrap())
}

/// Returns the contents of the named files in every state that a power cut could leave now.
fn left(disk: &JournalDisk, names: &[&str]) -> BTreeSet<Vec<Option<String>>> {
    let cut = disk.cut(disk.calls());
    let every = 0..1_u64 << cut.open();
    let disks = every.map(|mut kept| {
        cut.disk(|| {
            let keep = kept & 1 == 1;
            kept >>= 1;
            keep
        })
    });
    let texts = disks.map(|disk| names.iter().map(|name| read(&disk, name)).collect());
    texts.collect()
}

fn texts<const N: usize>(all: &[[Option<&str>; N]]) -> BTreeSet<Vec<Option<String>>> {
    let row = |row: &[Option<&str>; N]| row.iter().map(|text| text.map(str::to_owned)).collect();
    all.iter().map(row).collect()
}

#[test]
fn synced_data_survives_and_unsynced_data_may_survive_in_part() {
    let disk = fresh();
    let file = disk.open(&at("a"), Open::Create).unwrap();
    file.write_all_at(b"one", 0).unwrap();
    file.sync().unwrap();
    assert_eq!(left(&disk, &["a"]), texts(&[[None], [Some("one")]]));
    disk.sync_dir(Path::new(DIR)).unwrap();
    file.write_all_at(b"two", 0).unwrap();
    file.write_all_at(b"!", 3).unwrap();
    let any = ["one", "two", "one!", "two!"].map(|text| [Some(text)]);
    assert_eq!(left(&disk, &["a"]), texts(&any));
    // Before the first of those writes, nothing was unsynced.
    assert_eq!(disk.cut(4).open(), 0);
}

#[test]
fn renames_are_atomic_and_independent() {
    let disk = fresh();
    for (name, text) in [("new", "new"), ("old", "old"), ("name", "was")] {
        let file = disk.open(&at(name), Open::Create).unwrap();
        file.write_all_at(text.as_bytes(), 0).unwrap();
        file.sync().unwrap();
    }
    disk.sync_dir(Path::new(DIR)).unwrap();
    disk.rename(&at("new"), &at("name")).unwrap();
    disk.remove(&at("old")).unwrap();
    let (was, new, old) = (Some("was"), Some("new"), Some("old"));
    let any = [
        [new, was, old],
        [None, new, old],
        [new, was, None],
        [None, new, None],
    ];
    assert_eq!(left(&disk, &["new", "name", "old"]), texts(&any));
    disk.sync_dir(Path::new(DIR)).unwrap();
    assert_eq!(
        left(&disk, &["new", "name", "old"]),
        texts(&[[None, new, None]])
    );
}

#[test]
fn a_failed_sync_is_not_repaired_by_the_next_one() {
    let (below, faults) = (MemDisk::new(), Faults::default());
    below.create_dir_all(Path::new(DIR)).unwrap();
    let faulty = FaultyDisk::new(Arc::new(below), faults.clone());
    let disk = JournalDisk::new(Arc::new(faulty), Path::new(DIR)).unwrap();
    let file = disk.open(&at("a"), Open::Create).unwrap();
    disk.sync_dir(Path::new(DIR)).unwrap();
    file.write_all_at(b"one", 0).unwrap();
    faults.fail(Operation::Sync, 1, io::ErrorKind::Other);
    file.sync().unwrap_err();
    file.sync().unwrap();
    assert_eq!(read(&disk, "a").as_deref(), Some("one"));
    assert_eq!(left(&disk, &["a"]), texts(&[[Some("")], [Some("one")]]));
}

#[test]
fn an_unsynced_directory_is_lost_with_its_contents() {
    let disk = fresh();
    disk.create_dir_all(&at("deep/er")).unwrap();
    let file = disk.open(&at("deep/er/a"), Open::Create).unwrap();
    file.sync().unwrap();
    disk.sync_dir(&at("deep/er")).unwrap();
    disk.sync_dir(&at("deep")).unwrap();
    assert_eq!(left(&disk, &["deep/er/a"]), texts(&[[None], [Some("")]]));
    disk.sync_dir(Path::new(DIR)).unwrap();
    assert_eq!(left(&disk, &["deep/er/a"]), texts(&[[Some("")]]));
}
