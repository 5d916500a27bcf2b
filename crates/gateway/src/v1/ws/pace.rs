//! How many frames a client may send that are no publishes: those have limits of their own.

use std::time::Duration;

use fanfare_edge::limits::Rate;

/// Far above what a page does that changes its topics while somebody scrolls.
const RATE: Rate = Rate {
    per_second: 200,
    burst: 2_000,
};
/// Refused frames that are told together.
const MANY: u32 = RATE.burst;
/// Within this the third time is the last.
const MINUTE: Duration = Duration::from_secs(60);
const TIMES: u8 = 3;

/// What is to become of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PaceVerdict {
    Fine,
    /// Too many. `again`: it has been said, not long ago.
    Refused {
        again: bool,
    },
    /// It did not stop: the session ends.
    Over,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    spent: Duration,
    /// Frames refused since it was last said, and when that was.
    refused: u32,
    told: Duration,
    /// How often it was said, and since when.
    times: u8,
    first: Duration,
}

impl Pace {
    /// So many frames have come.
    pub(super) fn count(&mut self, now: Duration, count: u32) -> PaceVerdict {
        if self.is_over() {
            return PaceVerdict::Over;
        }
        if count == 0 || RATE.take(&mut self.spent, now, count).is_ok() {
            return PaceVerdict::Fine;
        }
        self.refused = self.refused.saturating_add(count);
        if now.saturating_sub(self.first) >= MINUTE {
            self.times = 0;
        }
        let soon = now.saturating_sub(self.told) < Duration::from_secs(1);
        if self.times > 0 && soon && self.refused < MANY {
            return PaceVerdict::Refused { again: true };
        }
        if self.times == 0 {
            self.first = now;
        }
        self.times += 1;
        (self.refused, self.told) = (0, now);
        match self.is_over() {
            true => PaceVerdict::Over,
            false => PaceVerdict::Refused { again: false },
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.times >= TIMES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_page_that_changes_all_its_topics_at_once_is_heard() {
        let mut pace = Pace::default();
        for _ in 0..2_000 {
            assert_eq!(pace.count(at(500), 1), PaceVerdict::Fine);
        }
        assert_eq!(
            pace.count(at(500), 1),
            PaceVerdict::Refused { again: false }
        );
        assert_eq!(pace.count(at(505), 1), PaceVerdict::Fine);
    }

    #[test]
    fn a_flood_ends_the_session_and_somebody_who_slows_down_stays() {
        let mut flood = Pace::default();
        let heard: Vec<_> = (0..100_000).map(|_| flood.count(at(70_000), 1)).collect();
        let last = heard.iter().position(|heard| *heard == PaceVerdict::Over);
        assert_eq!(last, Some(6_000));
        assert!(
            heard[6_000..]
                .iter()
                .all(|heard| *heard == PaceVerdict::Over)
        );

        let mut now_and_then = Pace::default();
        for minute in 1..10 {
            let heard = (0..2_100).map(|_| now_and_then.count(at(minute * 70_000), 1));
            assert!(heard.into_iter().all(|heard| heard != PaceVerdict::Over));
        }
    }
}
