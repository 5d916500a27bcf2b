//! Checks hooks and push devices, the readers whose cursors the cluster stores (H1, H2, H4, P1, P2).
//! They must exist before the first message of their topics, and those topics must not be deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::repairs::Crossing;
use super::{ContractChecker, Topic};
use crate::drafts::{TopicId, number};
use crate::observation::{Event, Line, Position, PostedItem};
use crate::verdict::{Report, Verdict};

/// How many of a topic's newest messages a device gets when it is retried (P2).
const KEPT_FOR_RETRY: u64 = 10;

/// What one reader has accepted from one topic.
#[derive(Debug, Default)]
struct Progress {
    /// The newest epoch that it was sent.
    epoch: u64,
    offset: u64,
    may_skip: bool,
    /// The last offset that a gap covered.
    trimmed: u64,
    /// The last position of each run that a device skipped, with the time of the next request.
    skips: Vec<(Position, u64)>,
    /// The announced members, while the room of an `$events` topic is occupied.
    members: Option<BTreeSet<String>>,
}

impl Progress {
    /// Applies a presence event. Returns false if the earlier ones do not allow it.
    fn announce(&mut self, event: &str, member: &str) -> bool {
        match (event, &mut self.members) {
            ("$occupied", members) => members.replace(BTreeSet::new()).is_none(),
            ("$vacated", members) => members.take().is_some_and(|rest| rest.is_empty()),
            ("$joined", Some(members)) => members.insert(member.to_owned()),
            ("$left", Some(members)) => members.remove(member),
            _ => false,
        }
    }
}

/// The progress of all readers.
#[derive(Debug, Default)]
pub(super) struct Readers(BTreeMap<(TopicId, String), Progress>);

impl ContractChecker {
    pub(super) fn follows(&mut self, reader: &str, topic: &str, may_skip: bool) {
        let key = (self.id(topic), reader.to_owned());
        self.readers.0.entry(key).or_default().may_skip = may_skip;
    }

    pub(super) fn posted(&mut self, line: &Line) {
        let Event::Posted {
            topic,
            position,
            item,
            accepted,
        } = &line.event
        else {
            return;
        };
        let (id, reader) = (self.id(topic), &line.by);
        if self.ends.has_hook(reader) {
            if let PostedItem::Message { draft, hash } = item {
                self.placed(id, *position, number(hash), draft, |_| {});
            }
            return self.ends.posted(line, topic, *position, *accepted);
        }
        let mut previous = position.offset.saturating_sub(1);
        match item {
            PostedItem::Message { draft, hash } => {
                self.placed(id, *position, number(hash), draft, |_| {});
            }
            PostedItem::Gap { from, trimmed_by } => {
                previous = from.offset;
                if from.epoch == position.epoch || !self.repairs.has_moved(topic) {
                    let gaps = &mut self.split(id).0.gaps;
                    gaps.trimmed(line.t, *position, trimmed_by.as_deref(), reader);
                }
            }
            PostedItem::Notification | PostedItem::Presence { .. } => {}
        }
        let report = &mut self.report;
        let progress = self.readers.0.entry((id, reader.clone())).or_default();
        let has_moved = self.repairs.has_moved(topic);
        if has_moved && position.epoch < progress.epoch {
            return;
        }
        if has_moved && position.epoch > progress.epoch {
            if matches!(item, PostedItem::Notification) {
                // A restore drops the notifications that were pending.
                progress.offset = previous;
            } else {
                self.repairs.crossings.push(Crossing {
                    reader: reader.clone(),
                    topic: topic.clone(),
                    t: line.t,
                    from: Position::new(progress.epoch, progress.offset),
                    to: Position::new(position.epoch, previous),
                    may_repeat: true,
                });
                progress.offset = progress.offset.min(previous);
            }
        }
        progress.epoch = position.epoch;
        if previous > progress.offset {
            if progress.may_skip {
                report.readers.superseded += previous - progress.offset;
                let skipped = Position::new(position.epoch, previous);
                progress.skips.push((skipped, line.t));
            } else {
                report.record_violation(Verdict::Undelivered, topic, || {
                    let offset = progress.offset;
                    format!("{reader} was sent {position}, but had accepted only {offset} messages")
                });
            }
            progress.offset = previous;
        }
        if !accepted {
            report.readers.refused += 1;
            return;
        }
        if position.offset <= progress.offset {
            report.readers.repeated += 1;
            return;
        }
        progress.offset = position.offset;
        match item {
            PostedItem::Message { .. } => report.readers.messages += 1,
            PostedItem::Notification => report.readers.notifications += 1,
            PostedItem::Gap { .. } => {
                report.readers.gaps += 1;
                progress.trimmed = position.offset;
            }
            PostedItem::Presence { event, member } => {
                report.readers.presence_events += 1;
                if !progress.announce(event, member) {
                    report.record_violation(Verdict::Unpaired, topic, || {
                        format!("{event} {member} at {position} contradicts the earlier events")
                    });
                }
            }
        }
    }

    /// Checks that every reader is at the head, and that it missed only what it was allowed to.
    pub(super) fn check_readers(&mut self) {
        for ((id, reader), progress) in &self.readers.0 {
            let topic = &self.topics[id.0 as usize];
            check_end(topic, reader, progress, &mut self.report);
            for (skipped, t) in &progress.skips {
                let newer = Position::new(skipped.epoch, skipped.offset + KEPT_FOR_RETRY);
                let slot = topic.slots.get(newer);
                let draft = slot.and_then(|slot| self.drafts.get(slot.draft));
                if draft.is_none_or(|draft| draft.first > *t) {
                    let proof = || format!("{reader} skipped {skipped} before {newer} existed");
                    (self.report).record_violation(Verdict::Undelivered, &topic.name, proof);
                }
            }
        }
    }
}

fn check_end(topic: &Topic, reader: &str, progress: &Progress, report: &mut Report) {
    let (offset, trimmed) = (progress.offset, progress.trimmed);
    let is_lost = |acked: &Position| {
        let mut dumps = topic.finals.dumps.iter();
        dumps.any(|dump| dump.epoch > acked.epoch && dump.head <= offset)
    };
    if let Some(acked) = (topic.acked).filter(|acked| acked.offset > offset && !is_lost(acked)) {
        report.record_violation(Verdict::Undelivered, &topic.name, || {
            format!("{acked} was acked, but {reader} accepted only {offset} messages")
        });
    }
    let start = topic.finals.dumps.iter().map(|dump| dump.start).max();
    if trimmed > 0 && start.is_some_and(|start| start <= trimmed) {
        report.record_violation(Verdict::FalseGap, &topic.name, || {
            format!("{reader} got a gap up to offset {trimmed}, which is still retained")
        });
    }
    if let Some(members) = &progress.members {
        report.record_violation(Verdict::Unpaired, &topic.name, || {
            format!("{reader} got no $vacated, and no $left for {members:?}")
        });
    }
}
