use super::*;
use crate::testing::cluster_at;

/// Returns three nodes with budgets of 4,000 bytes, which each hold all four shards.
fn view(level: u32) -> View {
    let mut view = cluster_at(level, 3, 4);
    for node in view.nodes.values_mut() {
        (node.history_budget, node.history_disk) = (4_000, 4_000);
    }
    view.shards.iter_mut().for_each(|row| row.begun = true);
    view
}

/// Returns the effect of the first node's budget on shards of 0, 300, 600 and 900 bytes.
fn set(view: &View, budget: Budget, bytes: u64) -> Effect {
    let size = |shard: ShardId| Some(u64::from(shard.0) * 300);
    effect(view, &view.nodes[&NodeId(1)], (budget, bytes), size)
}

#[test]
fn only_a_budget_below_the_stored_size_needs_confirmation() {
    for (level, budget, other) in [
        (8, Budget::Memory, Budget::Disk),
        (9, Budget::Disk, Budget::Memory),
    ] {
        let view = view(level);
        assert_eq!(set(&view, budget, 3_600), Effect::None);
        let unconfirmed = Unconfirmed {
            budget,
            bytes: 2_000,
            current: 4_000,
            shards: 2,
            excess: 100 + 400,
        };
        assert_eq!(set(&view, budget, 2_000), Effect::Trims(unconfirmed));
        assert_eq!(set(&view, other, 2_000), Effect::None);
    }
}

#[test]
fn a_first_budget_needs_confirmation_too() {
    let mut view = view(9);
    (view.nodes.values_mut()).for_each(|node| node.history_disk = 0);
    assert!(matches!(set(&view, Budget::Disk, 2_000), Effect::Trims(_)));
}

#[test]
fn a_budget_that_another_node_has_confirmed_changes_no_share() {
    let mut view = view(9);
    view.nodes.get_mut(&NodeId(2)).unwrap().history_disk = 2_000;
    assert_eq!(set(&view, Budget::Disk, 2_000), Effect::None);
}

#[test]
fn a_decrease_waits_for_the_size_of_every_shard_that_has_begun() {
    let mut view = view(9);
    let set = |view: &View, bytes| {
        effect(view, &view.nodes[&NodeId(1)], (Budget::Disk, bytes), |_| {
            None
        })
    };
    assert_eq!(set(&view, 3_900), Effect::Unknown);
    assert_eq!(set(&view, 8_000), Effect::None);
    view.shards.iter_mut().for_each(|row| row.begun = false);
    assert_eq!(set(&view, 3_900), Effect::None);
}
