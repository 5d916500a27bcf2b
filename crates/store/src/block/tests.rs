use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;

/// Short keys are often equal, or prefixes of each other.
fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![3 => vec(0..3_u8, 1..5), 1 => vec(0..3_u8, 1..3 * SHORT_COPY)]
}

proptest! {
    #[test]
    fn any_bytes_are_read_without_a_panic(bytes in vec(prop_oneof![3 => Just(0), 1 => 0..9_u8], 0..200)) {
        let mut cursor = Cursor::new(bytes.clone().into());
        let mut read = 0;
        while let Ok(true) = cursor.advance() {
            read += HEADER_LEN + cursor.value().len();
        }
        prop_assert!(read <= bytes.len());
        seek(&bytes, &[0, 0, 3]).ok();
        Cursor::new(bytes.into()).skip_below(&[0, 0, 3]).ok();
    }

    #[test]
    fn skipping_stops_at_the_last_key_below_the_target(
        keys in btree_set(key(), 0..60),
        targets in btree_set(key(), 1..8),
    ) {
        let mut block = Builder::default();
        keys.iter().for_each(|key| block.add(key, key));
        let mut cursor = Cursor::new(block.finish(Bytes::copy_from_slice));
        for target in targets {
            cursor.skip_below(&target).unwrap();
            let below = keys.range(..target).next_back().cloned().unwrap_or_default();
            prop_assert_eq!(cursor.key(), &below[..]);
            prop_assert_eq!(cursor.value(), below);
        }
    }

    #[test]
    fn seeking_finds_the_first_key_from_the_target_on(keys in btree_set(key(), 0..60), target in key()) {
        let mut block = Builder::default();
        keys.iter().for_each(|key| block.add(key, key));
        let block = block.finish(<[u8]>::to_vec);
        let found = seek(&block, &target).unwrap().map(|found| (found.value, found.is_equal));
        let expected = keys.range(target.clone()..).next();
        prop_assert_eq!(found, expected.map(|key| (&key[..], *key == target)));
    }
}
