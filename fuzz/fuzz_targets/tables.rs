//! Fuzzes the reading of a table. Its checksums are corrected, so that the input reaches the parsers.
#![no_main]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use fanfare_host::{Disk as _, MemDisk, Open};
use fanfare_store::{Access, Cache, Directory, Kind, Listing};

const FOOTER: usize = 48;

fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<u64> {
    let mut le = [0; 8];
    le[..N].copy_from_slice(bytes.get(at..at + N)?);
    Some(u64::from_le_bytes(le))
}

/// Writes the correct checksum after a block, if there is room for it.
fn seal(file: &mut [u8], id: u64, offset: u64, len: u64) -> Option<()> {
    let (start, end) = (offset as usize, offset.checked_add(len)? as usize);
    let salt = crc32c::crc32c([id, offset].map(u64::to_le_bytes).as_flattened());
    let sum = crc32c::crc32c_append(salt, file.get(start..end)?);
    let place = file.get_mut(end..end + 4)?;
    place.copy_from_slice(&sum.to_le_bytes());
    Some(())
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let Some(footer) = data.len().checked_sub(FOOTER + 4) else {
        return;
    };
    let field = |at| number::<8>(data, footer + at).expect("within the footer");
    let (id, mut file) = (field(12), data.to_vec());
    // Any twelve bytes may be a pointer. The blocks follow each other from the start of the file.
    let pointer = |at| Some((number::<8>(data, at)?, number::<4>(data, at + 8)?));
    let pointers = (0..data.len()).rev().filter_map(pointer);
    let fits = |(_, len): &(u64, u64)| (1..data.len() as u64).contains(len);
    let lengths: BTreeMap<u64, u64> = pointers.filter(fits).collect();
    let mut next = 0;
    while let Some(len) = lengths.get(&next)
        && seal(&mut file, id, next, *len).is_some()
    {
        next += len + 4;
    }
    seal(&mut file, id, footer as u64, FOOTER as u64);

    let (disk, dir) = (MemDisk::new(), Path::new("/tables"));
    disk.create_dir_all(dir).expect("a disk in memory");
    let written = disk.open(&dir.join("0000000001.rows"), Open::Create);
    let written = written.and_then(|out| out.write_all_at(&file, 0));
    written.expect("room");
    let listing = Listing {
        kind: Kind::Rows,
        number: 1,
        id,
        length: file.len() as u64,
        hash: 0,
        entries: field(20)..=field(28),
    };
    let cache = Arc::new(Cache::new(1 << 16));
    let (_, tables) = Directory::open(Arc::new(disk), cache, dir, &[listing]).expect("it opens");
    let records = tables[0].scan(b"", Access::Disk);
    for record in records.flatten().take(16) {
        drop(tables[0].get(&record.key, Access::Disk));
        drop(tables[0].scan(&record.key, Access::Uncached).nth(100));
    }
    drop(tables[0].verify());
});
