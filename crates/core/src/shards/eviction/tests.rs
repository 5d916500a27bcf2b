use std::cmp::Reverse;

use proptest::prelude::*;

use super::*;

const BUDGET: u64 = 256 * 100;

#[test]
fn a_large_entry_shrinks_only_to_the_next_size_class() {
    assert_eq!(stage(5_000, BUDGET), Some(4_095));
    assert_eq!(stage(4_096, BUDGET), Some(4_095));
    assert_eq!(stage(100, BUDGET), None);
    assert_eq!(stage(0, BUDGET), None);
    assert_eq!(stage(u64::MAX, BUDGET), Some((1 << 63) - 1));
}

proptest! {
    #[test]
    fn the_order_matches_a_plain_sort(
        steps in prop::collection::vec((0_u8..8, prop::option::of((0_u64..4_000, 0_u64..5))), 1..60),
        budget in 0_u64..400_000,
    ) {
        let mut order = Order::default();
        let mut plain = BTreeMap::new();
        for (key, to) in steps {
            let to = to.map(|(bytes, turn)| Rank { bytes, turn });
            order.change(&key, plain.remove(&key), to);
            plain.extend(to.map(|rank| (key, rank)));
        }
        let mut wanted: Vec<_> = plain.iter().filter(|(_, rank)| rank.bytes > 0).collect();
        wanted.sort_by_key(|(key, rank)| {
            let much = stage(rank.bytes, budget).is_some();
            (Reverse(much.then_some(size_class(rank.bytes))), rank.turn, **key)
        });
        let group = |key: &u8| {
            let bytes = plain[key].bytes;
            stage(bytes, budget).map(|_| size_class(bytes))
        };
        let wanted: Vec<u8> = wanted.into_iter().map(|(key, _)| *key).collect();
        prop_assert_eq!(order.first(budget), wanted.first());
        let first = wanted.first().and_then(group);
        let much = first.is_some();
        prop_assert_eq!(order.large(budget) > 0, much);
        let mut turns: Vec<_> = plain.iter().map(|(key, rank)| (rank.turn, key)).collect();
        turns.sort();
        prop_assert_eq!(order.first_turn(), turns.first().map(|(turn, _)| *turn));
        prop_assert_eq!(order.by_turn().collect::<Vec<_>>(), turns);
        prop_assert!(order.sizes.values().all(|same_class| !same_class.is_empty()));
    }
}
