//! Warns about rules that defeat each other, such as a size limit that keeps a topic from ever
//! reaching its message count limit.

use fanfare_core::message::Content;
use fanfare_core::rule::{Class, PatternRules, RuleLayer, Rules};

use crate::output;
use crate::table::bytes;

/// The size of the messages that the advice assumes.
const TYPICAL_PAYLOAD: u64 = 100;
/// The number of messages of the largest size that a topic should be able to retain.
const MIN_LARGE_MESSAGES: u64 = 16;

/// Prints the warning for the `rules` that apply after a change, if the change (`typed`) set one of
/// the two limits.
pub fn warn(typed: &RuleLayer, rules: &Rules) {
    if let Some(warning) = warning(typed, rules) {
        output::note(&warning);
    }
}

/// Like [`warn`], for the settings that only patterns have. `pattern` has all of them.
pub fn warn_about_pattern(typed: &PatternRules, pattern: &PatternRules, rules: &Rules) {
    let warnings = [
        payload_warning(typed, pattern, rules),
        retain_last_warning(typed, pattern, rules),
    ];
    for warning in warnings.iter().flatten() {
        output::note(warning);
    }
}

/// Returns all warnings for a pattern of a rules file, with its keys in place of flags.
pub fn file_warnings(
    pattern: &PatternRules,
    rules: &Rules,
) -> impl Iterator<Item = String> + use<> {
    let warnings = [
        warning(&pattern.rules, rules),
        payload_warning(pattern, pattern, rules),
        retain_last_warning(pattern, pattern, rules),
    ];
    warnings
        .into_iter()
        .flatten()
        .map(|text| text.replace("--retain-", "retain_"))
}

fn payload_warning(typed: &PatternRules, pattern: &PatternRules, rules: &Rules) -> Option<String> {
    typed.max_payload.or(typed.rules.retain_bytes)?;
    let largest = pattern.max_payload?;
    let needed = largest.saturating_mul(MIN_LARGE_MESSAGES);
    (rules.retain_bytes < needed).then(|| {
        format!(
            "warning: --retain-bytes is {}, which holds fewer than {MIN_LARGE_MESSAGES} messages of {}, so a \
             subscriber that falls behind by a few gets a gap. Set --retain-bytes {}MiB or more",
            bytes(rules.retain_bytes),
            bytes(largest),
            needed.div_ceil(1 << 20),
        )
    })
}

fn retain_last_warning(
    typed: &PatternRules,
    pattern: &PatternRules,
    rules: &Rules,
) -> Option<String> {
    typed.retain_last.or(typed.rules.retain_count)?;
    let (last, count) = (pattern.retain_last?, rules.retain_count);
    match rules.class {
        Class::Ephemeral if last > 0 => {
            Some("warning: --retain-last has no effect on ephemeral topics".to_owned())
        }
        Class::Durable if last > count => Some(format!(
            "warning: --retain-last {last} cannot be reached, because --retain-count is {count}"
        )),
        Class::Durable | Class::Ephemeral => None,
    }
}

fn warning(typed: &RuleLayer, rules: &Rules) -> Option<String> {
    typed.retain_count.or(typed.retain_bytes)?;
    let empty = Content {
        payload: Vec::new().into(),
        meta: std::sync::Arc::default(),
    };
    let (overhead, count) = (empty.cost(), rules.retain_count);
    let max_kept = rules.retain_bytes / overhead;
    let needed = count.saturating_mul(overhead + TYPICAL_PAYLOAD);
    (max_kept < count).then(|| {
        format!(
            "warning: --retain-count {count} cannot be reached: --retain-bytes is {}, and a message counts as its \
             payload plus about {overhead} bytes, so at most {max_kept} are kept. For messages of {TYPICAL_PAYLOAD} \
             bytes, set --retain-bytes {}MiB",
            bytes(rules.retain_bytes),
            needed.div_ceil(1 << 20),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(retain_count: Option<u64>, retain_bytes: Option<u64>) -> Option<String> {
        let typed = RuleLayer {
            retain_count,
            retain_bytes,
            ..RuleLayer::default()
        };
        warning(&typed, &typed.over(&Rules::default()))
    }

    #[test]
    fn a_byte_limit_below_sixteen_large_messages_causes_a_warning() {
        let after = |retain_bytes| {
            let mut typed = PatternRules::default();
            (typed.max_payload, typed.rules.retain_bytes) = (Some(1 << 20), retain_bytes);
            payload_warning(&typed, &typed, &typed.rules.over(&Rules::default()))
        };
        assert!(after(None).unwrap().contains("--retain-bytes 16MiB"));
        assert!(after(Some((16 << 20) - 1)).is_some());
        assert_eq!(after(Some(16 << 20)), None);
    }

    #[test]
    fn a_message_limit_that_exceeds_the_byte_limit_causes_a_warning() {
        let warning = after(Some(20_000), None).unwrap();
        assert!(warning.contains("set --retain-bytes 5MiB"), "{warning}");
        assert_eq!(after(Some(20_000), Some(5 << 20)), None);
        assert_eq!(after(Some(1_000), None), None);
        assert!(after(None, Some(64 << 10)).is_some());
        assert_eq!(after(None, None), None);
    }
}
