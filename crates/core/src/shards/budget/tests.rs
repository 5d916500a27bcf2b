//! Tests of shard shares when node budgets differ, are not reported yet, or are too small for a
//! rule.

use super::*;
use crate::id::Generation;
use crate::testing::{cluster, cluster_at, retain_bytes, started};
use crate::view::{Command, Outcome, Refusal};

fn report_budget(view: &mut View, node: u64, history: u64) -> Outcome {
    view.apply(&Command::SetBudget {
        node: NodeId(node),
        generation: Generation(0),
        history,
    })
}

#[test]
fn a_shards_share_is_the_smallest_over_its_nodes() {
    let mut view = cluster(3, 4);
    assert_eq!(
        share(&view, ShardId(0), 40),
        10,
        "no node has reported a budget"
    );
    for (node, budget) in [(1, 4_000), (2, 2_000), (3, 8_000)] {
        report_budget(&mut view, node, budget);
    }
    // Each node holds all four shards.
    assert_eq!(share(&view, ShardId(0), 40), 500);
    assert_eq!(smallest_share(&view, 40), 500);
    assert_eq!(share(&view, ShardId(9), 40), 40, "no such shard");
}

#[test]
fn a_followers_memory_limits_a_shard_only_while_it_holds_the_history() {
    for (level, expected) in [(8, 500), (9, 1_000)] {
        let mut view = cluster_at(level, 3, 4);
        for (node, budget) in [(1, 4_000), (2, 2_000), (3, 8_000)] {
            report_budget(&mut view, node, budget);
        }
        assert_eq!(led_share(&view, ShardId(0), NodeId(1), 40), expected);
    }
}

#[test]
fn shares_of_all_shards_fit_the_budget_of_every_node() {
    for (nodes, shards) in [(1, 3), (3, 16), (5, 7), (9, 64)] {
        let mut view = cluster(nodes, shards);
        let budget = |node: NodeId| 10_000 + 777 * node.0;
        for node in 1..=nodes {
            report_budget(&mut view, node, budget(NodeId(node)));
        }
        for node in (1..=nodes).map(NodeId) {
            let held = view
                .shards
                .iter()
                .filter(|row| row.replica_on(node).is_some());
            let sum: u64 = held.map(|row| share(&view, row.id, 0)).sum();
            assert!(
                sum <= budget(node),
                "{nodes} nodes, {shards} shards, {node}"
            );
        }
    }
}

#[test]
fn a_disk_share_is_unlimited_until_a_node_reports_at_level_9() {
    let report = |view: &mut View, node, bytes| {
        view.apply(&Command::SetDiskBudget {
            node: NodeId(node),
            generation: Generation(0),
            bytes,
        })
    };
    let mut view = cluster_at(8, 3, 4);
    let below = Refusal::LevelBelow { needs: 9, level: 8 };
    assert_eq!(report(&mut view, 1, 4_000), Outcome::Refused(below));
    let mut view = cluster(3, 4);
    assert_eq!(disk_share(&view, ShardId(0)), u64::MAX);
    report(&mut view, 1, 4_000);
    assert_eq!(disk_share(&view, ShardId(0)), 1_000);
    report(&mut view, 2, 2_000);
    assert_eq!(disk_shares(&view), [500; 4]);
    assert_eq!(share(&view, ShardId(0), 40), 10, "memory has its own share");
}

#[test]
fn the_default_disk_budget_is_at_most_half_of_the_volume() {
    assert_eq!(default_disk_budget(0, (40, 48), 1_000), 24);
    assert_eq!(default_disk_budget(24, (2, 48), 1_000), 24);
}

#[test]
fn the_default_disk_budget_does_not_follow_the_free_space() {
    assert_eq!(default_disk_budget(0, (1_000, 10_000), 100), 500);
    assert_eq!(default_disk_budget(0, (150, 10_000), 100), 100);
    assert_eq!(default_disk_budget(500, (10, 10_000), 100), 500);
    assert_eq!(default_disk_budget(500, (9_000, 10_000), 100), 500);
}

#[test]
fn an_unreported_budget_limits_nothing() {
    let mut view = cluster(3, 2);
    report_budget(&mut view, 2, 1_000);
    assert_eq!(share(&view, ShardId(1), u64::MAX), 500);
}

#[test]
fn a_budget_is_recorded_once_and_not_from_an_older_generation() {
    let mut view = cluster(1, 1);
    for _ in 0..2 {
        let outcome = report_budget(&mut view, 1, 1_000);
        assert_eq!(outcome, Outcome::Done { version: 2 });
    }
    view.apply(&started(1, 2));
    let refused = report_budget(&mut view, 1, 5);
    let recorded = Generation(2);
    let node = NodeId(1);
    assert_eq!(
        refused,
        Outcome::Refused(Refusal::OldGeneration { node, recorded })
    );
    assert_eq!(share(&view, ShardId(0), u64::MAX), 1_000);
}

#[test]
fn a_rule_above_the_share_is_refused_with_the_limit() {
    assert_eq!(fits(&retain_bytes(500), 500), Ok(()));
    let bad = fits(&retain_bytes(501), 500).unwrap_err();
    assert_eq!((bad.rule, bad.high), ("retain_bytes", 500));
    assert_eq!(fits(&RuleLayer::default(), 1), Ok(()));
}

#[test]
fn the_fullest_shard_is_the_one_that_will_drop_messages_first() {
    let mut view = cluster_at(8, 4, 8);
    for (node, budget) in [(1, 600), (2, 6_000), (3, 6_000), (4, 6_000)] {
        report_budget(&mut view, node, budget);
    }
    let small = |shard: &ShardId| view.shard(*shard).unwrap().replica_on(NodeId(1)).is_some();
    let shards: Vec<ShardId> = view.shards.iter().map(|row| row.id).collect();
    let first = *shards.iter().find(|shard| small(shard)).unwrap();
    let other = *shards.iter().find(|shard| !small(shard)).unwrap();
    let share = share(&view, first, 40);
    let used = |shard, memory, disk| Usage {
        shard,
        memory,
        disk,
    };
    let held = [used(other, 2 * share, 10_000), used(first, share - 1, 0)];
    assert_eq!(
        fullest(&view, NodeId(2), held.into_iter(), 40),
        Some((share - 1, share)),
        "the other has more bytes, and more room"
    );
    assert_eq!(fullest(&view, NodeId(2), std::iter::empty(), 40), None);
    for node in view.nodes.values_mut() {
        node.history_disk = 60_000;
    }
    let on_disk = Some((10_000, disk_share(&view, other)));
    assert_eq!(fullest(&view, NodeId(2), held.into_iter(), 40), on_disk);
}
