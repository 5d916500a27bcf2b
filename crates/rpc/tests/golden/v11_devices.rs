//! Version 11: a device has a time, loses deleted topics, and can be pruned or remembered as gone.

use fanfare_core::push::device::{Device, DeviceChange, DeviceFilter};
use fanfare_core::shard::Command;
use fanfare_core::testing::{device, topic};

use crate::log::{assert_log_matches_golden, begin, place};

#[test]
fn the_same_log_removes_the_same_devices() {
    let id = |number| device("anna", number, &[]).address.id();
    let register = |number, registered_ms| {
        DeviceChange::Set(Device {
            registered_ms,
            ..device("anna", number, &["inbox", "news", "room.7"])
        })
    };
    let delete = Command::Delete {
        topic: topic("room.7"),
        epoch: None,
    };
    let prune = DeviceChange::Prune {
        filter: DeviceFilter {
            subject: Some("anna".into()),
            device: Some(id(1)),
            topics: vec!["news".parse().unwrap()],
            before_ms: Some(1_767_300_000_000),
        },
        after: "0".repeat(32).parse().ok(),
        through: Some(id(1)),
    };
    let timed = [2, 3].map(|number| register(number, 1_767_300_001_000));
    let log = vec![
        ("begin", 0, begin(10)),
        ("register", 1_000, Command::SetDevices(vec![register(1, 0)])),
        ("place", 2_000, place(&[("room.7", "a")])),
        ("delete_at_10", 3_000, delete.clone()),
        ("set_level", 4_000, Command::SetLevel(11)),
        ("register_timed", 5_000, Command::SetDevices(timed.into())),
        ("place_again", 6_000, place(&[("room.7", "b")])),
        ("delete", 7_000, delete),
        ("prune", 8_000, Command::SetDevices(vec![prune])),
        (
            "gone",
            9_000,
            Command::SetDevices(vec![DeviceChange::Gone(id(3))]),
        ),
    ];
    let shard = assert_log_matches_golden("v11/devices", log);
    let topics = |number| shard.device(id(number)).map_or(0, |one| one.topics.len());
    assert_eq!([1, 2, 3].map(topics), [1, 2, 0]);
    assert!(shard.is_gone(id(3)));
}
