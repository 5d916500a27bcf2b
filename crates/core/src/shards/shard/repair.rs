//! Continues a shard from a copy that may lack its latest entries (R2).
//!
//! Offsets stay and every stream gets a new epoch, so no position names a second message. A *seam*
//! is where the copy ended: a position in each topic, and an entry in the log. What a reader had up
//! to there is still valid, and everything after it is new to that reader.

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
/// More epochs than a shard uses in a second. With this factor, epochs stay below 2^53.
const EPOCHS_PER_SECOND: u64 = 1 << 20;
/// How much a repair raises the epoch counter if the time does not. It exceeds what the lost copies
/// can have used.
const REPAIR_STEP: u64 = 1 << 32;

/// Returns the `seconds` of a [`Command::Repair`] at a wall-clock time. They are never 0.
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

    /// Returns a repair that takes effect if it is applied next, whatever the clock says.
    pub fn next_repair(&self, wall_ms: u64) -> Command {
        let seconds = repair_seconds(wall_ms);
        let is_timed = self.header.level >= SEAMS && seconds > self.repaired_at();
        Command::Repair {
            seconds: if is_timed { seconds } else { 0 },
        }
    }

    /// Returns the position in the current epoch for one from before a repair, and fails if that is
    /// beyond its seam. Any other position is returned as it is. The topic must be loaded.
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
        if self.is_paged() {
            self.repair_paged(repaired_before);
        } else {
            self.repair_in_memory(applying);
        }
        // A forgotten topic gets its seam when it is used again. Without one, its position would
        // pass for a current one.
        if self.header.repairs.is_none() || !self.is_paged() {
            self.remnants.clear();
        }
        self.header.hour_counter = self.header.counter;
        applying.effects.repaired = true;
        applying.effects.block_ended = true;
    }

    /// Gives all streams the next epoch. Rows that are not in memory get it when they are loaded.
    fn repair_paged(&mut self, repaired_before: Epoch) {
        if let Some(paging) = &mut self.header.paging {
            paging.repaired_before = repaired_before;
        }
        // The head of a nonexistent topic must differ from the epoch of every stream (C27).
        self.header.counter = Epoch(self.header.repaired.0.saturating_add(2));
        self.outbound.repair(epoch_after(self.header.repaired));
        for topic in self.topics.values_mut() {
            self.header.adopt_repair(Arc::make_mut(topic));
        }
    }
}

impl Header {
    /// Returns the value of [`ShardPlace::repaired`] for the entries since the last repair.
    pub(super) fn log_number(&self) -> u32 {
        // Each repair without a seam adds at least 2^32 to the epoch.
        let without_seams = (self.repaired.0 >> 32) as u32;
        (self.repairs.as_ref()).map_or(without_seams, |repairs| repairs.log)
    }

    /// Raises the epoch counter for the repair at entry `index`, and records the seam of the log.
    fn record_repair(&mut self, seconds: u64, index: u64) {
        // A time that does not fit is from a wrong clock, and would use up all later numbers.
        let time = u32::try_from(seconds).unwrap_or(0);
        // Rows get their seams from this list, so once it exists, every repair must be in it.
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
        // Only the time tells two repairs of the same copy apart.
        let by_time = Epoch(u64::from(time) * EPOCHS_PER_SECOND);
        self.counter = if by_time > self.counter {
            by_time
        } else {
            Epoch(self.counter.0.saturating_add(REPAIR_STEP))
        };
        (self.repaired, self.repaired_index) = (self.counter, index);
    }

    /// Returns the entry after which a reader continues whose place is from before a repair.
    pub(super) fn shared_index(&self, place: ShardPlace) -> u64 {
        let Some(repairs) = &self.repairs else {
            return place.index.min(self.repaired_index.saturating_sub(1));
        };
        // An unknown log may have parted from this one at any entry.
        let seam = repairs.seams.iter().find(|seam| seam.log == place.repaired);
        seam.map_or(0, |seam| place.index.min(seam.index))
    }

    /// Moves a stream that predates the last repair to the epoch that the repair gave to all. The
    /// result is the same whether this follows each repair, or only the last of several.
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
                // A row that was rebuilt from its messages has an old epoch, but may have newer
                // messages. Where its stream ended is then unknown.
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

    /// Returns the hash under which `keys` has an idempotency key from before a seam, and otherwise
    /// its hash in the topic's current epoch.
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
            // Damaged files can lose a message whose key is still known.
            (row.offset <= seam.offset).then_some(hash)
        });
        earlier.unwrap_or_else(|| hash_in(topic.history().epoch()))
    }
}
