//! Version 11: feature level 11 adds the hold and the restore.

use std::sync::Arc;

use fanfare_core::id::ShardId;
use fanfare_core::view::{Command, View};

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

#[test]
fn a_restored_view_keeps_its_unloaded_shards() {
    let (shard, mut view) = (ShardId(0), View::empty());
    view.apply(&Command::Bootstrap(bootstrap(11, 1, 1)));
    view.begin_hold(500, Some(1_000));
    let hold = view.hold.as_mut().unwrap();
    hold.unloaded.insert(shard);
    hold.is_scratch = true;
    let commands = vec![
        ("restore", Command::Restore(Arc::new(view))),
        ("loaded", Command::ShardLoaded { shard }),
    ];
    assert_view_matches_golden("v11/restore", commands);
}
