//! Checks that a restored snapshot has everything that was acked before its start (R1).

use super::ContractChecker;
use crate::finals::{Dump, bit};
use crate::observation::Position;
use crate::slots::{Slot, Slots};
use crate::verdict::Verdict;

impl ContractChecker {
    pub(super) fn restore(&mut self, t: u64, snapshot_started: u64, topic: Option<&str>) {
        self.report.faults += 1;
        self.fault = self.fault.max(Some(t));
        match topic {
            Some(topic) => self.topic(topic).0.loss_allowed = true,
            None => self.accepted = true,
        }
        self.repairs.restore(t, snapshot_started, topic);
    }

    /// Looks for each such message at its old offset, in the epoch of the final dumps.
    pub(super) fn check_snapshots(&mut self) {
        // A topic that was deleted may lack any message.
        for topic in self.topics.iter().filter(|topic| !topic.was_deleted) {
            let majority = topic.finals.majority(self.run.replicas);
            if self.dumped.len() < majority {
                continue;
            }
            for (at, slot) in topic.slots.iter() {
                let acked = slot.acked.filter(|_| slot.must_stay());
                if !acked.is_some_and(|acked| self.repairs.must_restore(&topic.name, acked)) {
                    continue;
                }
                let held = holders(&topic.finals.dumps, &topic.slots, at.offset, slot);
                if held < majority {
                    let drafts = &self.drafts;
                    self.report.record_violation(Verdict::Lost, &topic.name, || {
                        let name = drafts.name(slot.draft);
                        format!(
                            "slot {at} (draft {name}) was acked before the restored snapshot started, \
                             and is on {held} replicas"
                        )
                    });
                }
            }
        }
    }
}

/// Counts the dumps that have the message of `old` at its offset, or have trimmed that far.
fn holders(dumps: &[Dump], slots: &Slots, offset: u64, old: &Slot) -> usize {
    let holds = |(index, dump): &(usize, &Dump)| {
        let new = slots.get(Position::new(dump.epoch, offset));
        let is_same = |new: &Slot| new.draft == old.draft && new.holders & bit(*index) != 0;
        offset < dump.start || new.is_some_and(is_same)
    };
    dumps.iter().enumerate().filter(holds).count()
}
