//! Version 11: feature level 11 adds the time of the cluster's last snapshot.

use fanfare_core::view::Command;
use fanfare_rpc::convert::stored;

use crate::log::{assert_view_matches_golden, bootstrap};

#[test]
fn the_view_keeps_the_time_of_the_last_snapshot() {
    let record = Command::RecordSnapshot {
        started_ms: 1_000,
        now_ms: 2_000,
    };
    let commands = vec![
        ("bootstrap", Command::Bootstrap(bootstrap(11, 1, 1))),
        ("record", record),
    ];
    assert_view_matches_golden("v11/snapshots", commands);
}

#[test]
fn a_barrier_is_only_its_tag() {
    let bytes = stored::encode_view_command(&Command::Barrier);
    assert_eq!(bytes[..], [1, 0xba, 0x09, 0]);
    assert_eq!(stored::decode_view_command(&bytes), Ok(Command::Barrier));
}
