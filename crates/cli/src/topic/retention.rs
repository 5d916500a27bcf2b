//! Warns when a topic's size limit prevents it from ever reaching its message count limit.

use fanfare_core::message::Content;
use fanfare_core::rule::{RuleLayer, Rules};

use crate::output;
use crate::table::bytes;

/// The size of the messages that the advice assumes.
const TYPICAL_PAYLOAD: u64 = 100;

/// Prints the warning for the `rules` that apply after a change, if the change (`typed`) set one of
/// the two limits.
pub fn warn(typed: &RuleLayer, rules: &Rules) {
    if let Some(warning) = warning(typed, rules) {
        output::note(&warning);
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
    fn a_message_limit_that_exceeds_the_byte_limit_causes_a_warning() {
        let warning = after(Some(20_000), None).unwrap();
        assert!(warning.contains("set --retain-bytes 5MiB"), "{warning}");
        assert_eq!(after(Some(20_000), Some(5 << 20)), None);
        assert_eq!(after(Some(1_000), None), None);
        assert!(after(None, Some(64 << 10)).is_some());
        assert_eq!(after(None, None), None);
    }
}
