use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::quota::QuotaLimit::{Max, Off};
use crate::testing::{limits, quota, topic};

fn topics(count: u64) -> QuotaLimits {
    limits(None, Some(Max(count)), None)
}

#[test]
fn each_limit_comes_from_the_most_specific_pattern_that_sets_it() {
    let table = QuotaTable::from_iter([
        quota("t.big.>", limits(Some(Max(50 << 30)), None, Some(Off))),
        quota("t.*.>", limits(Some(Max(1 << 30)), None, Some(Max(200)))),
        quota("*.big.>", limits(Some(Off), Some(Max(7)), None)),
    ]);
    let name = topic("t.big.chat");
    let big = table.tenant_of(&name).unwrap();
    assert_eq!(big.name, "t.big");
    assert_eq!(big.limits, limits(Some(Max(50 << 30)), Some(Max(7)), None));
    assert_eq!(table.limits_of(&topic("t.big")), Some(big.limits));
    for outside in ["t", "t.big.chat", "u.small", "$events.big"] {
        assert_eq!(table.limits_of(&topic(outside)), None, "{outside}");
    }
    let order = table.rows().into_iter().map(|row| row.pattern.to_string());
    assert_eq!(Vec::from_iter(order), ["*.big.>", "t.*.>", "t.big.>"]);
}

#[test]
fn a_full_table_takes_changes_but_no_new_pattern() {
    let numbered = |n| quota(&format!("t.{n}.>"), topics(1));
    let mut table = QuotaTable::from_iter((0..QuotaTable::MAX_ROWS).map(numbered));
    assert_eq!(table.put(quota("t.*.>", topics(2))), Err(BadQuota::Full));
    assert_eq!(table.put(quota("t.7.>", topics(2))), Ok(()));
    assert!(table.remove(&numbered(8).pattern));
    assert_eq!(table.put(quota("t.*.>", topics(2))), Ok(()));
}

proptest! {
    #[test]
    fn the_tree_agrees_with_a_search_of_all_rows(
        changes in vec(("([!a*]\\.){1,3}>", 0..4_u64), 0..30),
        names in vec("[!ab](\\.[!ab]){0,3}", 10),
    ) {
        let (mut table, mut rows) = (QuotaTable::default(), Vec::<Quota>::new());
        for (pattern, count) in changes {
            let new = quota(&pattern, limits(None, (count > 1).then_some(Max(count)), None));
            let nests = rows.iter().any(|row| {
                row.pattern.topics().overlaps(new.pattern.topics())
                    && row.pattern.segments().count() != new.pattern.segments().count()
            });
            let existed = rows.iter().any(|row| row.pattern == new.pattern);
            rows.retain(|row| row.pattern != new.pattern);
            if count == 0 {
                prop_assert_eq!(table.remove(&new.pattern), existed);
            } else {
                prop_assert_eq!(table.put(new.clone()).is_err(), nests);
                rows.extend((!nests).then_some(new));
            }
        }
        prop_assert_eq!(&table, &QuotaTable::from_iter(rows.clone()));
        rows.sort_by(|a, b| b.pattern.topics().cmp_specific(a.pattern.topics()));
        for text in names {
            let name = topic(&text);
            let matching = Vec::from_iter(rows.iter().filter(|row| row.pattern.topics().matches(&name)));
            let expected = matching.first().map(|first| Tenant {
                name: first.pattern.tenant_of(&text).unwrap(),
                limits: limits(None, matching.iter().find_map(|row| row.limits.topics), None),
            });
            prop_assert_eq!(table.tenant_of(&name), expected);
        }
    }
}
