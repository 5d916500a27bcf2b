use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn it_behaves_like_a_sorted_map_and_its_snapshots_do_not_change(
        steps in prop::collection::vec((0_u16..900, any::<Option<u8>>()), 0..2_000),
    ) {
        let (mut map, mut plain) = (ChunkMap::default(), BTreeMap::new());
        let mut frozen = Vec::new();
        for (step, (key, value)) in steps.into_iter().enumerate() {
            if step % 500 == 499 {
                frozen.push((map.freeze(), plain.clone()));
                map.retain(|other: &u16| other.abs_diff(key) > 200);
                plain.retain(|other: &u16, _| other.abs_diff(key) > 200);
            }
            match value {
                Some(value) => prop_assert_eq!(map.insert(key, value), plain.insert(key, value)),
                None => prop_assert_eq!(map.remove(&key), plain.remove(&key)),
            }
            prop_assert_eq!((map.len(), map.get(&key)), (plain.len(), plain.get(&key)));
            let first = |from| plain.range(from..).next().map(|(key, value)| (*key, *value));
            prop_assert_eq!(map.iter_skipping(|other| *other < key).next().copied(), first(key));
            prop_assert_eq!(map.iter_after(Some(&key)).next().copied(), first(key + 1));
        }
        prop_assert!(map.iter().copied().eq(plain));
        prop_assert!(frozen.into_iter().all(|(rows, plain)| rows.eq(plain)));
    }
}
