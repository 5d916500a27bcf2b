//! Tests that a damaged table returns what was written or an error, and never less in silence.

use fanfare_host::{Faults, FaultyDisk, Operation};
use fanfare_store::{Access, KeyRange, Merge};

use super::*;

/// Reads a table in every way. Each key must have its value, or be covered by reported damage.
/// Returns the number of records that a scan which skips the damage has found.
fn check_reads(table: &Arc<Table>, records: &Records) -> usize {
    for (key, value) in records {
        for buffer in [None, Some(&mut Vec::new())] {
            match table.get_with_buffer(key, Access::Uncached, buffer) {
                Ok(found) => assert_eq!(found.as_deref(), Some(&value[..])),
                Err(Error::Corrupt(damage)) => assert!(damage.keys.contains(key)),
                Err(other) => panic!("{other}"),
            }
        }
    }
    let (mut found, mut lost) = (Records::new(), Vec::<KeyRange>::new());
    let mut from = Some(Vec::new());
    while let Some(start) = from.take() {
        for record in table.scan(&start, Access::Uncached) {
            match record {
                Ok(record) => drop(found.insert(record.key, record.value.to_vec())),
                Err(Error::Corrupt(damage)) => {
                    let through = damage.keys.through.clone();
                    from = through.map(|last| [last, vec![0]].concat());
                    lost.push(damage.keys);
                }
                Err(other) => panic!("{other}"),
            }
        }
    }
    let mut expected = records.clone();
    expected.retain(|key, _| !lost.iter().any(|range| range.contains(key)));
    assert!(found == expected, "{lost:?}");
    found.len()
}

/// Replaces the table's file by each variant of its bytes, and checks the reads.
fn check_variants(records: &Records, step: usize, vary: fn(&mut Vec<u8>, usize)) {
    let (disk, table) = stored(Kind::Rows, records);
    let (path, original) = (paths(&*disk).remove(0), contents(&*disk));
    for at in (0..original.len()).step_by(step) {
        let mut bytes = original.clone();
        vary(&mut bytes, at);
        overwrite(&*disk, &path, &bytes);
        assert!(matches!(table.verify(), Err(Error::Corrupt(_))), "at {at}");
        check_reads(&table, records);
    }
}

fn flip(bytes: &mut [u8], at: usize) {
    bytes[at] ^= 1 << (at % 8);
}

/// The records of a table with two data blocks.
fn small() -> Records {
    numbered(3, 6, 2_750)
}

/// The records of a table with two index blocks, and one record in each data block.
fn large() -> Records {
    numbered(10, 1_000, 3_200)
}

#[test]
fn a_flipped_bit_in_any_byte_is_reported() {
    check_variants(&small(), 1, |bytes, at| flip(bytes, at));
    check_variants(&large(), 251, |bytes, at| flip(bytes, at));
}

#[test]
fn a_file_that_is_cut_at_any_byte_is_reported() {
    check_variants(&small(), 1, Vec::truncate);
}

#[test]
fn a_bad_block_costs_only_its_own_keys() {
    let records = large();
    let (disk, table) = stored(Kind::Messages, &records);
    let mut bytes = contents(&*disk);
    flip(&mut bytes, 10_000);
    overwrite(&*disk, &paths(&*disk)[0], &bytes);
    assert_eq!(check_reads(&table, &records), records.len() - 1);
}

#[test]
fn intact_blocks_in_the_wrong_place_or_file_are_reported() {
    let records = large();
    let (disk, table) = stored(Kind::Messages, &records);
    let (path, mut bytes) = (paths(&*disk).remove(0), contents(&*disk));
    let block = 8 + 1_000 + 3_200 + 4;
    bytes.copy_within(..block, block);
    overwrite(&*disk, &path, &bytes);
    assert_eq!(check_reads(&table, &records), records.len() - 1);

    let (disk, table) = stored(Kind::Messages, &records);
    let (other, _) = stored(Kind::Messages, &numbered(11, 1_000, 3_200));
    let mut bytes = contents(&*disk);
    bytes[..block].copy_from_slice(&contents(&*other)[..block]);
    overwrite(&*disk, &path, &bytes);
    assert_eq!(check_reads(&table, &records), records.len() - 1);
}

#[test]
fn a_block_that_lacks_the_last_key_of_its_index_is_reported() {
    let records = numbered(1, 6, 1);
    let (disk, table) = stored(Kind::Messages, &records);
    let (mut bytes, block) = (contents(&*disk), 8 + 6 + 1);
    bytes[8] -= 1;
    seal(&table, &mut bytes, 0..block);
    overwrite(&*disk, &paths(&*disk)[0], &bytes);
    let result = table.get(b"000000", Access::Disk);
    assert!(matches!(result, Err(Error::Corrupt(_))));
}

#[test]
fn a_check_sees_the_disk_although_the_file_is_cached_and_open() {
    let (disk, table) = stored(Kind::Rows, &small());
    let (path, bytes) = (paths(&*disk).remove(0), contents(&*disk));
    collect(table.scan(b"", Access::Disk));
    overwrite(&*disk, &path, &[bytes, vec![0]].concat());
    let error = table.verify().unwrap_err().to_string();
    assert_eq!(error, "/tables/0000000001.rows is corrupt: it is too long");
    disk.remove(&path).unwrap();
    let error = table.verify().unwrap_err().to_string();
    assert_eq!(error, "/tables/0000000001.rows is corrupt: it is missing");
    assert_eq!(check_reads(&table, &small()), 0);
}

#[test]
fn a_merge_never_falls_back_to_an_older_value() {
    let disk = new_disk();
    let (directory, _) = open(&disk, &[]);
    let write = |records| try_write(&directory, Kind::Rows, &records).unwrap();
    let tables = [write(numbered(11, 1_000, 1)), write(large())];
    let path = paths(&*disk).remove(1);
    let mut bytes = read_file(&*disk, &path, u64::MAX).unwrap();
    flip(&mut bytes, 10_000);
    overwrite(&*disk, &path, &bytes);
    let merged = Merge::new(&tables, b"", Access::Uncached);
    let lengths: Vec<_> = merged.map(|one| Some(one.ok()?.value.len())).collect();
    assert_eq!(lengths, [Some(3_200), Some(3_200), None]);
}

#[test]
fn a_read_error_is_not_taken_for_damage_and_can_be_retried() {
    let (disk, table) = stored(Kind::Rows, &small());
    let faults = Faults::default();
    let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(disk, faults.clone()));
    let (_, tables) = open(&disk, &[table.listing().clone()]);
    faults.fail(Operation::Read, 3, io::ErrorKind::TimedOut);
    let get = || tables[0].get(b"000001", Access::Disk);
    assert!(matches!(get(), Err(Error::Io { .. })));
    assert!(get().unwrap().is_some());
}

#[test]
fn a_block_from_the_page_cache_is_verified() {
    let (disk, table) = stored(Kind::Rows, &numbered(100, 6, 100));
    let get = |access| table.get_with_buffer(b"000000", access, Some(&mut Vec::new()));
    assert_eq!(get(Access::Disk).unwrap(), get(Access::Cached).unwrap());
    let file = disk.open(table.path(), fanfare_host::Open::Write).unwrap();
    file.write_all_at(&[9], 20).unwrap();
    assert!(matches!(get(Access::Cached), Err(Error::NotCached)));
    let Err(Error::Corrupt(damage)) = get(Access::Disk) else {
        panic!("the damage was not reported")
    };
    assert!(damage.keys.contains(b"000000") && !damage.keys.contains(b"000099"));
}
