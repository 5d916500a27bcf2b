//! The checkpoints that a node keeps for snapshots of the cluster, and when it gives them up.
//!
//! A pin keeps files from being deleted, so a reader that has died must not hold one for long.

use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of pins on a node. One command uses two at most.
pub const MAX_PINS: usize = 64;
/// A pin ends if nobody has used it for this long.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The pins of a node, by the numbers that their readers have chosen.
#[derive(Debug)]
pub struct Pins<T> {
    open: BTreeMap<u64, Pin<T>>,
}

#[derive(Debug)]
struct Pin<T> {
    files: T,
    used_at: Duration,
}

impl<T> Default for Pins<T> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
        }
    }
}

impl<T> Pins<T> {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Adds a pin. Returns false if the node has too many.
    #[must_use]
    pub fn open(&mut self, number: u64, files: T, now: Duration) -> bool {
        let has_room = self.open.len() < MAX_PINS;
        if has_room {
            let used_at = now;
            self.open.insert(number, Pin { files, used_at });
        }
        has_room
    }

    /// Returns the files of a pin, which counts as a use.
    pub fn touch(&mut self, number: u64, now: Duration) -> Option<&T> {
        let pin = self.open.get_mut(&number)?;
        pin.used_at = now;
        Some(&pin.files)
    }

    pub fn release(&mut self, number: u64) -> Option<T> {
        self.open.remove(&number).map(|pin| pin.files)
    }

    /// Ends the idle pins. If the disk is low, it also ends those that keep space from being freed.
    /// The others stay, because a disk that fills up is a reason to want a snapshot.
    pub fn expire(&mut self, now: Duration, is_disk_low: bool, keeps_space: impl Fn(&T) -> bool) {
        self.open.retain(|_, pin| {
            let is_idle = now.saturating_sub(pin.used_at) >= IDLE_TIMEOUT;
            !(is_idle || (is_disk_low && keeps_space(&pin.files)))
        });
    }
}

#[cfg(test)]
mod tests;
