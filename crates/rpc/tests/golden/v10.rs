//! Version 10: feature level 10 adds hooks, devices, their cursors, presence events, the rule
//! `push_after` and the outbox.

use fanfare_core::hook::{Hook, HookChange, HookId, HookTable, Rotation};
use fanfare_core::position::Position;
use fanfare_core::presence::{Member, MemberData};
use fanfare_core::push::device::{Device, DeviceChange, PushAddress};
use fanfare_core::rule::{PatternRules, RuleTable};
use fanfare_core::shard::{Advance, Announcement, Batch, Command, Losses, RoomChange, Secret};
use fanfare_core::testing::{device, hook, outbox_row, topic};
use fanfare_core::view;

use crate::log::{assert_log_matches_golden, assert_view_matches_golden, begin, bootstrap, place};

const HOOK: HookId = HookId(2);
const WALL_MS: u64 = 1_767_300_001_000;

fn orders_hook() -> Hook {
    hook("orders", &["inbox", "old"], &["chat.*"])
}

fn push_after(delay: &str) -> PatternRules {
    let mut rules = PatternRules::default();
    rules.push_after = Some(delay.parse().unwrap());
    rules
}

fn browser(number: u64) -> Device {
    device("anna", number, &["inbox", "news"])
}

fn change_devices() -> Command {
    let app = |address| {
        DeviceChange::Set(Device {
            address,
            ..device("ben", 0, &["news", "inbox"])
        })
    };
    Command::SetDevices(vec![
        app(PushAddress::FcmToken("token".to_owned())),
        app(PushAddress::FcmInstallation("fid".to_owned())),
        app(PushAddress::Apns("0aF1".to_owned())),
        DeviceChange::Remove(browser(2).address.id()),
        DeviceChange::Revoke {
            subject: "ben".into(),
            patterns: vec!["news".parse().unwrap()],
        },
    ])
}

fn advance() -> Command {
    let (to, device) = (Position::new(1_000_001, 1), browser(1).address.id());
    let losses = Losses {
        ended: 1,
        over_limit: 2,
        repaired: 0,
    };
    Command::Advance(vec![
        Advance::Hook {
            hook: HOOK,
            topic: topic("inbox"),
            to,
            missed: 1,
            wall_ms: WALL_MS,
        },
        Advance::Reported { hook: HOOK, losses },
        Advance::Push {
            topic: topic("inbox"),
            to,
            served: Some(device),
        },
        Advance::Rejoin {
            topic: topic("inbox"),
            device,
        },
        Advance::Device {
            topic: topic("inbox"),
            device,
            to,
            is_retried: true,
        },
    ])
}

fn announce() -> Command {
    let joined = |id: &str, data| {
        RoomChange::Joined(Member {
            id: id.parse().unwrap(),
            data,
        })
    };
    let changes = vec![
        RoomChange::Occupied,
        joined("anna", MemberData::of_compact("[1]").ok()),
        RoomChange::Left("anna".parse().unwrap()),
        RoomChange::Vacated,
        joined("ben", None),
    ];
    let events = topic("$events.chat.7");
    Command::Announce {
        wall_ms: WALL_MS,
        rooms: vec![Announcement {
            events,
            changes,
            is_refused: false,
        }],
    }
}

#[test]
fn the_same_log_gives_the_same_cursors_devices_and_events() {
    let mut rules = RuleTable::default();
    rules.version = 1;
    assert!(rules.put("inbox".parse().unwrap(), push_after("10s")));
    let hooks = HookTable {
        version: 2,
        rows: [(HOOK, orders_hook().filter)].into(),
    };
    let register = [1, 2].map(browser).map(DeviceChange::Set).into();
    let messages = [("inbox", "a"), ("inbox", "b"), ("old", "c")];
    let delete = Command::Delete {
        topic: topic("old"),
        epoch: None,
    };
    let rows = [(1, 5), (1, 6), (2, 5)].map(|(key, round)| outbox_row("inbox", key, (3, round)));
    let outbox = Batch {
        wall_ms: WALL_MS,
        drafts: rows.into(),
    };
    let log = vec![
        ("begin", 0, begin(9)),
        ("set_level", 1_000, Command::SetLevel(10)),
        ("set_rules", 2_000, Command::SetRules(rules)),
        ("set_hooks", 3_000, Command::SetHooks(hooks)),
        ("register", 4_000, Command::SetDevices(register)),
        ("place", 5_000, place(&messages)),
        ("change_devices", 6_000, change_devices()),
        ("delete", 7_000, delete),
        ("advance", 8_000, advance()),
        ("announce", 9_000, announce()),
        ("outbox", 10_000, Command::Place(outbox)),
        ("repair", 11_000, Command::Repair { seconds: 0 }),
    ];
    let shard = assert_log_matches_golden("v10", log);
    let backlog = shard.hook_backlog(HOOK);
    assert_eq!(
        (backlog.lag, backlog.missed, shard.device_count()),
        (8, 2, 4)
    );
}

#[test]
fn the_view_keeps_hooks_and_push_after() {
    use view::Command as C;
    let create = |hook| C::CreateHook {
        hook: Box::new(hook),
    };
    let pusher = Hook::pusher("7", vec!["pusher.7.>".parse().unwrap()]);
    let change = HookChange {
        url: Some("https://127.0.0.1:1/new".to_owned()),
        batch: Some(100),
        parallel: Some(4),
        paused: Some(true),
        rotate: Some(Rotation {
            secret: Secret([9; 32]),
            wall_ms: WALL_MS,
        }),
        ..HookChange::default()
    };
    let (pattern, rules) = ("inbox".parse().unwrap(), push_after("0s"));
    let commands = vec![
        ("bootstrap", C::Bootstrap(bootstrap(10, 1, 1))),
        ("create_hook", create(orders_hook())),
        ("create_pusher_hook", create(pusher)),
        ("change_hook", C::ChangeHook { id: HOOK, change }),
        ("delete_hook", C::DeleteHook { id: HOOK }),
        ("push_after", C::PutPattern { pattern, rules }),
    ];
    assert_view_matches_golden("v10", commands);
}
