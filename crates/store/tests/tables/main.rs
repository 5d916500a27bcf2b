//! Tests of tables through the crate's public interface, and the helpers that they share.

mod damage;
mod files;
mod golden;
mod reads;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_host::{Disk, MemDisk, Rng, create_replacing, read_file};
use fanfare_store::{Cache, Directory, Error, Kind, Listing, Record, Table};

const DIR: &str = "/tables";

type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// Gives a table this id. A seeded generator could change with its library, and the golden file with it.
struct Id(u64);

impl Rng for Id {
    fn next_u64(&self) -> u64 {
        self.0
    }
}

fn new_disk() -> Arc<dyn Disk> {
    let disk = MemDisk::new();
    disk.create_dir_all(Path::new(DIR)).expect("a directory");
    Arc::new(disk)
}

/// Opens the directory as a node does after a start, with an empty cache.
fn open(disk: &Arc<dyn Disk>, checkpoint: &[Listing]) -> (Directory, Vec<Arc<Table>>) {
    let cache = Arc::new(Cache::new(1 << 20));
    Directory::open(Arc::clone(disk), cache, Path::new(DIR), checkpoint).expect("it opens")
}

fn try_write(directory: &Directory, kind: Kind, records: &Records) -> io::Result<Arc<Table>> {
    let mut writer = directory.create(kind, 7..=42, &Id(records.len() as u64))?;
    for (key, value) in records {
        writer.add(key, value)?;
    }
    writer.finish()
}

/// Returns a new disk with one table.
fn stored(kind: Kind, records: &Records) -> (Arc<dyn Disk>, Arc<Table>) {
    let disk = new_disk();
    let table = try_write(&open(&disk, &[]).0, kind, records).expect("it is written");
    (disk, table)
}

/// Returns records whose keys share no long prefix, so that long keys fill the index quickly.
fn numbered(count: u32, key_len: usize, value_len: usize) -> Records {
    let record = |n: u32| {
        let key = format!("{n:06}{}", "k".repeat(key_len - 6));
        (key.into_bytes(), vec![n as u8; value_len])
    };
    (0..count).map(record).collect()
}

fn collect(records: impl Iterator<Item = Result<Record, Error>>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let records = records.map(|record| record.expect("it is readable"));
    records.map(|one| (one.key, one.value.to_vec())).collect()
}

fn paths(disk: &dyn Disk) -> Vec<PathBuf> {
    disk.list(Path::new(DIR)).expect("a directory")
}

/// Returns the bytes of the only file.
fn contents(disk: &dyn Disk) -> Vec<u8> {
    read_file(disk, &paths(disk)[0], u64::MAX).expect("a file")
}

fn overwrite(disk: &dyn Disk, path: &Path, bytes: &[u8]) {
    let file = create_replacing(disk, path).expect("a file");
    file.write_all_at(bytes, 0).expect("it is written");
}

/// Writes the correct checksum after a block that a test has changed.
fn seal(table: &Table, file: &mut [u8], block: Range<usize>) {
    let salt = [table.listing().id, block.start as u64].map(u64::to_le_bytes);
    let sum = crc32c::crc32c(&[salt.as_flattened(), &file[block.clone()]].concat());
    file[block.end..][..4].copy_from_slice(&sum.to_le_bytes());
}
