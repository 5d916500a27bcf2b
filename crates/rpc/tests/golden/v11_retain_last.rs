//! Version 11: a higher `retain_last` protects existing messages, which adds a field to a row and
//! one to the earlier rules of a checkpoint.

use bytes::Bytes;
use fanfare_core::extent::Lapse;
use fanfare_core::position::Offset;
use fanfare_core::shard::Block;
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored::{self, tables};

use crate::values;

fn stored_by(version: &str, file: &str, name: &str) -> Bytes {
    values(version, file, &Values::new())[name].clone().into()
}

#[test]
fn a_row_keeps_what_had_expired_when_retain_last_was_raised() {
    let row = tables::decode_row(&stored_by("v9", "tables.txt", "row_chat"));
    let mut row = row.unwrap().unwrap();
    assert!(row.extent.lapses.is_empty());
    row.extent.lapses.push(Lapse {
        kept_from: Offset(9),
        time_ms: 10,
        budget_bytes: 11,
        budget_entry: 12,
    });
    let golden = stored_by("v11", "retain_last.txt", "row");
    assert_eq!(tables::encode_row(&row), golden);
    assert_eq!(tables::decode_row(&golden).unwrap(), Some(row));
}

#[test]
fn earlier_rules_say_whether_their_change_protects_existing_messages() {
    let block = stored::decode_block(&stored_by("v9", "shard_snapshot.txt", "block_00"));
    let Block::Header(mut header) = block.unwrap() else {
        panic!("a snapshot begins with its header");
    };
    let earlier = &mut header.paging.as_mut().unwrap().earlier_rules[0];
    assert!(!earlier.protects_existing);
    earlier.protects_existing = true;
    let block = Block::Header(header);
    let golden = stored_by("v11", "retain_last.txt", "header");
    assert_eq!(stored::encode_block(&block), golden);
    assert_eq!(stored::decode_block(&golden).unwrap(), block);
}
