use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn a_listing_starts_exactly_at_its_prefix(
        prefix in "[!+/?~]([.]?[!+/?~]){0,2}[.]?",
        names in prop::collection::vec("[!)+./=?}~-]{1,4}", 200),
    ) {
        let after = last_name_before(&prefix);
        for name in names.iter().filter_map(|name| name.parse::<TopicName>().ok()) {
            prop_assert_eq!(Some(&name) > after.as_ref(), name.as_str() >= prefix.as_str());
        }
    }
}
