use super::*;
use crate::rule::{Class, Html, RuleLayer, Slow};
use crate::testing::{dedup_age, retain, retain_age, retain_bytes};

#[test]
fn limits_have_units() {
    let formatted = |rules: RuleLayer, forget_after| {
        let rules = PatternRules::new(rules, forget_after);
        rules.check_at(8, 65_536).unwrap_err().to_string()
    };
    let cases = [
        (
            retain_age(60 * 86_400),
            "`retain_age` must be from 1 s to 30 d",
        ),
        (dedup_age(2 * 86_400), "`dedup_age` must be from 1 s to 1 d"),
        (
            retain_bytes(1_024),
            "`retain_bytes` must be from 64 KiB to 1 GiB",
        ),
        (retain(0), "`retain_count` must be from 1 to 1000000"),
    ];
    for (rules, text) in cases {
        assert_eq!(formatted(rules, None), text);
    }
    let text = "`forget_after` must be from 1 s to 3650 d";
    let too_long = Duration::from_secs(9_999 * 86_400);
    assert_eq!(formatted(RuleLayer::default(), Some(too_long)), text);
    assert_eq!(retain(1_000_000).check(65_536), Ok(()));
    assert_eq!(size(100_001), "100001 bytes");
}

#[test]
fn rules_are_shown_as_they_are_typed() {
    let rules = RuleLayer {
        class: Some(Class::Ephemeral),
        retain_age: Some(Duration::from_secs(86_400)),
        slow: Some(Slow::Conflate),
        html: Some(Html::Verbatim),
        ..RuleLayer::default()
    };
    let configured = PatternRules::new(rules, Some(Duration::from_secs(604_800)));
    assert_eq!(
        configured.to_string(),
        "class ephemeral, retain-age 1d, slow conflate, html verbatim, forget-after 7d"
    );
    assert_eq!(PatternRules::default().to_string(), "the defaults");
    assert_eq!(age(Duration::from_secs(90)), "90s");
    assert_eq!(age(Duration::from_millis(1_500)), "1500ms");
    assert_eq!(age(Duration::ZERO), "0ms");
}

#[test]
fn a_time_may_have_several_units_if_that_is_unambiguous() {
    for text in ["1h30m", "1h 30m 0s", "1 hour 30 minutes", "90m"] {
        assert_eq!(parse_age(text), Ok(Duration::from_secs(5_400)), "{text}");
    }
    for (text, why) in [
        ("1h30", "needs a unit"),
        ("1.5h", "whole numbers"),
        ("1m15d", "larger units first"),
        ("1M30s", "months"),
        ("1s18446744073709551615ms", "too long"),
    ] {
        assert!(parse_age(text).unwrap_err().contains(why), "{text}");
    }
}
