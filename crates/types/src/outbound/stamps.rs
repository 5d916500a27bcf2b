//! Orders the requests that change one device, so that the same one wins in every shard.
//!
//! All calls of a request carry one stamp. A node rejects a call if it has seen a higher stamp, and
//! the caller then repeats all calls above that one. A slow clock therefore only costs a round.

use std::collections::BTreeMap;

use crate::push::device::DeviceId;

const RANDOM_BITS: u32 = 20;
/// The number of devices in each of the two generations, which together need about 3 MB.
const GENERATION: usize = 32_768;

/// Returns a stamp above `floor`. Its random bits separate the requests of one millisecond.
pub fn stamp_above(floor: u64, wall_ms: u64, random: u64) -> u64 {
    let ms = wall_ms.max((floor >> RANDOM_BITS) + 1);
    (ms << RANDOM_BITS) | (random >> (u64::BITS - RANDOM_BITS))
}

/// Returns the highest stamp of a millisecond.
pub fn last_stamp_at(wall_ms: u64) -> u64 {
    stamp_above(0, wall_ms, u64::MAX)
}

/// Returns the wall-clock time of a stamp.
pub fn time_of(stamp: u64) -> u64 {
    stamp >> RANDOM_BITS
}

/// The highest stamp of each device that a node was recently asked to change.
#[derive(Debug, Default)]
pub struct Stamps {
    young: BTreeMap<DeviceId, u64>,
    old: BTreeMap<DeviceId, u64>,
}

impl Stamps {
    /// Returns the highest stamp of a device, or 0 if it has not changed recently.
    pub fn highest(&self, device: DeviceId) -> u64 {
        let known = self.young.get(&device).or_else(|| self.old.get(&device));
        known.copied().unwrap_or(0)
    }

    /// Records a stamp, or fails with the higher one that the device already has.
    pub fn admit(&mut self, device: DeviceId, stamp: u64) -> Result<(), u64> {
        if self.young.len() >= GENERATION {
            self.old = std::mem::take(&mut self.young);
        }
        let known = || self.old.get(&device).copied().unwrap_or(0);
        let highest = self.young.entry(device).or_insert_with(known);
        if *highest > stamp {
            return Err(*highest);
        }
        *highest = stamp;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
