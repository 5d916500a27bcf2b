//! Checks how readers continue after an accepted data loss (R2): with one gap, and then with exactly
//! the messages that they lack. Offsets stay, so a message that survives has one offset in two epochs.
//!
//! Before a repair or an adoption, a run records the fault `accept_data_loss`, or `accept_older_copy`
//! if the copy predates the previous loss. Before a restore, it records the event `restore`.

use std::collections::BTreeMap;

use super::{ContractChecker, Topic};
use crate::drafts::Drafts;
use crate::observation::Position;
use crate::verdict::{Report, Verdict};

/// The number of losses after which a reader must still receive nothing twice.
const SEAMS: usize = 4;

/// A reader's step from one epoch to a later one.
#[derive(Debug)]
pub(super) struct Crossing {
    pub(super) reader: String,
    pub(super) topic: String,
    pub(super) t: u64,
    /// The last position that it had, and the one after which it continued.
    pub(super) from: Position,
    pub(super) to: Position,
    /// True for a hook, whose cursor is in the copy.
    pub(super) may_repeat: bool,
}

#[derive(Debug)]
struct Loss {
    t: u64,
    /// `None` for all topics.
    topic: Option<String>,
    /// True if the copy does not know the epochs of the previous loss.
    is_older: bool,
    /// The copy must have what was acked before this time. It is 0 unless the copy is a snapshot.
    complete_until: u64,
}

/// The accepted losses of a run, and the readers that have crossed them.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    losses: Vec<Loss>,
    pub(super) crossings: Vec<Crossing>,
    /// The number of gaps into a new epoch, by session and topic.
    gaps: BTreeMap<(String, String), usize>,
}

impl Repairs {
    pub(super) fn accept(&mut self, t: u64, topic: Option<&str>, is_older: bool) {
        self.losses.push(Loss {
            t,
            topic: topic.map(str::to_owned),
            is_older,
            complete_until: 0,
        });
    }

    pub(super) fn restore(&mut self, t: u64, snapshot_started: u64, topic: Option<&str>) {
        let last = match topic {
            Some(topic) => self.losses_of(topic).last(),
            None => self.losses.last(),
        };
        let is_older = last.is_some_and(|last| last.t > snapshot_started);
        self.losses.push(Loss {
            t,
            topic: topic.map(str::to_owned),
            is_older,
            complete_until: snapshot_started,
        });
    }

    /// Returns true if losses have followed an ack, and each was the restore of a later snapshot.
    pub(super) fn must_restore(&self, topic: &str, acked: u64) -> bool {
        let later = self.losses_of(topic).filter(|loss| loss.t > acked);
        let complete_until = later.map(|loss| loss.complete_until).min();
        complete_until.is_some_and(|until| acked < until)
    }

    fn losses_of<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a Loss> {
        let is_of_topic = move |loss: &&Loss| loss.topic.as_deref().is_none_or(|one| one == topic);
        self.losses.iter().filter(is_of_topic)
    }

    /// Returns true if a loss has been accepted for the topic so far.
    pub(super) fn has_moved(&self, topic: &str) -> bool {
        self.losses_of(topic).next().is_some()
    }

    /// Records a `data_loss` gap into a new epoch.
    pub(super) fn gap(&mut self, crossing: Crossing, report: &mut Report) {
        let Crossing { reader, topic, .. } = &crossing;
        let losses = self.losses_of(topic).count();
        let gaps = (self.gaps.entry((reader.clone(), topic.clone()))).or_default();
        *gaps += 1;
        if *gaps > losses {
            report.record_violation(Verdict::FalseGap, topic, || {
                format!("session {reader}: {gaps} gaps `data_loss` for {losses} accepted losses")
            });
        }
        self.crossings.push(crossing);
    }

    /// Returns true if the shard must still have known where the reader's epoch ended.
    fn has_seam(&self, crossing: &Crossing, topic: &Topic) -> bool {
        let Some(seen) = topic.slots.first_seen(crossing.from.epoch) else {
            return false;
        };
        let losses = self.losses_of(&crossing.topic);
        let since: Vec<&Loss> = losses
            .filter(|loss| (seen..=crossing.t).contains(&loss.t))
            .collect();
        since.len() <= SEAMS && since.iter().all(|loss| !loss.is_older)
    }
}

impl ContractChecker {
    /// Checks every crossing against the messages of both epochs.
    pub(super) fn check_repairs(&mut self) {
        let of_patterns = self.patterns.crossings();
        for crossing in self.repairs.crossings.iter().chain(of_patterns) {
            let Some(id) = self.names.get(&crossing.topic) else {
                continue;
            };
            let topic = &self.topics[id.0 as usize];
            let may_repeat = crossing.may_repeat || !self.repairs.has_seam(crossing, topic);
            check(crossing, topic, may_repeat, &self.drafts, &mut self.report);
        }
    }
}

/// Reports the first message that a crossing has passed over or repeated.
fn check(
    crossing: &Crossing,
    topic: &Topic,
    may_repeat: bool,
    drafts: &Drafts,
    report: &mut Report,
) {
    let (reader, from, to) = (&crossing.reader, crossing.from, crossing.to);
    let last = Position::new(to.epoch, from.offset.max(to.offset));
    let slots = topic.slots.after(Some(Position::new(to.epoch, 0)));
    for (at, slot) in slots.take_while(|(at, _)| *at <= last) {
        let Some(draft) = drafts.get(slot.draft) else {
            continue;
        };
        let old = topic.slots.get(Position::new(from.epoch, at.offset));
        let is_same = old.map(|old| old.draft == slot.draft);
        let is_lacked = at.offset > from.offset || is_same == Some(false);
        // A copy may also have entries that were never committed, and those were never acked.
        let is_retained = slot.holders > 0 && draft.acked.is_some();
        if at <= to && is_lacked && is_retained {
            return report.record_violation(Verdict::FalseGap, &topic.name, || {
                format!("{reader}: went from {from} to {to}, over {at}, which it lacks")
            });
        }
        // A lost draft that is sent again may get its old offset.
        let may_repeat = may_repeat || draft.may_be_stored_again(from.epoch);
        if at > to && is_same == Some(true) && !may_repeat {
            return report.record_violation(Verdict::Repeated, &topic.name, || {
                format!("{reader}: went from {from} to {to}, so it gets {at} a second time")
            });
        }
    }
}
