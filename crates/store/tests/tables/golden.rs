//! Tests that the bytes of format 1 stay readable, and that a newer format is named as such.

use fanfare_host::golden;
use fanfare_store::Access;

use super::*;

fn records() -> Records {
    let pairs = [("news", "1"), ("news.sport", ""), ("user.17", "inbox")];
    pairs.map(|(key, value)| (key.into(), value.into())).into()
}

#[test]
fn format_1_stays_the_same() {
    let tables = [("rows", Kind::Rows), ("msgs", Kind::Messages)].map(|(name, kind)| {
        let (disk, _) = stored(kind, &records());
        (name.to_owned(), contents(&*disk))
    });
    let now = tables.into();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1/tables.txt");
    assert_eq!(golden::values(&file, &now), now);
}

#[test]
fn a_newer_format_is_not_taken_for_damage() {
    let (disk, table) = stored(Kind::Rows, &records());
    let mut bytes = contents(&*disk);
    let (footer, checksum) = (bytes.len() - 52, bytes.len() - 4);
    bytes[footer + 8] = 2;
    seal(&table, &mut bytes, footer..checksum);
    overwrite(&*disk, &paths(&*disk)[0], &bytes);
    let result = table.get(b"news", Access::Disk);
    assert!(matches!(result, Err(Error::Unsupported { format: 2, .. })));
}
