use super::super::record;
use super::*;

#[test]
fn a_roster_lists_the_recent_writers_and_keeps_its_encoding() {
    let mut roster = Roster::default();
    roster.note(800, (1, 64), 40);
    roster.note(900, (4, 70), 40);
    roster.note(3, (4, 5 << 20), 40);
    roster.note(u64::MAX, (4, 6 << 20), 40);
    roster.written(40, (4, 6 << 20));
    let mut bytes = Vec::new();
    let record = roster.record((4, 6 << 20), 64 << 20);
    record.encode(0, 5, &mut bytes);
    let now = [("roster".to_owned(), bytes)].into();
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/v1/roster.txt");
    let old = fanfare_host::golden::values(std::path::Path::new(dir), &now);
    let found = record::decode(&old["roster"], 5).unwrap();
    let stored = StoredRoster::read(&found, 4).unwrap();
    assert_eq!(old, now);
    assert_eq!(stored.horizon, (4, 5 << 20));
    let row = |last| Row { count: 1, last };
    let rows = [(3, row((4, 5 << 20))), (u64::MAX, row((4, 6 << 20)))];
    assert_eq!(stored.rows, BTreeMap::from(rows));
}

#[test]
fn the_window_extends_into_the_previous_segment() {
    let mut roster = Roster::default();
    roster.note(1, (2, 70), 40);
    roster.note(1, (2, (64 << 20) - 5_000), 40);
    roster.written(40, (2, (64 << 20) - 4_000));
    let mut bytes = Vec::new();
    roster.record((3, 500), 64 << 20).encode(0, 5, &mut bytes);
    let stored = StoredRoster::read(&record::decode(&bytes, 5).unwrap(), 3).unwrap();
    assert_eq!(stored.horizon, (2, 63 << 20));
    assert_eq!(stored.rows[&1].last, (2, (64 << 20) - 5_000));
    assert_eq!(stored.rows[&1].count, 2);
}
