//! Version 11: feature level 11 adds the trimming of one prefix, presence events that the leader
//! has no room for, the deletion of many topics in one entry, and the revocation of a tenant.

use fanfare_core::credential::Revoked;
use fanfare_core::hook::{HookId, HookTable};
use fanfare_core::shard::{Announcement, Command, RoomChange};
use fanfare_core::testing::{hook, limits, quota, topic};
use fanfare_core::view;
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored::tables;

use crate::log::{assert_log_matches_golden, assert_view_matches_golden, begin, bootstrap, place};
use crate::values;

const HOOK: HookId = HookId(2);
const WALL_MS: u64 = 1_767_300_001_000;
const DAY: u64 = 86_400_000;

#[test]
fn the_same_log_cuts_the_same_topics() {
    let older = [("t.noisy.1", "a"), ("t.quiet.1", "b")];
    let cut = Command::Cut {
        topics: vec![topic("t.noisy.1"), topic("t.noisy.missing")],
        entry: 3,
    };
    let log = vec![
        ("begin", 0, begin(11)),
        ("place", 1_000, place(&older)),
        ("place_later", 2_000, place(&[("t.noisy.1", "c")])),
        ("cut", 3_000, cut),
    ];
    let shard = assert_log_matches_golden("v11/cut", log);
    assert!(shard.paging().unwrap().has_cut);

    let mut now = Values::new();
    for (name, topic) in &shard.flush().unwrap().rows {
        let Some(row) = topic.as_ref().and_then(|topic| topic.row()) else {
            continue;
        };
        let is_cut = row.extent.cuts.budget_entry == 3;
        assert_eq!(is_cut, name.as_str() == "t.noisy.1", "{name}");
        let value = tables::encode_row(&row);
        assert_eq!(tables::decode_row(&value).unwrap(), Some(row));
        now.insert(format!("row_{name}"), value.to_vec());
    }
    assert_eq!(now.len(), 2);
    assert_eq!(values("v11/cut", "tables.txt", &now), now);
}

#[test]
fn the_same_log_loses_the_same_refused_events() {
    let hooks = HookTable {
        version: 1,
        rows: [(HOOK, hook("rooms", &[], &["t.>"]).filter)].into(),
    };
    let occupied = |events, is_refused| Announcement {
        events: topic(events),
        changes: vec![RoomChange::Occupied],
        is_refused,
    };
    let announce = Command::Announce {
        wall_ms: WALL_MS,
        rooms: vec![
            occupied("$events.t.noisy.1", true),
            occupied("$events.t.quiet.1", false),
        ],
    };
    let log = vec![
        ("begin", 0, begin(11)),
        ("set_hooks", 1_000, Command::SetHooks(hooks)),
        ("announce", 2_000, announce),
    ];
    let shard = assert_log_matches_golden("v11/refused_events", log);
    assert_eq!(shard.topic_count(), 1);
    assert_eq!(shard.hook_backlog(HOOK).lost.over_limit, 1);
}

#[test]
fn the_same_log_deletes_the_same_topics_of_a_tenant() {
    let messages = [("t.acme.1", "a"), ("t.acme.2", "b"), ("t.big.1", "c")];
    let topics = ["t.acme.1", "t.acme.2", "t.acme.missing"].map(topic).into();
    let log = vec![
        ("begin", 0, begin(11)),
        ("place", 1_000, place(&messages)),
        ("delete_topics", 2_000, Command::DeleteTopics { topics }),
    ];
    let shard = assert_log_matches_golden("v11/erasure", log);
    assert_eq!(shard.topic_count(), 1);
}

#[test]
fn the_view_keeps_the_revocation_of_a_tenant() {
    let declare = view::Command::PutQuota {
        quota: quota("t.*.>", limits(None, None, None)),
        merge: false,
    };
    // The subject is spelled out, because its prefix is part of the stored format.
    let subject = "$tenant.t.acme";
    let revoke = view::Command::Revoke {
        subject: subject.into(),
        row: Revoked::new(WALL_MS, WALL_MS + DAY),
    };
    let lift = view::Command::LiftRevocation {
        subject: subject.into(),
    };
    let commands = vec![
        ("bootstrap", view::Command::Bootstrap(bootstrap(11, 1, 1))),
        ("declare", declare),
        ("revoke", revoke),
        ("lift", lift),
    ];
    assert_view_matches_golden("v11/erasure", commands);
}
