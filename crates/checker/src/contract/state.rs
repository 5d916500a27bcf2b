//! Checks every state that a client has read or kept against the fold of its topic's messages (S1), and
//! every conditional write against the value before it (S2). An end changes no value (S3). No run lasts
//! until final values are forgotten, so a missing one is a violation too.

use std::collections::{BTreeMap, BTreeSet};

use super::{ContractChecker, Topic};
use crate::action::Action;
use crate::drafts::{Acts, Drafts, TopicId, number};
use crate::observation::{Event, Line, Position};
use crate::verdict::{Report, Verdict};

/// The states that clients have had of each topic.
#[derive(Debug, Default)]
pub(super) struct States(BTreeMap<TopicId, Vec<State>>);

#[derive(Debug)]
struct State {
    client: String,
    head: Position,
    /// When it was requested, if it is the response of a node.
    asked: Option<u64>,
    /// The only name that was requested.
    name: Option<String>,
    /// The offset of each value.
    values: BTreeMap<String, u64>,
}

/// The fold of a topic's messages up to an offset.
struct Model<'a> {
    offset: u64,
    has_ended: bool,
    values: BTreeMap<&'a str, u64>,
    /// The names that a message which no client has seen may have changed.
    uncertain: BTreeSet<&'a str>,
    /// The drafts that may be in the slots that no client has seen.
    unseen: Vec<&'a Acts>,
}

impl<'a> Model<'a> {
    fn new(topic: TopicId, drafts: &'a Drafts) -> Self {
        Self {
            offset: 0,
            has_ended: false,
            values: BTreeMap::new(),
            uncertain: BTreeSet::new(),
            unseen: drafts.unseen_acts(topic).collect(),
        }
    }

    /// Passes over the slots up to `offset`, none of which is known.
    fn skip_to(&mut self, offset: u64) {
        if offset <= self.offset {
            return;
        }
        self.offset = offset;
        for acts in self.unseen.iter().copied() {
            let name = match &acts.action {
                Action::Set(name) | Action::Unset(name) => Some(name.as_str()),
                Action::Delete(deleted) => self.name_at(*deleted),
                Action::End(_) => None,
            };
            self.uncertain.extend(name);
        }
    }

    fn name_at(&self, offset: u64) -> Option<&'a str> {
        let found = self.values.iter().find(|(_, at)| **at == offset);
        found.map(|(name, _)| *name)
    }

    /// Applies the next known slot.
    fn apply(&mut self, topic: &str, at: Position, acts: Option<&'a Acts>, report: &mut Report) {
        self.skip_to(at.offset.saturating_sub(1));
        self.offset = at.offset;
        let Some(acts) = acts else {
            return;
        };
        let (name, replaced) = match &acts.action {
            Action::Set(name) => (name, self.values.insert(name.as_str(), at.offset)),
            Action::Unset(name) => (name, self.values.remove(name.as_str())),
            Action::Delete(deleted) => {
                report.state.deletions += 1;
                return self.values.retain(|_, offset| *offset != *deleted);
            }
            Action::End(_) => {
                self.has_ended = true;
                return;
            }
        };
        let was_uncertain = self.uncertain.remove(name.as_str());
        if let Some(expected) = acts.expect_value.filter(|_| !was_uncertain) {
            report.state.conditional += 1;
            if expected.offset != replaced.unwrap_or(0) {
                report.record_violation(Verdict::LostUpdate, topic, || {
                    let real = describe(replaced);
                    format!("slot {at} expects `{name}` at {expected}, and it was {real}")
                });
            }
        }
    }

    /// Compares a state whose head is the model's offset.
    fn compare(&mut self, topic: &str, state: &State, report: &mut Report) {
        self.skip_to(state.head.offset);
        report.state.states += 1;
        let is_selected = |name: &&str| state.name.as_deref().is_none_or(|only| only == *name);
        let mut names = BTreeSet::from_iter(self.values.keys().copied().filter(is_selected));
        names.extend(state.values.keys().map(String::as_str));
        for name in names {
            if self.uncertain.contains(name) {
                continue;
            }
            let (has, real) = (state.values.get(name), self.values.get(name));
            report.state.values += 1;
            report.state.finals += u64::from(self.has_ended);
            if has != real {
                return report.record_violation(Verdict::WrongState, topic, || {
                    let (client, head) = (&state.client, state.head);
                    let (has, real) = (describe(has.copied()), describe(real.copied()));
                    format!("at {head}, `{name}` is {has} for {client}, and {real} in the fold")
                });
            }
        }
    }
}

fn describe(offset: Option<u64>) -> String {
    offset.map_or_else(|| "absent".to_owned(), |at| format!("at offset {at}"))
}

impl ContractChecker {
    pub(super) fn state(&mut self, line: &Line) {
        let Event::State {
            topic,
            head,
            asked,
            name,
            values,
        } = &line.event
        else {
            return;
        };
        let id = self.id(topic);
        for value in values {
            let at = Position::new(head.epoch, value.offset);
            self.placed(id, at, number(&value.hash), &value.draft, |slot| {
                slot.delivered = true;
            });
            if asked.is_some_and(|asked| self.removals.was_deleted(topic, at, asked)) {
                self.report.record_violation(Verdict::Revived, topic, || {
                    format!("{} read the value {at} after its deletion", line.by)
                });
            }
        }
        let offsets = values.iter().map(|one| (one.name.clone(), one.offset));
        self.states.0.entry(id).or_default().push(State {
            client: line.by.clone(),
            head: *head,
            asked: *asked,
            name: name.clone(),
            values: offsets.collect(),
        });
    }

    pub(super) fn check_states(&mut self) {
        for (id, states) in &mut self.states.0 {
            let topic = &self.topics[id.0 as usize];
            // After a loss, the surviving copy decides which values there are.
            if self.accepted || topic.loss_allowed {
                continue;
            }
            states.sort_by_key(|state| state.head.offset);
            check_values(topic, states, &self.drafts, &mut self.report);
            check_heads(topic, states, &mut self.report);
        }
    }
}

/// Folds the topic's messages once, and compares each state on the way. They are sorted by head.
fn check_values(topic: &Topic, states: &[State], drafts: &Drafts, report: &mut Report) {
    let (mut model, mut states) = (Model::new(topic.id, drafts), states.iter().peekable());
    for (at, slot) in topic.slots.iter() {
        while let Some(state) = states.next_if(|state| state.head.offset < at.offset) {
            model.compare(&topic.name, state, report);
        }
        model.apply(&topic.name, at, drafts.acts(slot.draft), report);
    }
    for state in states {
        model.compare(&topic.name, state, report);
    }
}

/// Checks that each response includes what was acked before its request (C22).
fn check_heads(topic: &Topic, states: &[State], report: &mut Report) {
    let acks = topic.slots.iter();
    let acks = Vec::from_iter(acks.filter_map(|(at, slot)| Some((at, slot.acked?))));
    // Going down the offsets, this is the earliest ack above the current head.
    let (mut acks, mut earliest) = (acks.into_iter().rev().peekable(), u64::MAX);
    for state in states.iter().rev() {
        while let Some((_, t)) = acks.next_if(|(at, _)| at.offset > state.head.offset) {
            earliest = earliest.min(t);
        }
        if state.asked.is_some_and(|asked| earliest < asked) {
            report.record_violation(Verdict::StaleHead, &topic.name, || {
                let (client, head) = (&state.client, state.head);
                format!("{client} read the state at {head} after a later message was acked")
            });
        }
    }
}
