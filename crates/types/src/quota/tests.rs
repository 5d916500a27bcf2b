use super::*;
use crate::testing::limits;

#[test]
fn a_pattern_of_tenants_has_a_prefix_and_then_the_final_wildcard() {
    for good in ["*.>", "t.*.>", "t.big.>", "*.*.chat.>"] {
        assert_eq!(good.parse::<TenantPattern>().unwrap().as_str(), good);
    }
    for bad in [
        ">",
        "t",
        "t.*",
        "t.acme",
        "t>",
        "t..>",
        "t.>.>",
        "$events.*.>",
        "",
    ] {
        assert!(bad.parse::<TenantPattern>().is_err(), "{bad}");
    }
}

#[test]
fn a_tenant_has_only_the_topics_below_its_prefix() {
    let tenant = |pattern: &str, name| pattern.parse::<TenantPattern>().unwrap().tenant_of(name);
    assert_eq!(tenant("t.*.>", "t.acme.chat.7"), Some("t.acme"));
    assert_eq!(tenant("t.*.>", "t.acme"), None);
    assert_eq!(tenant("t.acme.>", "t.acme2.x"), None);
    assert_eq!(tenant("*.>", "$events.room"), None);
}

#[test]
fn a_limit_out_of_range_is_named_with_its_bound() {
    let error = |bytes, topics, rate| {
        let checked = limits(bytes, topics, rate).check();
        checked.err().map(|bad| bad.to_string())
    };
    let max = |number| Some(QuotaLimit::Max(number));
    assert_eq!(error(max(64 << 10), max(1), Some(QuotaLimit::Off)), None);
    for (found, expected) in [
        (
            error(max(65_535), None, None),
            "`bytes` must be at least 64 KiB",
        ),
        (error(None, max(0), None), "`topics` must be at least 1"),
        (error(None, None, max(u64::MAX)), "`rate` must be at most"),
    ] {
        assert!(found.unwrap().starts_with(expected), "{expected}");
    }
}
