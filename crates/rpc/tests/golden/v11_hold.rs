//! Version 11: feature level 11 adds the hold.

use fanfare_core::id::ShardId;
use fanfare_core::view::Command;

use crate::log::{assert_view_matches_golden, bootstrap};

#[test]
fn the_view_keeps_its_hold() {
    let (shard, after, seconds) = (ShardId(0), 7, 500);
    let commands = vec![
        ("bootstrap", Command::Bootstrap(bootstrap(11, 1, 1))),
        ("adopt", Command::AdoptCopy { after, seconds }),
        ("restored", Command::ShardRestored { shard, seconds }),
        ("resume", Command::Resume),
    ];
    assert_view_matches_golden("v11/hold", commands);
}
