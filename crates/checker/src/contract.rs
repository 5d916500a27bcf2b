//! The offline checker, which reads observations in time order and reports contract violations. It
//! keeps a compact record of every message, and runs in linear time.

mod dumps;
mod ends;
mod isolation;
mod patterns;
mod publishing;
mod readers;
mod removals;
mod repairs;
mod snapshots;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::action::Removal;
use crate::delivery::{Delivery, Expected, SeenGap, SubscribeRequest, SubscribeResponse};
use crate::drafts::{DraftId, Drafts, TopicId, number};
use crate::finals::FinalDumps;
use crate::gaps::Gaps;
use crate::keys::Keys;
use crate::merge::{Merge, ReadError};
use crate::observation::{Event, Line, Position};
use crate::order::Order;
use crate::presence::Presence;
use crate::run::RunSettings;
use crate::slots::{Slot, Slots};
use crate::verdict::{Report, Verdict};
use ends::Ends;
use isolation::Isolation;
use patterns::{Patterns, is_pattern};
use readers::Readers;
use removals::Removals;
use repairs::{Crossing, Repairs};
use state::States;

/// Everything that is known about one topic.
#[derive(Debug, Default)]
struct Topic {
    id: TopicId,
    name: String,
    /// Whether the topic is durable, according to the first ack or dump.
    durable: Option<bool>,
    slots: Slots,
    delivery: Delivery,
    order: Order,
    keys: Keys,
    gaps: Gaps,
    finals: FinalDumps,
    /// The highest position acked as durable so far.
    acked: Option<Position>,
    /// True if the topic was deleted, or a data loss was accepted for it.
    loss_allowed: bool,
    was_deleted: bool,
    /// The send time of the last attempt that was acked.
    served: Option<u64>,
    /// The send time and the error of the last valid attempt that failed.
    failed: Option<(u64, String)>,
}

/// Checks the observations of one run against the contract.
#[derive(Debug, Default)]
pub struct ContractChecker {
    run: RunSettings,
    names: BTreeMap<String, TopicId>,
    topics: Vec<Topic>,
    drafts: Drafts,
    presence: Presence,
    patterns: Patterns,
    readers: Readers,
    repairs: Repairs,
    isolation: Isolation,
    ends: Ends,
    states: States,
    removals: Removals,
    /// The topics of each session.
    sessions: BTreeMap<String, BTreeSet<TopicId>>,
    /// The nodes that samples and dumps came from.
    samplers: BTreeMap<String, u32>,
    dumped: BTreeSet<String>,
    /// True if a data loss was accepted for all topics.
    accepted: bool,
    /// The time of the last fault.
    fault: Option<u64>,
    begun: Option<u64>,
    /// The time of the last client event.
    end: u64,
    report: Report,
}

impl ContractChecker {
    /// Creates a checker for a run with these settings.
    pub fn of(run: RunSettings) -> Self {
        Self {
            run,
            ..Self::default()
        }
    }

    /// Processes one line. Lines must be ordered by `t`, and those of one writer must keep their
    /// order.
    pub fn see(&mut self, line: &Line) {
        self.report.lines += 1;
        self.begun.get_or_insert(line.t);
        let run = matches!(
            line.event,
            Event::Fault { .. }
                | Event::Restore { .. }
                | Event::Trouble { .. }
                | Event::Sample { .. }
                | Event::Final { .. }
                | Event::Posted { .. }
                | Event::PostedLoss
        );
        if !run {
            self.end = self.end.max(line.t);
        }
        self.presence.see(line, &mut self.report);
        self.patterns.see(line, &mut self.report);
        self.isolation.see(line);
        self.ends.see(line, self.run.relink());
        self.removals.see(line, &mut self.report);
        match &line.event {
            Event::Subscribe { topic, .. } if is_pattern(topic) => self.report.sessions += 1,
            Event::Attached { topic, .. } if is_pattern(topic) => {}
            Event::Gap { topic, .. } if is_pattern(topic) => self.report.gaps += 1,
            Event::Publish { .. } => self.publish(line),
            Event::Acked { .. } => self.acked(line),
            Event::Refused { op, code, outcome } => self.refused(line, *op, code, outcome),
            Event::Unknown { op, .. } => self.unknown(line, *op),
            Event::Subscribe { .. } => self.subscribe(line),
            Event::Attached { .. } => self.attached(line),
            Event::Closed { session, .. } => {
                for id in self.sessions.remove(session).unwrap_or_default() {
                    self.split(id).0.delivery.closed(session);
                }
            }
            Event::Message {
                session,
                topic,
                epoch,
                offset,
                draft,
                hash,
            } => {
                let at = Position::new(*epoch, *offset);
                let id = self.id(topic);
                self.placed(id, at, number(hash), draft, |slot| slot.delivered = true);
                let (topic, report) = self.split(id);
                report.messages += 1;
                topic.slots.saw_epoch(at.epoch, line.t);
                topic.delivery.message(&topic.name, session, at, report);
            }
            Event::Gap { .. } => self.gap(line),
            Event::Sample {
                node,
                topic,
                epoch,
                start,
                asked,
                ..
            } => {
                let next = u32::try_from(self.samplers.len()).unwrap_or(u32::MAX);
                let node = *self.samplers.entry(node.clone()).or_insert(next);
                let start = Position::new(*epoch, *start);
                let gaps = &mut self.topic(topic).0.gaps;
                gaps.sample(asked.unwrap_or(line.t), node, start);
            }
            Event::Fault { fault, target, .. } => {
                self.report.faults += 1;
                self.fault = self.fault.max(Some(line.t));
                self.note_loss(line.t, fault, target);
            }
            Event::Restore {
                snapshot_started,
                topic,
            } => self.restore(line.t, *snapshot_started, topic.as_deref()),
            Event::Final { .. } => self.dump(line),
            Event::Follows { topic, may_skip } => self.follows(&line.by, topic, *may_skip),
            Event::Posted { .. } => self.posted(line),
            Event::Acts {
                draft,
                action,
                expect_value,
            } => self.drafts.set_acts(draft, action, *expect_value),
            Event::State { .. } => self.state(line),
            Event::Removes {
                topic,
                position,
                removal: Removal::Delete,
                ..
            } => self.topic(topic).0.slots.allow_deletion(*position),
            Event::Members {
                session,
                topic,
                position,
                ..
            }
            | Event::Change {
                session,
                topic,
                position,
                ..
            } => {
                let (topic, report) = self.topic(topic);
                topic
                    .delivery
                    .message(&topic.name, session, *position, report);
            }
            Event::Join { .. }
            | Event::Joined { .. }
            | Event::Leave { .. }
            | Event::Parted { .. }
            | Event::Answer { .. }
            | Event::Trouble { .. }
            | Event::EndRule { .. }
            | Event::FollowsEnds { .. }
            | Event::PostedLoss
            | Event::Ended { .. }
            | Event::Removes { .. } => {}
        }
    }

    /// Returns the findings so far. Most verdicts are only reached at the end.
    pub fn so_far(&self) -> &Report {
        &self.report
    }

    /// Runs the checks that need all observations, and returns the report.
    pub fn finish(mut self) -> Report {
        let until = self.end.saturating_sub(self.run.heal());
        let last = self.fault.or(self.begun).unwrap_or(0);
        let healed = last.saturating_add(self.run.heal());
        self.duplicates();
        self.check_readers();
        self.check_repairs();
        self.check_snapshots();
        self.check_isolation();
        self.check_ends();
        self.check_states();
        let ended = self.end;
        let Self {
            run,
            topics,
            drafts,
            report,
            accepted,
            dumped,
            ..
        } = &mut self;
        for topic in topics {
            let durable = topic.durable.unwrap_or(true);
            topic.loss_allowed |= *accepted;
            let loss_allowed = topic.loss_allowed;
            let name = topic.name.as_str();
            let id = (topic.id, name);
            topic.slots.check(id, durable, loss_allowed, drafts, report);
            topic.order.check(name, drafts, report);
            let held = &topic.finals;
            let majority = held.majority(run.replicas);
            // The final state can only be checked with dumps from a majority.
            if dumped.len() >= majority {
                held.check(name, majority, loss_allowed, &topic.slots, drafts, report);
            }
            let heads = held.heads();
            let gaps = &mut topic.gaps;
            gaps.check(name, run, &heads, &topic.slots, drafts, report);
            let expected = Expected {
                slots: &topic.slots,
                until,
                durable,
                head: head(&topic.slots, drafts, until).filter(|_| durable),
            };
            if ended > healed {
                topic.delivery.check(name, &expected, report);
            }
            if let Some((sent, why)) = &topic.failed
                && *sent > healed
                && topic.served.is_none_or(|served| served < *sent)
            {
                report.record_violation(Verdict::NotLive, name, || {
                    format!(
                        "the message sent at {sent} ended with {why}, and nothing after it was \
                         acked"
                    )
                });
            }
        }
        let until = (ended > healed).then_some(until);
        self.patterns
            .check(&self.topics, &self.drafts, until, &mut self.report);
        self.presence.check(&self.run, ended, &mut self.report);
        self.report
    }

    /// Records a fault that allows messages to be gone.
    fn note_loss(&mut self, t: u64, fault: &str, target: &str) {
        let is_older = fault == "accept_older_copy";
        let is_repair = is_older || fault == "accept_data_loss";
        let topic = Some(target).filter(|target| !matches!(*target, "" | "*"));
        if is_repair {
            self.repairs.accept(t, topic, is_older);
        }
        if is_repair && topic.is_none() {
            self.accepted = true;
        } else if is_repair || fault == "delete_topic" {
            let topic = self.topic(target).0;
            topic.loss_allowed = true;
            topic.was_deleted |= !is_repair;
        }
    }

    fn subscribe(&mut self, line: &Line) {
        let Event::Subscribe {
            sub,
            session,
            topic,
            since,
            ..
        } = &line.event
        else {
            return;
        };
        self.report.sessions += 1;
        let id = self.id(topic);
        self.sessions.entry(session.clone()).or_default().insert(id);
        let topic = self.split(id).0;
        topic.delivery.subscribed(&SubscribeRequest {
            session,
            sub,
            since,
            acked_before: topic.acked,
        });
    }

    fn attached(&mut self, line: &Line) {
        let Event::Attached {
            session,
            topic,
            answer,
            from,
            head,
        } = &line.event
        else {
            return;
        };
        let (topic, report) = self.topic(topic);
        let observed = SubscribeResponse {
            answer,
            from: *from,
            head: *head,
        };
        let delivery = &mut topic.delivery;
        delivery.attached(&topic.name, session, line.t, &observed, report);
    }

    fn gap(&mut self, line: &Line) {
        let Event::Gap {
            session,
            topic,
            reason,
            trimmed_by,
            from,
            to,
            ..
        } = &line.event
        else {
            return;
        };
        self.report.gaps += 1;
        if reason == "data_loss" && from.epoch < to.epoch {
            let crossing = Crossing {
                reader: session.clone(),
                topic: topic.clone(),
                t: line.t,
                from: *from,
                to: *to,
                may_repeat: false,
            };
            self.repairs.gap(crossing, &mut self.report);
        }
        let accepted = self.accepted;
        let (topic, report) = self.topic(topic);
        match reason.as_str() {
            "trimmed" => topic
                .gaps
                .trimmed(line.t, *to, trimmed_by.as_deref(), session),
            "epoch_changed" => topic.gaps.taken(*from, *to),
            _ => {}
        }
        let observed = SeenGap {
            reason,
            from: *from,
            to: *to,
        };
        let explained = accepted || topic.loss_allowed;
        let delivery = &mut topic.delivery;
        delivery.gap(&topic.name, session, &observed, explained, report);
    }

    /// Records that a draft was observed in a slot, and updates the slot unless it has another value.
    fn placed(
        &mut self,
        id: TopicId,
        at: Position,
        hash: u128,
        draft: &str,
        update: impl FnOnce(&mut Slot),
    ) {
        let topic = &mut self.topics[id.0 as usize];
        match topic.slots.seen(at, hash, DraftId::of(draft)) {
            Ok(slot) => update(slot),
            Err(other) => self
                .report
                .record_violation(Verdict::Diverged, &topic.name, || {
                    let other = self.drafts.name(other);
                    format!("slot {at} is draft {other} and draft {draft}, or has two payloads")
                }),
        }
        self.drafts.placed(DraftId::of(draft), id, at);
    }

    fn id(&mut self, name: &str) -> TopicId {
        if let Some(id) = self.names.get(name) {
            return *id;
        }
        let id = TopicId(u32::try_from(self.topics.len()).unwrap_or(u32::MAX));
        self.names.insert(name.to_owned(), id);
        self.topics.push(Topic {
            id,
            name: name.to_owned(),
            ..Topic::default()
        });
        id
    }

    fn topic(&mut self, name: &str) -> (&mut Topic, &mut Report) {
        let id = self.id(name);
        self.split(id)
    }

    fn split(&mut self, id: TopicId) -> (&mut Topic, &mut Report) {
        (&mut self.topics[id.0 as usize], &mut self.report)
    }
}

/// Returns the highest position that the nodes hold among the drafts first sent by `until`.
fn head(slots: &Slots, drafts: &Drafts, until: u64) -> Option<Position> {
    let held = slots.iter().filter(|(_, slot)| {
        let sent = drafts.get(slot.draft).map(|draft| draft.first);
        slot.holders > 0 && sent.is_some_and(|sent| sent <= until)
    });
    held.map(|(at, _)| at).max()
}

/// Checks all `*.jsonl` files in a directory, merged by time. Uses the settings in its `run.json`,
/// if there is one.
pub fn verify_dir(dir: &Path) -> Result<Report, ReadError> {
    let mut checker = ContractChecker::of(RunSettings::read(dir)?.unwrap_or_default());
    let mut lines = Merge::dir(dir)?;
    while let Some(line) = lines.next()? {
        checker.see(&line);
    }
    Ok(checker.finish())
}

#[cfg(test)]
pub(crate) mod tests;
