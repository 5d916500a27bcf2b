//! Version 9: feature level 9 adds tables of rows and messages, the commands that maintain them,
//! the deletion of messages, and new rules.

use std::time::Duration;

use bytes::Bytes;
use fanfare_core::grant::Grants;
use fanfare_core::id::{Generation, NodeId};
use fanfare_core::position::{Epoch, Offset};
use fanfare_core::rule::{PatternRules, RuleTable};
use fanfare_core::shard::{Command, Shard};
use fanfare_core::testing::{retain, retain_age, topic};
use fanfare_core::topic::{Body, Filed};
use fanfare_core::view;
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored::tables::{
    self, FiledDecoder, ListedTable, RecordsRequest, RecordsResponse, Tables,
};

use crate::log::{self, assert_log_matches_golden, assert_view_matches_golden, begin, place};
use crate::v7::key;
use crate::values;

fn inbox_rules() -> PatternRules {
    let mut rules = PatternRules::new(retain_age(60), Some(Duration::from_secs(600)));
    (rules.retain_last, rules.max_payload) = (Some(1), Some(1 << 17));
    rules
}

fn set_rules(version: u64, age_secs: u64) -> Command {
    let mut table = RuleTable::default();
    (table.version, table.defaults) = (version, retain_age(age_secs));
    assert!(table.put("inbox.*".parse().unwrap(), inbox_rules()));
    Command::SetRules(table)
}

/// Applies a log that begins in memory, is converted, and then uses every new command.
fn shard() -> Shard {
    let create = Command::Create {
        topic: topic("orders"),
        own: retain(4),
    };
    let delete_message = Command::DeleteMessages {
        topic: topic("orders"),
        epoch: Epoch(1_000_001),
        offsets: vec![Offset(3)],
        costs: Vec::new(),
        announce: true,
        wall_ms: 1_767_300_001_000,
        values: Vec::new(),
    };
    let delete = Command::Delete {
        topic: topic("old"),
        epoch: None,
    };
    let sweep = Command::Sweep {
        topics: vec![topic("chat"), topic("inbox.7")],
        settled: 9,
    };
    let shrink = Command::Shrink {
        topics: vec![topic("chat")],
        bytes: 1,
    };
    let first = [("orders", "a"), ("orders", "b"), ("old", "c")];
    let second = [("orders", "d"), ("inbox.7", "e"), ("inbox.7", "f")];
    let third = [("orders", "g"), ("chat", "h"), ("chat", "i")];
    let log = vec![
        ("begin", 0, begin(8)),
        ("create", 1_000, create),
        ("place_in_memory", 2_000, place(&first)),
        ("set_level", 3_000, Command::SetLevel(9)),
        ("set_rules", 4_000, set_rules(1, 7_200)),
        ("place", 5_000, place(&second)),
        ("delete_message", 6_000, delete_message),
        ("delete", 7_000, delete),
        ("longer_rules", 70_000, set_rules(2, 86_400)),
        ("place_later", 71_000, place(&third)),
        ("sweep", 72_000, sweep),
        ("shrink", 73_000, shrink),
        ("floor", 74_000, Command::Floor(4)),
        ("unswept_rules", 75_000, set_rules(3, 3_600)),
        ("repair", 76_000, Command::Repair { seconds: 0 }),
        ("tick", 77_000, Command::Tick),
    ];
    assert_log_matches_golden("v9", log)
}

#[test]
fn a_converted_shard_has_the_same_rows_and_messages() {
    let flush = shard().flush().unwrap();
    let (mut now, mut bodies) = (Values::new(), Vec::new());
    for (name, topic) in &flush.rows {
        let row = topic.as_ref().and_then(|topic| topic.row());
        let value = row.as_ref().map(tables::encode_row).unwrap_or_default();
        assert_eq!(tables::decode_row(&value).unwrap(), row);
        now.insert(format!("row_{name}"), value.to_vec());
        let Some((topic, row)) = topic.as_ref().zip(row) else {
            continue;
        };
        for filed in topic.buffered() {
            let (offset, value) = (filed.offset, tables::encode_filed(&filed));
            assert_eq!(
                FiledDecoder::default().decode(offset, &value).unwrap(),
                filed
            );
            let key = tables::message_key(name, row.extent.stream, offset);
            now.insert(format!("key_{name}_{}", offset.0), key);
            now.insert(format!("message_{name}_{}", offset.0), value.to_vec());
            bodies.push(filed.body);
        }
    }
    assert!(bodies.contains(&Body::Deleted));
    assert!(now["row_old"].is_empty(), "an empty value removes a row");
    let last = flush.rows.last().unwrap().1.as_ref().unwrap();
    let lost = Filed {
        body: Body::Lost,
        ..last.buffered().last().unwrap()
    };
    now.insert("lost".to_owned(), tables::encode_filed(&lost).to_vec());
    assert_eq!(values("v9", "tables.txt", &now), now);
}

#[test]
fn checkpoints_and_transfers_keep_their_encoding() {
    let table = |number| ListedTable {
        number,
        id: 77 << 40,
        length: 9_000,
        hash: Bytes::from_static(&[5; 16]),
        first_entry: 3,
        last_entry: 16,
    };
    let listed = Tables {
        through: Some(16),
        rows: vec![table(1)],
        messages: vec![table(2)],
        scrubbed_wall_ms: 1_767_300_000_000,
        complete_from: None,
    };
    let request = RecordsRequest {
        checkpoint: Some(16),
        rows: true,
        first_entry: 3,
        last_entry: 15,
        after: Bytes::from_static(b"chat"),
        through: Bytes::from_static(b"orders"),
        ..RecordsRequest::default()
    };
    let response = RecordsResponse {
        keys: vec![Bytes::from_static(b"inbox.7")],
        values: vec![Bytes::from_static(b"a row")],
        resume_after: Some(Bytes::from_static(b"news")),
        checkpoint: 16,
        applied: 17,
        ..RecordsResponse::default()
    };
    let now = [
        ("listed", tables::encode(&listed)),
        ("request", tables::encode(&request)),
        ("response", tables::encode(&response)),
    ];
    let now = now
        .map(|(name, bytes)| (name.to_owned(), bytes.to_vec()))
        .into();
    let old = values("v9", "transfers.txt", &now);
    assert_eq!(old, now);
    let old = |name: &str| Bytes::from(old[name].clone());
    assert_eq!(tables::decode_tables(&old("listed")), Ok(Some(listed)));
    assert_eq!(tables::decode(&old("request")), Ok(request));
    assert_eq!(tables::decode(&old("response")), Ok(response));
}

#[test]
fn the_view_has_defaults_disk_budgets_and_the_permission_to_delete() {
    let budget = view::Command::SetDiskBudget {
        node: NodeId(1),
        generation: Generation(0),
        bytes: 200 << 30,
    };
    let pattern = view::Command::PutPattern {
        pattern: "inbox.*".parse().unwrap(),
        rules: inbox_rules(),
    };
    let grants = Grants {
        delete: vec!["chat.*".parse().unwrap()],
        ..Grants::default()
    };
    let commands = vec![
        (
            "bootstrap",
            view::Command::Bootstrap(log::bootstrap(9, 1, 1)),
        ),
        ("set_disk_budget", budget),
        (
            "set_defaults",
            view::Command::SetDefaults { rules: retain(50) },
        ),
        ("put_pattern", pattern),
        ("put_key", key(1, "moderator", grants, None)),
    ];
    assert_view_matches_golden("v9", commands);
}
