use fanfare_types::gap::{GapReason, TrimmedBy};
use fanfare_types::id::ShardId;

use super::*;

#[test]
fn a_gap_without_a_topic_has_the_time_of_sending() {
    let lost = HookBody::Lost {
        shard: ShardId(0),
        reason: GapReason::Trimmed(Some(TrimmedBy::Budget)),
        missed: 3,
        total: 9,
    };
    let expected = concat!(
        r#"{"type":"items","timestamp":"1970-01-01T00:00:01.500Z","hook":"orders","#,
        r#""items":[{"type":"gap","reason":"trimmed","by":"budget","missed":3}]}"#
    );
    assert_eq!(str::from_utf8(&body("orders", &lost, 1_500)), Ok(expected));
}

#[test]
fn the_gap_of_a_repair_has_the_fields_of_other_gaps_without_a_topic() {
    let (shard, counter) = (ShardId(0), 9);
    let body = body("orders", &HookBody::Repaired { shard, counter }, 0);
    assert!(body.ends_with(br#""items":[{"type":"gap","reason":"data_loss","missed":0}]}"#));
}
