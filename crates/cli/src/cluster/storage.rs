//! Formats what the nodes report about their history: disk use, budgets and scrubs.

use std::time::Duration;

use fanfare_client::{NodeStorage, Survey};
use fanfare_core::level::ON_DISK;
use fanfare_core::millis;
use serde_json::{Value, json};

use crate::node::name_of;
use crate::table::{age, bytes, or_dash, table};

/// Returns the cluster's feature level, or `None` if only older releases responded.
pub(super) fn level(survey: &Survey) -> Option<u32> {
    survey.storage.values().map(|storage| storage.level).max()
}

/// Returns the bytes of a node's history files, and of the messages that are only in its log so far.
fn used_bytes(storage: &NodeStorage) -> u64 {
    storage.disk_bytes + storage.memory_bytes
}

/// Formats a table of the history files after an empty line, or nothing below level 9.
pub(super) fn usage_text(survey: &Survey) -> String {
    if level(survey) < Some(ON_DISK) {
        return String::new();
    }
    let row = |(id, storage): (_, &NodeStorage)| {
        let (used, budget) = (used_bytes(storage), storage.disk_budget_bytes);
        let percent = used.saturating_mul(100).checked_div(budget);
        [
            name_of(&survey.overview, id),
            bytes(used),
            bytes(budget),
            or_dash(percent.map(|percent| format!("{percent}%"))),
            or_dash(storage.free_bytes.map(bytes)),
            or_dash(storage.scrub_age.map(|time| format!("{} ago", age(time)))),
        ]
    };
    let rows: Vec<_> = survey.storage.iter().map(|(id, s)| row((*id, s))).collect();
    let head = "HISTORY|>ON DISK|>BUDGET|>USED|>FREE|SCRUBBED";
    format!("\n\n{}", table(head, &rows).join("\n"))
}

/// Returns the age of the cluster's last snapshot. A node that is behind may know only an earlier one.
pub(super) fn snapshot_age(survey: &Survey) -> Option<Duration> {
    let ages = survey.storage.values();
    ages.filter_map(|storage| storage.snapshot_age).min()
}

/// Returns a node's history files as JSON, or `None` below level 9.
pub(super) fn usage_json(storage: &NodeStorage) -> Option<Value> {
    let damage = storage.damage.iter();
    let damage = damage.map(|(shard, detail)| json!({ "shard": shard.0, "detail": detail }));
    (storage.level >= ON_DISK).then(|| {
        json!({
            "disk_bytes": storage.disk_bytes,
            "buffer_bytes": storage.memory_bytes,
            "disk_budget_bytes": storage.disk_budget_bytes,
            "free_bytes": storage.free_bytes,
            "scrub_age_ms": storage.scrub_age.map(millis),
            "damage": damage.collect::<Vec<_>>(),
        })
    })
}

/// Describes how much disk each node may use, if the next upgrade moves the history there.
pub(super) fn upgrade_plan(survey: &Survey) -> Option<String> {
    level(survey).filter(|level| level + 1 == ON_DISK)?;
    let row = |(id, storage): (_, &NodeStorage)| {
        [
            name_of(&survey.overview, id),
            bytes(storage.memory_bytes),
            or_dash(storage.free_bytes.map(bytes)),
            bytes(storage.disk_budget_bytes),
        ]
    };
    let rows: Vec<_> = survey.storage.iter().map(|(id, s)| row((*id, s))).collect();
    Some(format!(
        "level {ON_DISK} keeps the history on disk, up to each node's `history.disk`:\n{}",
        table("NODE|>HISTORY NOW|>FREE|>MAY TAKE", &rows).join("\n")
    ))
}

#[cfg(test)]
mod tests {
    use fanfare_core::id::{NodeId, ShardId};

    use super::*;

    fn survey(level: u32) -> Survey {
        let mut storage = NodeStorage::default();
        storage.level = level;
        (storage.disk_bytes, storage.disk_budget_bytes) = (20_180 << 20, 80 << 30);
        (storage.memory_bytes, storage.free_bytes) = (300 << 20, Some(140 << 30));
        storage.scrub_age = Some(Duration::from_secs(3 * 86_400));
        storage.damage = vec![(ShardId(3), "7.msgs has a bad block".to_owned())];
        let mut survey = Survey::default();
        survey.overview = crate::testing::overview(&[1], &[]);
        survey.storage.insert(NodeId(1), storage);
        survey
    }

    #[test]
    fn disk_use_is_shown_from_level_9() {
        let text = "

HISTORY  ON DISK  BUDGET  USED     FREE  SCRUBBED
n1        20 GiB  80 GiB   25%  140 GiB  3d ago";
        assert_eq!(usage_text(&survey(9)), text);
        assert_eq!(usage_text(&survey(8)), "");
        let json = usage_json(&survey(9).storage[&NodeId(1)]).unwrap();
        assert_eq!(json["damage"][0]["shard"], 3);
        assert_eq!(usage_json(&survey(8).storage[&NodeId(1)]), None);
    }

    #[test]
    fn only_the_upgrade_to_level_9_announces_disk_use() {
        let plan = upgrade_plan(&survey(8)).unwrap();
        assert!(
            plan.ends_with("n1        300 MiB  140 GiB    80 GiB"),
            "{plan}"
        );
        assert_eq!([7, 9].map(|at| upgrade_plan(&survey(at))), [None, None]);
    }
}
