//! Devices and their cursors.

use super::*;
use crate::level::{DEVICE_REMOVAL, OUTBOUND};
use crate::push::device::{Device, DeviceChange, DeviceFilter, DeviceId, PushAddress};
use crate::testing::device;

const DAY: u64 = 24 * HOUR;

impl World {
    fn with_push() -> Self {
        let mut world = Self::new();
        let mut rules = PatternRules::default();
        rules.push_after = "0s".parse().ok();
        world.rules(">", rules);
        world
    }

    fn register(&mut self, device: Device) -> DeviceId {
        let id = device.address.id();
        self.apply(Command::SetDevices(vec![DeviceChange::Set(device)]));
        id
    }

    fn fall_behind(&mut self, device: DeviceId, to: Position) {
        let topic = name("a");
        self.apply(Command::Advance(vec![Advance::Device {
            topic,
            device,
            to,
            is_retried: true,
        }]));
    }

    /// Returns the numbers of shared cursors and of the devices' own.
    fn cursor_counts(&self) -> (usize, usize) {
        (
            self.shard.push_cursors(None).count(),
            self.shard.device_cursors().count(),
        )
    }
}

#[test]
fn a_device_gets_only_the_messages_after_its_registration() {
    let (mut world, topic) = (World::with_push(), name("a"));
    let unheard = world.publish("a");
    let anna = world.register(device("anna", 1, &["a"]));
    let first = world.publish("a");
    let ben = world.register(device("ben", 2, &["a"]));
    world.register(device("anna", 1, &["b", "a"]));
    world.restart();
    assert_eq!(world.shard.push_cursor(&topic).unwrap().after, unheard);
    assert!(world.shard.follows_since(&topic, anna).unwrap() < first);
    assert_eq!(world.shard.follows_since(&topic, ben), Some(first));
    world.apply(Command::Repair { seconds: 0 });
    assert_eq!(
        world.shard.follows_since(&topic, ben),
        world.shard.head(&topic).ok()
    );
}

#[test]
fn a_restore_drops_pending_pushes_and_keeps_the_devices() {
    let (mut world, topic) = (World::with_push(), name("a"));
    let anna = world.register(device("anna", 1, &["a"]));
    let sent = world.publish("a");
    world.fall_behind(anna, sent.before());
    world.shard.leave_old_cluster();
    world.restart();
    assert_eq!(world.cursor_counts(), (0, 0));
    world.apply(Command::Repair { seconds: 500 });
    let next = world.publish("a");
    assert_eq!(
        world.shard.push_cursor(&topic).unwrap().after,
        next.before()
    );
    assert!(world.shard.follows_since(&topic, anna).unwrap() < next);
}

#[test]
fn a_fan_out_continues_after_the_last_device_served() {
    let (mut world, topic) = (World::with_push(), name("a"));
    let mut ids = [1, 2, 3].map(|n| world.register(device("anna", n, &["a", "b"])));
    ids.sort();
    let head = world.publish("a");
    let push = |to, served| Advance::Push {
        topic: name("a"),
        to,
        served,
    };
    let out_of_order = [ids[1], ids[0]].map(|id| push(head.before(), Some(id)));
    world.apply(Command::Advance(out_of_order.into()));
    world.fall_behind(ids[0], head.before());
    world.restart();
    let served = world.shard.push_cursor(&topic).unwrap().served;
    let rest = world.shard.followers(&topic, served);
    assert!(rest.map(|(id, _)| id).eq([ids[2]]));
    world.apply(Command::Advance(vec![push(head, None)]));
    assert_eq!(world.cursor_counts(), (0, 1));
    let device = ids[0];
    world.apply(Command::Advance(vec![Advance::Rejoin { topic, device }]));
    assert_eq!(world.cursor_counts(), (0, 0));
}

#[test]
fn cursors_end_with_their_topic_rule_or_device_and_late_progress_does_not_revive_them() {
    let set =
        |topics: &[&str]| Command::SetDevices(vec![DeviceChange::Set(device("anna", 1, topics))]);
    let delete = Command::Delete {
        topic: name("a"),
        epoch: None,
    };
    for ending in [delete, Command::SetRules(table(9)), set(&[]), set(&["b"])] {
        let mut world = World::with_push();
        let id = world.register(device("anna", 1, &["a"]));
        let head = world.publish("a");
        world.fall_behind(id, head.before());
        assert_eq!(world.cursor_counts(), (1, 1));
        world.apply(ending);
        world.fall_behind(id, head);
        assert_eq!(world.cursor_counts(), (0, 0));
    }
}

#[test]
fn a_new_owner_replaces_the_old_one_and_its_backlog() {
    let mut world = World::with_push();
    let id = world.register(device("anna", 1, &["a"]));
    let head = world.publish("a");
    world.fall_behind(id, head.before());
    world.register(device("ben", 1, &["a"]));
    assert!(world.shard.devices_of("anna").is_empty());
    assert_eq!(world.shard.devices_of("ben"), [id]);
    assert_eq!(world.cursor_counts(), (0, 0));
}

#[test]
fn a_revocation_removes_the_matching_topics_of_one_subject() {
    let mut world = World::with_push();
    let anna = world.register(device("anna", 1, &["chat.7", "inbox"]));
    let ben = device("ben", 2, &["chat.7"]);
    world.register(ben.clone());
    let inbox_only = Some(device("anna", 1, &["inbox"]));
    for (patterns, left) in [
        (vec!["chat.*".parse().unwrap()], inbox_only),
        (vec![], None),
    ] {
        let subject = "anna".into();
        let change = DeviceChange::Revoke { subject, patterns };
        assert!(world.shard.changes_devices(&change, 0));
        world.apply(Command::SetDevices(vec![change.clone()]));
        assert!(!world.shard.changes_devices(&change, 0));
        assert_eq!(world.shard.device(anna), left);
    }
    assert_eq!(world.shard.device_bytes(), ben.cost());
}

#[test]
fn the_oldest_of_21_devices_is_removed_and_the_others_expire_unless_renewed() {
    let mut world = World::with_push();
    let numbered = |n| device("anna", n, &["b", "a", "b"]);
    let ids: Vec<_> = (0..21)
        .map(|n| world.later(1).register(numbered(n)))
        .collect();
    assert_eq!(
        (world.shard.device_count(), world.shard.device(ids[0])),
        (20, None)
    );
    let renewal = DeviceChange::Set(numbered(5));
    assert!(!world.shard.changes_devices(&renewal, DAY));
    assert!(world.shard.changes_devices(&renewal, DAY + 6));
    world.idle(269 * DAY);
    assert_eq!(world.shard.device_count(), 20);
    world.register(numbered(5));
    world.restart();
    world.idle(DAY);
    assert_eq!(world.shard.devices_of("anna"), [ids[5]]);
}

#[test]
fn a_snapshot_of_many_devices_is_not_affected_by_later_entries() {
    let mut world = World::with_push();
    let all = |topics: &[&str]| {
        let devices = (0..3_000).map(|n| device(&n.to_string(), n, topics));
        Command::SetDevices(devices.map(DeviceChange::Set).collect())
    };
    world.apply(all(&["a"]));
    let (frozen, bytes) = (world.shard.freeze(), world.shard.device_bytes());
    assert_eq!(world.blocks().len(), 4, "the devices need two blocks");
    world.apply(all(&[]));
    let restored = Shard::restore(SHARDS, frozen).unwrap();
    assert_eq!(restored.followers(&name("a"), None).count(), 3_000);
    assert_eq!(
        (restored.device_bytes(), world.shard.device_bytes()),
        (bytes, 0)
    );
}

#[test]
fn a_late_step_does_not_revive_the_backlog_of_an_earlier_registration() {
    let mut world = World::with_push();
    let id = world.register(device("anna", 1, &["a"]));
    let old = world.publish("a");
    world.register(device("ben", 1, &["a"]));
    world.publish("a");
    world.fall_behind(id, old.before());
    assert_eq!(world.cursor_counts(), (1, 0));
}

#[test]
fn deleting_a_topic_ends_its_registrations_from_level_11() {
    for level in [OUTBOUND, DEVICE_REMOVAL] {
        let mut world = World::at_level(level);
        let anna = world.register(device("anna", 1, &["inbox", "room.7"]));
        let ben = world.register(device("ben", 2, &["room.7"]));
        world.publish("room.7");
        world.delete("room.7").unwrap();
        let topics = |id| world.shard.device(id).map_or(0, |one| one.topics.len());
        let expected = if level == OUTBOUND { [2, 1] } else { [1, 0] };
        assert_eq!([anna, ben].map(topics), expected);
        assert!(world.shard.follows_since(&name("inbox"), anna).is_some());
    }
}

#[test]
fn deleting_a_topic_without_messages_ends_its_registrations_unless_it_names_an_epoch() {
    let mut world = World::new();
    world.register(device("anna", 1, &["room.7"]));
    world.apply(Command::Delete {
        topic: name("room.7"),
        epoch: Some(Epoch(FIRST)),
    });
    assert_eq!(world.shard.device_count(), 1);
    assert_eq!(world.delete("room.7"), Err(Code::TopicNotFound.into()));
    assert_eq!(world.shard.device_count(), 0);
}

#[test]
fn a_topic_that_is_forgotten_keeps_its_devices() {
    let mut world = World::new();
    let id = world.register(device("anna", 1, &["inbox"]));
    world.publish("inbox");
    world.idle(200 * DAY);
    assert_eq!(world.shard.topic_count(), 0);
    assert!(world.shard.follows_since(&name("inbox"), id).is_some());
}

#[test]
fn only_a_single_use_address_is_remembered_as_gone() {
    let mut world = World::with_push();
    let web = device("anna", 1, &["a"]);
    for (address, is_remembered) in [
        (web.address.clone(), true),
        (PushAddress::FcmToken("a".to_owned()), true),
        (PushAddress::FcmInstallation("a".to_owned()), false),
        (PushAddress::Apns("a".to_owned()), false),
    ] {
        let id = world.register(Device {
            address,
            ..web.clone()
        });
        world.apply(Command::SetDevices(vec![DeviceChange::Gone(id)]));
        world.restart();
        assert_eq!(world.shard.device(id), None);
        assert_eq!(world.shard.is_gone(id), is_remembered);
    }
}

#[test]
fn a_renewal_is_stored_early_only_to_give_a_device_its_first_time() {
    let mut world = World::with_push();
    let at = |registered_ms| Device {
        registered_ms,
        ..device("anna", 1, &["a"])
    };
    world.register(at(0));
    assert!(world.shard.changes_devices(&DeviceChange::Set(at(5)), 0));
    world.register(at(5));
    assert!(!world.shard.changes_devices(&DeviceChange::Set(at(9)), 0));
}

#[test]
fn a_filter_removes_exactly_what_it_finds() {
    let filter =
        |subject: Option<&str>, number: Option<u64>, pattern: &str, before_ms| DeviceFilter {
            subject: subject.map(Arc::from),
            device: number.map(|number| device("", number, &[]).address.id()),
            topics: pattern.parse().into_iter().collect(),
            before_ms,
        };
    // The last member counts the topics that remain of each device.
    for (filter, left) in [
        (filter(Some(""), None, "", None), [0, 2, 2]),
        (filter(Some("anna"), None, "room.*", None), [2, 1, 1]),
        (filter(None, Some(2), "", None), [2, 2, 0]),
        (filter(Some("ben"), Some(2), "", None), [2, 2, 2]),
        (filter(None, None, "room.7", None), [1, 1, 1]),
        (filter(None, None, "", Some(2_000)), [0, 0, 2]),
        (filter(None, None, "inbox", Some(1_000)), [1, 2, 2]),
    ] {
        let mut world = World::with_push();
        let ids = [("", 0), ("anna", 1), ("anna", 2)].map(|(subject, number)| {
            world.register(Device {
                registered_ms: 1_000 * number,
                ..device(subject, number, &["inbox", "room.7"])
            })
        });
        world.restart();
        let (found, through) = world.shard.find_devices(&filter, None);
        let found: usize = found.iter().map(|one| one.topics.len()).sum();
        assert_eq!(found + left.iter().sum::<usize>(), 6, "{filter}");
        world.apply(Command::SetDevices(vec![DeviceChange::Prune {
            filter: filter.clone(),
            after: None,
            through,
        }]));
        let topics = |id| world.shard.device(id).map_or(0, |one| one.topics.len());
        assert_eq!(ids.map(topics), left, "{filter}");
    }
}

#[test]
fn the_pages_of_several_shards_cover_each_device_once() {
    use crate::leader::OutboundScheduler;
    use crate::outbound::call::{DevicePage, Reply};

    let mut worlds = [World::new(), World::new()];
    for number in 0..900 {
        worlds[0].register(device(&number.to_string(), number, &["a"]));
        if number % 3 == 0 {
            worlds[1].register(device(&number.to_string(), number, &["b"]));
        }
    }
    let (node, filter) = (
        OutboundScheduler::new(|_| None, false),
        DeviceFilter::default(),
    );
    let (mut after, mut pages, mut topics) = (None, 0, Vec::new());
    while pages == 0 || after.is_some() {
        let reply = |world: &World| {
            let (found, through) = world.shard.find_devices(&filter, after);
            Reply {
                devices: found.into_iter().map(|one| node.describe(one)).collect(),
                through,
                ..Reply::default()
            }
        };
        let DevicePage {
            devices, through, ..
        } = DevicePage::merge(worlds.iter().map(reply).collect());
        let before = worlds[0].shard.device_count();
        for world in &mut worlds {
            world.apply(Command::SetDevices(vec![DeviceChange::Prune {
                filter: filter.clone(),
                after,
                through,
            }]));
        }
        assert_eq!(before - worlds[0].shard.device_count(), devices.len());
        topics.extend(devices.iter().map(|one| one.topics.len()));
        (after, pages) = (through, pages + 1);
    }
    assert!(pages > 2);
    assert_eq!((topics.len(), topics.iter().sum()), (900, 1_200_usize));
    assert_eq!(worlds.map(|world| world.shard.device_count()), [0, 0]);
}

#[test]
fn a_restored_device_is_silent_until_it_registers_again_or_is_released() {
    let mut world = World::with_push();
    let anna = world.register(device("anna", 1, &["a"]));
    let ben = world.register(device("ben", 2, &["a"]));
    let silent = |world: &World| [anna, ben].map(|id| world.shard.silence_of(id).is_some());
    world.shard.silence_devices(Some(7_000));
    world.restart();
    assert_eq!(silent(&world), [true, true]);

    let unchanged = DeviceChange::Set(device("anna", 1, &["a"]));
    assert!(world.shard.changes_devices(&unchanged, 0));
    world.apply(Command::SetDevices(vec![unchanged]));
    assert_eq!(world.shard.silent_devices(), 1);
    world.restart();
    assert_eq!(silent(&world), [false, true]);

    world.shard.silence_devices(Some(9_000));
    assert_eq!(silent(&world), [true, true]);
    assert_eq!(world.shard.devices_copied_ms(), Some(7_000));
    world.apply(Command::SetDevices(vec![DeviceChange::Release]));
    world.restart();
    assert_eq!(silent(&world), [false, false]);
    assert_eq!(world.shard.devices_copied_ms(), None);
}

#[test]
fn a_silence_that_is_repeated_after_its_repair_spares_new_registrations() {
    let mut world = World::with_push();
    let silence = || Command::SetDevices(vec![DeviceChange::Silence { seconds: 500 }]);
    world.register(device("anna", 1, &["a"]));
    world.apply(silence());
    world.apply(Command::Repair { seconds: 500 });
    world.register(device("ben", 2, &["a"]));
    world.apply(silence());
    assert_eq!(world.shard.silent_devices(), 1);
}
