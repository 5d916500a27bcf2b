use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::testing::device;

const NAMES: [&str; 4] = ["a", "a.b", "ab", "b"];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn the_indexes_agree_with_a_search_of_all_devices(
        steps in prop::collection::vec(
            (0_u8.., prop::sample::select(&NAMES[..]), prop::sample::subsequence(&NAMES[..], 0..4), 0_u64..50),
            0..600,
        ),
    ) {
        let (mut registry, mut plain) = (Registry::default(), BTreeMap::new());
        for (number, name, topics, now) in steps {
            let new = device(name, number.into(), &topics);
            let (id, topic) = (new.address.id(), name.parse().unwrap());
            let (old, expected) = match topics.is_empty() {
                true => (registry.remove(id), plain.remove(&id)),
                false => (registry.insert(id, &new, now), plain.insert(id, (new, now))),
            };
            prop_assert_eq!(old, expected.map(|(device, _)| device));
            let owned = plain.iter().filter(|(_, (device, _))| &*device.subject == name);
            prop_assert!(owned.map(|(id, _)| *id).eq(registry.of_subject(name)));
            let following = plain.range(id..).filter(|(_, (device, _))| device.topics.contains(&topic));
            prop_assert!(following.map(|(id, _)| *id).eq(registry.followers(&topic, id)));
            prop_assert_eq!(registry.oldest(), plain.iter().map(|(id, (_, at))| (*at, *id)).min());
        }
    }
}
