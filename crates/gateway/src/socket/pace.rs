//! Limits the rate of a client's frames. Publishes are exempt, because they have their own limits.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::limits::Rate;

/// This is far above the rate of a page that changes its topics while the user scrolls.
pub(crate) const RATE: Rate = Rate {
    per_second: 200,
    burst: 2_000,
};
/// The number of refused frames that count as one violation.
const FRAMES_PER_VIOLATION: u32 = RATE.burst;
/// The session ends at the third violation within this time.
const WINDOW: Duration = Duration::from_secs(60);
const MAX_VIOLATIONS: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PaceVerdict {
    Fine,
    /// The limit is exceeded. `again` is true if the client was notified recently.
    Refused {
        again: bool,
    },
    /// The client has kept exceeding the limit, and its session ends.
    Over,
}

/// Returns the error for a frame that exceeds the limit.
pub(crate) fn too_many() -> Refusal {
    let why = "the session exceeds its limit of frames per second, not counting publishes";
    Refusal::new(Code::RateLimited, why).retry_after(1_000)
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    spent: Duration,
    /// The frames refused since the last violation, and when that was.
    refused: u32,
    last: Duration,
    /// The number of violations, and the time of the first.
    violations: u8,
    first: Duration,
}

impl Pace {
    /// Counts `count` frames.
    pub(super) fn count(&mut self, now: Duration, count: u32) -> PaceVerdict {
        if self.is_over() {
            return PaceVerdict::Over;
        }
        if count == 0 || RATE.take(&mut self.spent, now, count).is_ok() {
            return PaceVerdict::Fine;
        }
        self.refused = self.refused.saturating_add(count);
        if now.saturating_sub(self.first) >= WINDOW {
            self.violations = 0;
        }
        let soon = now.saturating_sub(self.last) < Duration::from_secs(1);
        if self.violations > 0 && soon && self.refused < FRAMES_PER_VIOLATION {
            return PaceVerdict::Refused { again: true };
        }
        if self.violations == 0 {
            self.first = now;
        }
        self.violations += 1;
        (self.refused, self.last) = (0, now);
        match self.is_over() {
            true => PaceVerdict::Over,
            false => PaceVerdict::Refused { again: false },
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.violations >= MAX_VIOLATIONS
    }
}

#[cfg(test)]
mod tests;
