use super::*;
use crate::rule::DAY;
use crate::testing::{retain, retain_age, retain_bytes};

#[test]
fn history_on_disk_raises_the_limits_of_retention() {
    for (largest, too_large) in [
        (retain(1_000_000_000), retain(1_000_000_001)),
        (retain_age(3_650 * DAY), retain_age(3_650 * DAY + 1)),
        (retain_bytes(64 << 40), retain_bytes((64 << 40) + 1)),
    ] {
        assert_eq!(largest.check_at(ON_DISK, 65_536), Ok(()));
        assert!(largest.check_at(ON_DISK - 1, 65_536).is_err());
        assert!(too_large.check_at(ON_DISK, 65_536).is_err());
    }
    let ephemeral = RuleLayer {
        class: Some(Class::Ephemeral),
        ..retain_bytes(2 << 30)
    };
    assert_eq!(ephemeral.check(65_536).unwrap_err().high, 1 << 30);
}

#[test]
fn retain_last_and_max_payload_have_ranges() {
    let check = |retain_last, max_payload| {
        let rules = PatternRules {
            retain_last: Some(retain_last),
            max_payload: Some(max_payload),
            ..PatternRules::default()
        };
        rules.check(65_536).map_err(|bad| bad.to_string())
    };
    assert_eq!(check(0, 65_536), Ok(()));
    assert_eq!(check(1_000, 1 << 20), Ok(()));
    let text = "`retain_last` must be from 0 to 1000";
    assert_eq!(check(1_001, 65_536).unwrap_err(), text);
    let text = "`max_payload` must be from 64 KiB to 1 MiB";
    assert_eq!(check(1, 65_535).unwrap_err(), text);
    assert_eq!(check(1, (1 << 20) + 1).unwrap_err(), text);
}
