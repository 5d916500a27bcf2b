//! Parses the times that flags take.

use std::time::Duration;

use fanfare_core::rule::{may_mean_months, parse_duration};

use crate::output;

/// Parses a time such as `90s` or `1h30m`.
pub fn duration(raw: &str) -> Result<Duration, String> {
    parse_duration(raw).inspect(|_| warn_of_months(raw))
}

/// Warns that `M` means minutes. A refusal would break the scripts that rely on that meaning.
pub(super) fn warn_of_months(raw: &str) {
    if may_mean_months(raw) {
        output::note(&format!(
            "warning: the `M` in `{raw}` means minutes. Write days for months, as in 30d"
        ));
    }
}
