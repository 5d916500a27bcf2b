use super::*;

#[test]
fn a_filter_has_all_its_keys_and_few_others() {
    let hashes = |from: u32| (from..from + 10_000).map(|n| hash(&n.to_be_bytes()));
    let filter = build(&hashes(0).collect::<Vec<_>>());
    assert!(hashes(0).all(|hash| may_contain(&filter, hash)));
    let others = hashes(10_000).filter(|hash| may_contain(&filter, *hash));
    assert!(others.count() < 150);
}
