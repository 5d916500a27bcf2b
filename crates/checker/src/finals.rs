//! Checks the nodes' final state: acked durable messages must be on a majority (C7), and running
//! hashes must be equal at equal offsets (C1).

use std::collections::BTreeMap;
use std::ops::Range;

use xxhash_rust::xxh3::Xxh3;

use crate::drafts::Drafts;
use crate::observation::Position;
use crate::slots::Slots;
use crate::verdict::{Report, Verdict};

/// One node's state of a topic at the end of the run.
#[derive(Clone, Debug)]
pub(crate) struct Dump {
    pub(crate) node: String,
    pub(crate) epoch: u64,
    pub(crate) start: u64,
    pub(crate) head: u64,
    /// The running hash of all messages before `start`.
    pub(crate) chain: u128,
    /// The lowest and highest offset it holds.
    pub(crate) rows: Option<(u64, u64)>,
}

/// The dumps of one topic. A dump's index is its bit in [`crate::slots::Slot::holders`].
#[derive(Debug, Default)]
pub(crate) struct FinalDumps {
    pub(crate) dumps: Vec<Dump>,
}

/// Returns the running hash after `offset`: the xxh3-128 of the previous running hash, the offset
/// and the payload's hash, each big endian. It is 0 before offset 1.
pub(crate) fn chain_step(before: u128, offset: u64, payload: u128) -> u128 {
    let mut hash = Xxh3::new();
    hash.update(&before.to_be_bytes());
    hash.update(&offset.to_be_bytes());
    hash.update(&payload.to_be_bytes());
    hash.digest128()
}

impl FinalDumps {
    /// Returns the number of dumps that must have an acked message.
    pub(crate) fn majority(&self, replicas: usize) -> usize {
        replicas.max(self.dumps.len()) / 2 + 1
    }

    /// Returns the highest offset of each epoch.
    pub(crate) fn heads(&self) -> BTreeMap<u64, u64> {
        let mut heads = BTreeMap::new();
        for dump in &self.dumps {
            let head = heads.entry(dump.epoch).or_insert(dump.head);
            *head = (*head).max(dump.head);
        }
        heads
    }

    /// Checks the dumps at the end of the run. `loss_allowed` is true if the topic was deleted or a
    /// data loss was accepted.
    pub(crate) fn check(
        &self,
        topic: &str,
        majority: usize,
        loss_allowed: bool,
        slots: &Slots,
        drafts: &Drafts,
        report: &mut Report,
    ) {
        if self.dumps.is_empty() && loss_allowed {
            return;
        }
        for (at, slot) in slots.iter().filter(|(_, slot)| slot.must_stay()) {
            let trimmed = |dump: &&Dump| {
                let over = loss_allowed && dump.epoch > at.epoch;
                over || (dump.epoch == at.epoch && at.offset < dump.start)
            };
            let trimmed = self.dumps.iter().filter(trimmed).count();
            let held = slot.holders.count_ones() as usize;
            if held + trimmed < majority {
                report.record_violation(Verdict::Lost, topic, || {
                    let name = drafts.name(slot.draft);
                    let missing = self.missing(at, slot.holders);
                    format!("slot {at} (draft {name}) was acked durable and is on {held} replicas, a majority is {majority}; {missing}")
                });
            }
        }
        self.chains(topic, slots, report);
    }

    /// Describes which nodes lack a slot, and where it lies relative to what they hold.
    fn missing(&self, at: Position, holders: u64) -> String {
        let lacks = |(index, dump): (usize, &Dump)| {
            if holders & bit(index) != 0 {
                return None;
            }
            let place = match dump.rows {
                Some(_) if dump.epoch != at.epoch => "another epoch",
                Some((lowest, _)) if at.offset < lowest => "prefix",
                Some((_, highest)) if at.offset > highest => "postfix",
                Some(_) => "middle",
                None => "all",
            };
            Some(format!("{} lacks it ({place})", dump.node))
        };
        let texts: Vec<String> = self.dumps.iter().enumerate().filter_map(lacks).collect();
        texts.join(", ")
    }

    /// Checks that running hashes are equal at equal offsets, and match the known slots.
    fn chains(&self, topic: &str, slots: &Slots, report: &mut Report) {
        let mut dumps: Vec<&Dump> = self.dumps.iter().filter(|dump| dump.start > 0).collect();
        dumps.sort_by_key(|dump| (dump.epoch, dump.start));
        for same in dumps.chunk_by(|a, b| a.epoch == b.epoch) {
            let Some(base) = same.first() else {
                continue;
            };
            let at = |offset| Position::new(base.epoch, offset);
            let extend = |chain, mut offsets: Range<u64>| {
                offsets.try_fold(chain, |chain, offset| {
                    Some(chain_step(chain, offset, slots.get(at(offset))?.hash))
                })
            };
            // Recompute the hash from the start of the stream, if every slot is known.
            let chain = extend(0, 1..base.start);
            let is_acked = |offset| slots.get(at(offset)).is_some_and(|slot| slot.durable);
            let acked = (1..base.start).any(is_acked);
            if let Some(known) = chain.filter(|known| acked && *known != base.chain) {
                report.record_violation(Verdict::Lost, topic, || {
                    format!(
                        "up to {} {} has running hash {:032x}, what was acked and seen gives {known:032x}",
                        at(base.start - 1), base.node, base.chain
                    )
                });
            }
            for other in &same[1..] {
                let chain = extend(base.chain, base.start..other.start);
                if let Some(known) = chain.filter(|known| *known != other.chain) {
                    report.record_violation(Verdict::ReplicaDiverged, topic, || {
                        format!(
                            "up to {} {} has running hash {:032x} and {} {known:032x}",
                            at(other.start - 1),
                            other.node,
                            other.chain,
                            base.node
                        )
                    });
                }
            }
        }
    }
}

/// Returns the bit for the dump at `index`.
pub(crate) fn bit(index: usize) -> u64 {
    1 << index.min(63)
}
