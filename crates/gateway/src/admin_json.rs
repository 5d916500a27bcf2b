//! The JSON of the admin routes. The command line prints the same objects, and rules files have the
//! same keys and values.

mod quotas;
mod rules;

use std::time::{Duration, UNIX_EPOCH};

pub use quotas::{limits, quota, set_limit, usage};
pub use rules::{rules, set_rule};

pub use crate::v1::admin::{erasure::*, hooks::*, revocations::*, sessions::*};

/// Formats Unix milliseconds as in RFC 3339.
pub fn time(wall_ms: u64) -> String {
    const END_OF_9999: u64 = 253_402_300_799_999;
    let time = UNIX_EPOCH + Duration::from_millis(wall_ms.min(END_OF_9999));
    humantime::format_rfc3339_millis(time).to_string()
}
