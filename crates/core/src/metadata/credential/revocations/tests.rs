use proptest::prelude::*;

use super::*;

fn until(until_ms: u64) -> Revoked {
    Revoked::new(0, until_ms)
}

#[test]
fn pages_list_every_subject_once_and_in_order() {
    let names = Vec::from_iter((100..125).map(|n| n.to_string()));
    let rows = names.iter().map(|name| (name.as_str().into(), until(1)));
    let table: Revocations = rows.collect();
    let mut listed: Vec<&str> = Vec::new();
    for is_last in [false, false, true] {
        let (page, more) = table.page(listed.last().copied().unwrap_or(""), 10);
        assert_eq!(more, !is_last);
        listed.extend(page.into_iter().map(|(subject, _)| subject));
    }
    assert_eq!(listed, names);
}

#[test]
fn a_revocation_copies_a_small_part_of_a_large_table() {
    let rows = (0..50_000).map(|n| (n.to_string().into(), until(1_000)));
    let before: Revocations = rows.collect();
    let mut after = before.clone();
    after.remove_expired(999);
    after.insert("anna", until(2_000));
    let pairs = before.buckets.values().zip(after.buckets.values());
    let copied = pairs.filter(|(old, new)| !Arc::ptr_eq(old, new));
    let copied: usize = copied.map(|(old, _)| old.rows.len()).sum();
    assert!((1..500).contains(&copied), "{copied} rows");
    assert_eq!((before.get("anna"), after.count()), (None, 50_001));
}

proptest! {
    #[test]
    fn the_table_has_the_same_rows_as_a_plain_map(
        steps in prop::collection::vec((r"[a-z]{1,2}|\$tenant(\.[ab]){1,3}", 0..40_u64, 0..100_u64), 0..200),
    ) {
        let (mut table, mut map) = (Revocations::default(), BTreeMap::<Arc<str>, Revoked>::new());
        for (subject, now, end) in steps {
            prop_assert_eq!(table.has_expired(now), map.values().any(|row| row.until_ms <= now));
            table.remove_expired(now);
            map.retain(|_, row| row.until_ms > now);
            table.insert(&subject, until(end));
            map.insert(subject.into(), until(end));
        }
        prop_assert_eq!(table.sorted(), Vec::from_iter(map.clone()));
        prop_assert_eq!(table, Revocations::from_iter(map));
    }
}
