//! Tests that lookups, scans and merges return what was written, and how they use the disk.

use fanfare_host::{Faults, FaultyDisk, Operation};
use fanfare_store::{Access, Measure, Merge, Writer};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::*;

/// Keys from a small alphabet, so that many are prefixes of others or occur in several tables.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let start = vec(prop_oneof![Just(0), Just(b'a'), Just(0xFF)], 1..6);
    let padding = prop_oneof![Just(0), Just(1_000)];
    (start, padding).prop_map(|(start, padding)| [start, vec![b'k'; padding]].concat())
}

fn records() -> impl Strategy<Value = Records> {
    let value = (any::<u8>(), prop_oneof![0..20_usize, 3_000..10_000_usize]);
    btree_map(key(), value.prop_map(|(byte, len)| vec![byte; len]), 0..60)
}

fn tail(records: &Records, from: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    records.clone().split_off(from).into_iter().collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_table_behaves_like_a_map(
        records in records(),
        others in vec(key(), 4),
        kind in prop_oneof![Just(Kind::Rows), Just(Kind::Messages)],
        access in prop_oneof![Just(Access::Disk), Just(Access::Uncached)],
    ) {
        let (_, table) = stored(kind, &records);
        let mut buffer = Vec::new();
        for key in records.keys().chain(&others) {
            let buffered = table.get_with_buffer(key, access, Some(&mut buffer)).unwrap();
            let quick = table.get_with_buffer(key, Access::Cached, Some(&mut buffer));
            let value = table.get(key, access).unwrap();
            prop_assert_eq!(&buffered, &value);
            match quick {
                Ok(quick) => prop_assert_eq!(&quick, &value),
                Err(error) => prop_assert!(matches!(error, Error::NotCached)),
            }
            prop_assert_eq!(value.as_deref(), records.get(key).map(Vec::as_slice));
        }
        for from in others.iter().chain([&Vec::new()]) {
            prop_assert_eq!(collect(table.scan(from, access)), tail(&records, from));
        }
        table.verify().unwrap();
    }

    #[test]
    fn a_measure_has_the_length_of_the_written_table(
        records in records().prop_filter("a table has records", |all| !all.is_empty()),
        kind in prop_oneof![Just(Kind::Rows), Just(Kind::Messages)],
    ) {
        let mut measure = Measure::new(kind);
        for (key, value) in &records {
            measure.add(key, value.len());
        }
        prop_assert_eq!(measure.finish(), stored(kind, &records).1.listing().length);
    }

    #[test]
    fn a_merge_has_the_newest_value_of_each_key(flushes in vec(records(), 0..5), from in key()) {
        let (directory, _) = open(&new_disk(), &[]);
        let write = |records| try_write(&directory, Kind::Rows, records).unwrap();
        let tables: Vec<_> = flushes.iter().map(write).collect();
        let newest: Records = flushes.iter().flatten().map(|(k, v)| (k.clone(), v.clone())).collect();
        for from in [Vec::new(), from] {
            let merged = Merge::new(&tables, &from, Access::Uncached);
            prop_assert_eq!(collect(merged), tail(&newest, &from));
        }
    }
}

#[test]
fn samples_find_each_size_of_record_by_its_part_of_the_bytes() {
    for (sizes, expected) in [([5, 60_000, 6], 31..=32), ([500, 1_000, 500], 11..=21)] {
        let record = |n: usize| (format!("{n:06}").into_bytes(), vec![0; sizes[n % 3]]);
        let (_, table) = stored(Kind::Messages, &(0..96).map(record).collect());
        let samples = table.sample(32).unwrap();
        let large = samples.iter().filter(|one| one.value.len() == sizes[1]);
        let large = large.count();
        assert!(expected.contains(&large), "{large} for {sizes:?}");
    }
}

/// Returns a table on a disk that counts its calls.
fn counted(kind: Kind, records: &Records) -> (Arc<Table>, Faults) {
    let (disk, table) = stored(kind, records);
    let faults = Faults::default();
    let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(disk, faults.clone()));
    let (_, mut tables) = open(&disk, &[table.listing().clone()]);
    (tables.remove(0), faults)
}

#[test]
fn a_cached_read_never_touches_the_disk() {
    let (table, faults) = counted(Kind::Rows, &numbered(1_000, 6, 100));
    let get = |access| table.get(b"000500", access);
    get(Access::Uncached).unwrap();
    assert!(matches!(get(Access::Cached), Err(Error::NotCached)));
    let value = get(Access::Disk).unwrap();
    let reads = faults.count(Operation::Read);
    assert_eq!(get(Access::Cached).unwrap(), value);
    let far = table.get(b"000999", Access::Cached);
    assert!(matches!(far, Err(Error::NotCached)));
    assert_eq!(faults.count(Operation::Read), reads);
}

#[test]
fn a_lookup_with_a_buffer_caches_the_index_but_not_the_record() {
    let (table, faults) = counted(Kind::Rows, &numbered(1_000, 6, 100));
    let get = |access| table.get_with_buffer(b"000500", access, Some(&mut Vec::new()));
    let value = get(Access::Disk).unwrap();
    let reads = faults.count(Operation::Read);
    assert!(matches!(get(Access::Cached), Err(Error::NotCached)));
    assert_eq!(get(Access::Disk).unwrap(), value);
    assert_eq!(faults.count(Operation::Read), reads + 1);
    table.get(b"000500", Access::Disk).unwrap();
    assert_eq!(get(Access::Cached).unwrap(), value);
}

#[test]
fn a_cold_key_costs_two_reads_once_the_root_is_cached() {
    let records = numbered(100, 1_000, 5_000);
    let (table, faults) = counted(Kind::Messages, &records);
    assert_eq!(faults.count(Operation::Read), 0, "opening reads nothing");
    table.get(b"0", Access::Disk).unwrap();
    let before = faults.count(Operation::Read);
    let found = table.scan(b"000070", Access::Disk).next();
    assert_eq!(found.unwrap().unwrap().value[0], 70);
    assert_eq!(faults.count(Operation::Read) - before, 2);
}

#[test]
fn most_absent_rows_cost_no_read() {
    let (table, faults) = counted(Kind::Rows, &numbered(1_000, 6, 4_000));
    for n in 0..1_000 {
        let absent = format!("{n:06}x");
        assert_eq!(table.get(absent.as_bytes(), Access::Disk).unwrap(), None);
    }
    assert!(faults.count(Operation::Read) < 50);
}

#[test]
fn the_cache_stays_within_its_size() {
    let records = numbered(200, 6, 5_000);
    let (disk, table) = stored(Kind::Messages, &records);
    for limit in [0, 100 << 10] {
        let (cache, checkpoint) = (Arc::new(Cache::new(limit)), [table.listing().clone()]);
        let opened = Directory::open(disk.clone(), cache.clone(), Path::new(DIR), &checkpoint);
        let (_, tables) = opened.unwrap();
        let all = collect(tables[0].scan(b"", Access::Disk));
        assert_eq!(all, tail(&records, b""));
        assert!((limit / 2..=limit).contains(&cache.bytes()));
    }
}

#[test]
fn the_largest_record_fits() {
    let records = numbered(2, Writer::MAX_KEY_LEN, Writer::MAX_VALUE_LEN);
    let (_, table) = stored(Kind::Messages, &records);
    assert!(collect(table.scan(b"", Access::Uncached)) == tail(&records, b""));
}

#[test]
fn a_table_with_a_rejected_record_cannot_be_finished() {
    let (directory, _) = open(&new_disk(), &[]);
    let too_long = vec![b'z'; Writer::MAX_KEY_LEN + 1];
    for key in [&b""[..], b"a", b"b", &too_long] {
        let mut writer = directory.create(Kind::Rows, 1..=1, &Id(1)).unwrap();
        writer.add(b"b", b"").unwrap();
        let error = writer.add(key, b"").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        assert!(writer.finish().is_err());
    }
}
