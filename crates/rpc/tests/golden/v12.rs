//! Version 12: values end with their topic, deletions have costs, and forgotten topics can be deleted.

use std::time::Duration;

use fanfare_core::end::EndReason;
use fanfare_core::position::{Epoch, Offset};
use fanfare_core::rule::RuleTable;
use fanfare_core::shard::{Batch, Command, ValueAt};
use fanfare_core::testing::{draft, end_after, ending, setting, shared_state, topic, value_name};
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored::tables;

use crate::log::{assert_log_matches_golden, begin};
use crate::values;

const DAY_MS: u64 = 86_400_000;

#[test]
fn the_same_log_leaves_the_same_final_values_deletions_and_paused_deadlines() {
    let wall_ms = 1_767_300_000_000;
    let (mut rules, mut no_rules) = (RuleTable::default(), RuleTable::default());
    (rules.version, no_rules.version) = (1, 2);
    let mut lots = end_after(30);
    (lots.state, lots.forget_after) = (shared_state().state, Some(Duration::from_secs(60)));
    assert!(rules.put("lot.*".parse().unwrap(), lots));
    let drafts = vec![
        setting("lot.open", "price", "100"),
        setting("lot.sold", "price", "110"),
        ending(EndReason::Done, draft("lot.sold", "")),
    ];
    let (name, offset) = (value_name("price"), Offset(1));
    let delete = Command::DeleteMessages {
        topic: topic("lot.open"),
        epoch: Epoch(1_000_001),
        offsets: vec![offset],
        costs: vec![drafts[0].content.cost()],
        announce: false,
        wall_ms,
        values: vec![ValueAt { name, offset }],
    };
    let (topics, pattern) = (vec![topic("lot.sold")], "lot.>".parse().unwrap());
    let log = vec![
        ("begin", 0, begin(12)),
        ("rules", 0, Command::SetRules(rules)),
        ("lots", 1_000, Command::Place(Batch { wall_ms, drafts })),
        ("delete_value", 2_000, delete),
        ("forget", DAY_MS, Command::Sweep { topics, settled: 0 }),
        (
            "delete_forgotten",
            DAY_MS,
            Command::DeleteForgotten { pattern },
        ),
        ("no_rules", DAY_MS, Command::SetRules(no_rules)),
    ];
    let shard = assert_log_matches_golden("v12", log);
    assert_eq!((shard.topic_count(), shard.value_bytes()), (1, 0));

    let flush = shard.flush().unwrap();
    let mut rows = flush.rows.iter();
    let row = rows.find_map(|(_, topic)| topic.as_ref()?.row()).unwrap();
    let record = tables::encode_row(&row);
    assert_eq!(tables::decode_row(&record).unwrap(), Some(row));
    let now = Values::from([("row".to_owned(), record.to_vec())]);
    assert_eq!(values("v12", "tables.txt", &now), now);
}
