//! Version 12: lost shards are recreated, the view knows its origin and its repositories, and restored
//! devices are silent.

use std::sync::Arc;

use fanfare_core::id::{ClusterId, NodeId, ReplicaId, ShardId};
use fanfare_core::push::device::DeviceChange;
use fanfare_core::shard;
use fanfare_core::testing::device;
use fanfare_core::view::{Command, View};

use crate::log::{assert_log_matches_golden, assert_view_matches_golden, begin, bootstrap};

#[test]
fn the_view_keeps_its_origin_its_repositories_and_a_recreated_shard() {
    let mut view = View::empty();
    view.apply(&Command::Bootstrap(bootstrap(12, 1, 1)));
    view.begin_hold(500, Some(1_000));
    view.last_snapshot_ms = 1_000;
    view.predecessor = Some(ClusterId(7));
    view.copy_of = Some("shop".to_owned());
    let shard = ShardId(0);
    let replica = ReplicaId(view.next_replica);
    let recreate = Command::RecreateShards {
        base: view.version,
        seconds: 600,
        homes: [(shard, NodeId(1))].into(),
    };
    let location = "s3://backups/shop".to_owned();
    let commands = vec![
        ("restore", Command::Restore(Arc::new(view))),
        ("recreate", recreate),
        ("loaded", Command::ReplicaLoaded { shard, replica }),
        ("repository", Command::RecordRepository { location }),
        ("verified", Command::RecordVerified { started_ms: 1_000 }),
    ];
    assert_view_matches_golden("v12/recovery", commands);
}

#[test]
fn the_same_log_silences_the_same_devices() {
    let change = |change| shard::Command::SetDevices(vec![change]);
    let register = DeviceChange::Set(device("anna", 1, &["inbox"]));
    let log = vec![
        ("begin", 0, begin(12)),
        ("register", 1_000, change(register)),
        (
            "silence",
            2_000,
            change(DeviceChange::Silence { seconds: 500 }),
        ),
        ("release", 3_000, change(DeviceChange::Release)),
        (
            "silence_again",
            4_000,
            change(DeviceChange::Silence { seconds: 600 }),
        ),
    ];
    assert_log_matches_golden("v12/recovery", log);
}
