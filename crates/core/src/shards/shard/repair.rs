//! Continues a shard from a copy that may lack its latest entries (R2).
//!
//! Offsets stay and every stream gets a new epoch, so no position names a second message. A *seam* is where
//! the copy ended: a position in each topic, and an entry in the log. The messages that a reader had up to
//! the seam are still valid, and all messages after the seam are new to that reader.

use std::sync::Arc;

use super::Shard;
use super::apply::Applying;
use super::block::{Header, LogSeam, Repairs};
use super::command::{Command, Refused, expectation_failed};
use crate::dedup::{Dedup, KeyHash};
use crate::level::SEAMS;
use crate::message::Key;
use crate::name::TopicName;
use crate::pattern_link::ShardPlace;
use crate::position::{Epoch, Position};
use crate::topic::Topic;

/// 2026-01-01 in milliseconds since 1970, which is the origin of epoch counters.
pub const EPOCH_ORIGIN_MS: u64 = 1_767_225_600_000;
/// A repair's time in seconds is multiplied by this factor to give the new epoch counter. A shard uses
/// fewer epochs than this in a second, so no epoch is reused, and epochs still stay below 2^53.
const EPOCHS_PER_SECOND: u64 = 1 << 20;
/// A repair adds this step to the epoch counter if the epoch computed from its time is too low. The
/// step exceeds the number of epochs that the lost entries can have used, so no epoch is reused.
const REPAIR_STEP: u64 = 1 << 32;

/// Returns the `seconds` of a [`Command::Repair`] at a wall-clock time. The result is never 0.
pub fn repair_seconds(wall_ms: u64) -> u64 {
    (wall_ms.saturating_sub(EPOCH_ORIGIN_MS) / 1_000).max(1)
}

/// Returns the epoch that all paged streams get when a repair has raised the counter to `repaired`.
fn epoch_after(repaired: Epoch) -> Epoch {
    Epoch(repaired.0.saturating_add(1))
}

impl Shard {
    /// Returns the highest `seconds` of the repairs that were applied, or 0.
    pub fn repaired_at(&self) -> u64 {
        (self.header.repairs.as_ref()).map_or(0, |repairs| repairs.seconds)
    }

    /// Returns a `Repair` command that the shard will not ignore if it is applied next, even if
    /// `wall_ms` is not after the last repair.
    pub fn next_repair(&self, wall_ms: u64) -> Command {
        let seconds = repair_seconds(wall_ms);
        let is_timed = self.header.level >= SEAMS && seconds > self.repaired_at();
        Command::Repair {
            seconds: if is_timed { seconds } else { 0 },
        }
    }

    /// Translates a position from before a repair into the topic's current epoch. Fails if the
    /// position is beyond the repair's seam.
    ///
    /// A position whose epoch has no seam is returned unchanged. The topic must be loaded.
    pub fn across_seam(&self, name: &TopicName, at: Position) -> Result<Position, Refused> {
        let Some(topic) = self.find(name) else {
            return Ok(at);
        };
        if topic.seams().iter().all(|seam| seam.epoch != at.epoch) {
            return Ok(at);
        }
        let current = topic.current_position(at);
        current.ok_or_else(|| expectation_failed(topic.history().head()))
    }

    /// Applies [`Command::Repair`].
    pub(super) fn repair(&mut self, seconds: u64, applying: &mut Applying) {
        if seconds != 0 && seconds <= self.repaired_at() {
            return;
        }
        let repaired_before = self.header.repaired;
        self.header.record_repair(seconds, applying.index);
        self.tell_hooks_of_repair();
        if self.is_paged() {
            self.repair_paged(repaired_before);
        } else {
            self.repair_in_memory(applying);
        }
        // Keep the remnants of forgotten topics only in a paged shard whose header records its
        // repairs. Only such a shard can apply this repair to a topic that returns later. Any other
        // shard would mistake the topic's positions from before the repair for current positions.
        if self.header.repairs.is_none() || !self.is_paged() {
            self.remnants.clear();
        }
        self.header.hour_counter = self.header.counter;
        applying.effects.repaired = true;
        applying.effects.block_ended = true;
    }

    /// Gives all streams the next epoch. Rows that are not in memory get the epoch when they are loaded.
    fn repair_paged(&mut self, repaired_before: Epoch) {
        if let Some(paging) = &mut self.header.paging {
            paging.repaired_before = repaired_before;
        }
        // All streams get the epoch `repaired + 1`, so set the epoch counter one higher. Readers of a
        // nonexistent topic get the counter as their epoch, and no stream may have that same epoch (C27).
        self.header.counter = Epoch(self.header.repaired.0.saturating_add(2));
        self.outbound.repair(epoch_after(self.header.repaired));
        for topic in self.topics.values_mut() {
            self.header.adopt_repair(Arc::make_mut(topic));
        }
    }
}

impl Header {
    /// Returns the number of the shard's current log. Each repair starts a new log, and a wildcard
    /// reader keeps the number of its log in [`ShardPlace::repaired`].
    pub(super) fn log_number(&self) -> u32 {
        // Repairs below feature level 11 store no log number, so derive one from the upper 32 bits of the
        // last repair's epoch. Each such repair adds at least 2^32 to the epoch, and thus changes those bits.
        let without_seams = (self.repaired.0 >> 32) as u32;
        (self.repairs.as_ref()).map_or(without_seams, |repairs| repairs.log)
    }

    /// Raises the epoch counter for the repair at entry `index`, and records the seam of the log.
    fn record_repair(&mut self, seconds: u64, index: u64) {
        // Ignore a time that exceeds 32 bits. Such a time comes from a wrong clock, and would leave
        // no log numbers for later repairs.
        let time = u32::try_from(seconds).unwrap_or(0);
        // Add the repair to `self.repairs`. Repairs in the older format, with `seconds` of 0, do
        // not start that list. But once the list exists it must have every repair, because topics
        // compute their seams from it.
        if seconds != 0 || self.repairs.is_some() {
            let seam = LogSeam {
                log: self.log_number(),
                index: index.saturating_sub(1),
                repaired: self.repaired,
            };
            let repairs = self.repairs.get_or_insert_with(Repairs::default);
            repairs.seconds = repairs.seconds.max(seconds);
            repairs.log = time.max(seam.log.saturating_add(1));
            if repairs.seams.len() >= Topic::MAX_SEAMS {
                repairs.seams.remove(0);
            }
            repairs.seams.push(seam);
        }
        // Derive the epoch from the time if possible, so that two separate repairs of the same copy
        // of a shard get different epochs.
        let by_time = Epoch(u64::from(time) * EPOCHS_PER_SECOND);
        self.counter = if by_time > self.counter {
            by_time
        } else {
            Epoch(self.counter.0.saturating_add(REPAIR_STEP))
        };
        (self.repaired, self.repaired_index) = (self.counter, index);
    }

    /// Returns the log entry after which a wildcard reader continues if its `place` is from before
    /// a repair: the last entry that the reader has passed and that is known to have survived.
    pub(super) fn shared_index(&self, place: ShardPlace) -> u64 {
        let Some(repairs) = &self.repairs else {
            return place.index.min(self.repaired_index.saturating_sub(1));
        };
        // If no seam is known for the reader's log, restart from entry 0, because that log may have
        // diverged from the current log at any entry.
        let seam = repairs.seams.iter().find(|seam| seam.log == place.repaired);
        seam.map_or(0, |seam| place.index.min(seam.index))
    }

    /// Moves a stream that predates the last repair to the repair's epoch, and adds the stream's
    /// seams. One call after several repairs has the same result as a call after each repair.
    pub(super) fn adopt_repair(&self, topic: &mut Topic) {
        let (head, newest) = (topic.history().head(), topic.newest_index());
        let Some(paging) = self.paging.as_ref().filter(|_| head.epoch < self.repaired) else {
            return;
        };
        let epoch_since = |repaired: Epoch| {
            if head.epoch < repaired {
                epoch_after(repaired)
            } else {
                head.epoch
            }
        };
        if let Some(Repairs { seams, .. }) = &self.repairs {
            let raised = seams.iter().skip(1).map(|next| next.repaired);
            for (seam, raised) in seams.iter().zip(raised.chain([self.repaired])) {
                // If the topic has had no message since this repair, its current head is also its
                // seam. A row that was rebuilt after damage can have later messages despite its old
                // epoch. Its head at the time of the repair is then unknown, so it gets no seam.
                if head.epoch < raised && newest <= seam.index {
                    let epoch = epoch_since(seam.repaired);
                    topic.add_seam(Position { epoch, ..head });
                }
            }
            topic.set_continues(None);
        } else {
            topic.set_continues(Some(epoch_since(paging.repaired_before)));
        }
        topic.history.change_epoch(epoch_after(self.repaired));
    }

    /// Returns the hash under which to look up or store an idempotency key.
    ///
    /// Hashes depend on the epoch. If `keys` has the key for a message from before a repair, the
    /// hash uses that message's epoch, and otherwise the topic's current epoch.
    pub(super) fn key_hash(
        &self,
        keys: &Dedup,
        name: &TopicName,
        topic: &Topic,
        key: &Key,
    ) -> KeyHash {
        let hash_in = |epoch: Epoch| KeyHash::new(&self.secret, name, epoch, key);
        let earlier = topic.seams().iter().find_map(|seam| {
            let hash = hash_in(seam.epoch);
            let (row, _) = keys.find(hash, self.running_ms)?;
            // Ignore the idempotency key if its message did not survive the repair, so that a retry
            // stores the message again. A key can outlive its message if files were damaged.
            (row.offset <= seam.offset).then_some(hash)
        });
        earlier.unwrap_or_else(|| hash_in(topic.history().epoch()))
    }
}
