//! How many items the next request to a webhook may have, after requests that were too much for it.

/// The number of full requests that must succeed before the limit grows. It doubles whenever a
/// larger request fails, because each such failure can cost a timeout and repeated work.
const FIRST_PATIENCE: u32 = 4;
const MAX_PATIENCE: u32 = 256;

/// A limit that halves after a failure, and grows by a quarter after some successes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchLimit(Option<Reduced>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reduced {
    items: u32,
    successes: u32,
    patience: u32,
    has_grown: bool,
    /// True if the last request had one item and still failed, so size was not the cause.
    has_failed_alone: bool,
}

impl BatchLimit {
    /// Returns the most items of the next request. `max` is the configured number.
    pub fn items(self, max: u32) -> u32 {
        self.0.map_or(max, |reduced| reduced.items.min(max))
    }

    /// Returns true unless the configured number applies.
    pub fn is_reduced(self) -> bool {
        self.0.is_some()
    }

    /// Records that a request with `sent` items was rejected. Returns true if the next is smaller.
    pub fn on_rejected(&mut self, sent: u32) -> bool {
        if sent <= 1 {
            if let Some(reduced) = &mut self.0 {
                reduced.has_failed_alone = true;
            }
            return false;
        }
        let patience = self.0.map_or(FIRST_PATIENCE, |old| {
            MAX_PATIENCE.min(old.patience << u32::from(old.has_grown))
        });
        self.0 = Some(Reduced {
            items: sent / 2,
            successes: 0,
            patience,
            has_grown: false,
            has_failed_alone: false,
        });
        true
    }

    /// Records that a request with `sent` items was accepted.
    pub fn on_accepted(&mut self, sent: u32, max: u32) {
        let Some(reduced) = &mut self.0 else { return };
        reduced.successes += u32::from(sent >= reduced.items);
        if reduced.successes >= reduced.patience {
            reduced.items += reduced.items.div_ceil(4);
            (reduced.successes, reduced.has_grown) = (0, true);
        }
        if reduced.has_failed_alone || reduced.items >= max {
            self.0 = None;
        }
    }
}

#[cfg(test)]
mod tests;
