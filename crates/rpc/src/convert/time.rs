//! Converts between milliseconds since 1970 and protobuf's timestamps.

use prost_types::Timestamp;

use super::Malformed;

/// The first second of the year 10000, which no valid timestamp reaches.
const END_SECONDS: i64 = 253_402_300_800;

pub(super) fn time_to_pb(wall_ms: u64) -> Timestamp {
    Timestamp {
        seconds: i64::try_from(wall_ms / 1000).unwrap_or(i64::MAX),
        nanos: (wall_ms % 1000) as i32 * 1_000_000,
    }
}

/// Converts a time that a client wants to read from. It is rounded down, as that of a message is.
pub(super) fn requested_time(time: Timestamp, field: &'static str) -> Result<u64, Malformed> {
    let Timestamp { seconds, nanos } = time;
    if seconds >= END_SECONDS || !(0..1_000_000_000).contains(&nanos) {
        let why = "must be before the year 10000, with `nanos` from 0 to 999999999";
        return Err(Malformed::new(field, why));
    }
    let ms = seconds.saturating_mul(1000) + i64::from(nanos / 1_000_000);
    // No message is older than 1970.
    Ok(u64::try_from(ms).unwrap_or(0))
}
