//! Checks what the subscribers of patterns received (C33, C34).
//!
//! Such a subscriber names no topics and no positions. The checker therefore records each place at
//! which it jumped in a topic, and decides at the end whether a message was missing there.

use std::collections::BTreeMap;

use super::Topic;
use super::repairs::Crossing;
use crate::drafts::Drafts;
use crate::observation::{Event, Line, Position};
use crate::verdict::{Report, Verdict};

/// Returns true if the `topic` of an observation is a pattern.
pub(super) fn is_pattern(topic: &str) -> bool {
    topic.contains(['*', '>'])
}

fn matches(pattern: &str, topic: &str) -> bool {
    let mut segments = topic.split('.');
    let mut wanted = pattern.split('.');
    pattern.starts_with('$') == topic.starts_with('$')
        && wanted.all(|one| {
            segments
                .next()
                .is_some_and(|have| have == one || is_pattern(one))
        })
        && (pattern.ends_with('>') || segments.next().is_none())
}

/// A subscriber of a pattern, across its sessions.
#[derive(Debug, Default)]
struct Reader {
    pattern: String,
    /// When its first subscription was confirmed, and when it last got a gap of the whole pattern.
    attached: Option<u64>,
    excused: Option<u64>,
    is_open: bool,
    /// The number of sessions so far.
    session: u64,
    /// For each topic, the last position and the session that received it.
    reached: BTreeMap<String, (Position, u64)>,
    jumps: BTreeMap<String, Vec<Jump>>,
    /// True once it got a gap `data_loss` of the whole pattern.
    has_lost: bool,
    crossings: Vec<Crossing>,
}

/// Positions between which a subscriber received nothing.
#[derive(Debug)]
struct Jump {
    after: Option<Position>,
    /// The last position that was passed over, or `None` at the end of the run.
    through: Option<Position>,
    /// Only messages that were first sent after this time had to arrive.
    owed_after: Option<u64>,
    verdict: Verdict,
}

#[derive(Debug, Default)]
pub(super) struct Patterns {
    readers: BTreeMap<String, Reader>,
    /// The subscriber of each open session.
    sessions: BTreeMap<String, String>,
}

impl Patterns {
    pub(super) fn see(&mut self, Line { t, event, .. }: &Line, report: &mut Report) {
        if let Event::Subscribe {
            sub,
            session,
            topic,
            ..
        } = event
            && is_pattern(topic)
        {
            self.sessions.insert(session.clone(), sub.clone());
            let reader = self.readers.entry(sub.clone()).or_default();
            reader.pattern.clone_from(topic);
            reader.session += 1;
        } else if let Event::Attached { session, .. } = event
            && let Some(reader) = self.reader(session)
        {
            reader.attached.get_or_insert(*t);
            reader.is_open = true;
        } else if let Event::Message {
            session,
            topic,
            epoch,
            offset,
            ..
        } = event
            && let Some(reader) = self.reader(session)
        {
            let range = [offset.saturating_sub(1), *offset].map(|at| Position::new(*epoch, at));
            let last = reader.reached.get(topic).map(|(at, _)| *at);
            if let Some(from) = last.filter(|last| reader.has_lost && last.epoch < *epoch) {
                reader.crossings.push(Crossing {
                    reader: session.clone(),
                    topic: topic.clone(),
                    t: *t,
                    from,
                    to: range[0],
                    may_repeat: false,
                });
            }
            reader.advance((session, topic), range, Verdict::Repeated, report);
        } else if let Event::Gap {
            session,
            topic,
            reason,
            from,
            to,
            ..
        } = event
            && let Some(reader) = self.reader(session)
        {
            reader.has_lost |= is_pattern(topic) && reason == "data_loss";
            match is_pattern(topic) {
                true => reader.excused = Some(*t),
                false => reader.advance((session, topic), [*from, *to], Verdict::FalseGap, report),
            }
        } else if let Event::Closed { session, .. } = event
            && let Some(reader) = self.reader(session)
        {
            reader.is_open = false;
            self.sessions.remove(session);
        }
    }

    fn reader(&mut self, session: &str) -> Option<&mut Reader> {
        self.readers.get_mut(self.sessions.get(session)?)
    }

    /// Returns where subscribers have continued in a new epoch of a topic, after a loss.
    pub(super) fn crossings(&self) -> impl Iterator<Item = &Crossing> {
        self.readers.values().flat_map(|reader| &reader.crossings)
    }

    /// Reports missing messages and needless gaps. Open sessions must have what was acked by `until`.
    pub(super) fn check(
        &self,
        topics: &[Topic],
        drafts: &Drafts,
        until: Option<u64>,
        report: &mut Report,
    ) {
        for (sub, reader) in &self.readers {
            let durable = topics.iter().filter(|topic| topic.durable == Some(true));
            let mut followed = durable.filter(|topic| matches(&reader.pattern, &topic.name));
            for topic in followed.clone() {
                let end = reader
                    .is_open
                    .then(|| reader.jump(&topic.name, None, Verdict::Unseen));
                for jump in reader
                    .jumps
                    .get(&topic.name)
                    .into_iter()
                    .flatten()
                    .chain(&end)
                {
                    if let Some(missing) = jump.missing(topic, drafts, until) {
                        report.record_violation(jump.verdict, &topic.name, || {
                            format!(
                                "subscriber {sub} of {}: lacks {missing}, without a gap",
                                reader.pattern
                            )
                        });
                    }
                }
            }
            let is_whole = |topic: &Topic| {
                let start = topic.finals.dumps.iter().map(|dump| dump.start).max();
                !topic.loss_allowed && start == Some(1)
            };
            if reader.excused.is_some() && followed.all(is_whole) {
                report.record_violation(Verdict::FalseGap, &reader.pattern, || {
                    format!("subscriber {sub}: got a gap, and no topic has lost a message")
                });
            }
        }
    }
}

impl Reader {
    fn jump(&self, topic: &str, through: Option<Position>, verdict: Verdict) -> Jump {
        let after = self.reached.get(topic).map(|(at, _)| *at);
        Jump {
            after,
            through,
            owed_after: self.excused.max(self.attached.filter(|_| after.is_none())),
            verdict,
        }
    }

    /// Records an item that leads from one position to another. `if_old` applies if it is not new.
    fn advance(
        &mut self,
        (session, topic): (&str, &str),
        [from, to]: [Position; 2],
        if_old: Verdict,
        report: &mut Report,
    ) {
        if !matches(&self.pattern, topic) {
            let why = || format!("session {session} follows {}", self.pattern);
            return report.record_violation(Verdict::WrongTopic, topic, why);
        }
        let (at, by) = self.reached.get(topic).copied().unzip();
        if let Some(at) = at.filter(|at| to <= *at) {
            return report.record_violation(if_old, topic, || {
                format!("session {session}: got {to} after {at}")
            });
        }
        if at < Some(from) {
            let verdict = match by.unwrap_or(1) == self.session {
                true => Verdict::Skip,
                false => Verdict::GapUnsignalled,
            };
            let jump = self.jump(topic, Some(from), verdict);
            self.jumps.entry(topic.to_owned()).or_default().push(jump);
        }
        self.reached.insert(topic.to_owned(), (to, self.session));
    }
}

impl Jump {
    /// Returns the first message that the subscriber should have received here.
    fn missing(&self, topic: &Topic, drafts: &Drafts, until: Option<u64>) -> Option<Position> {
        let slots = topic.slots.after(self.after);
        let mut slots = slots.take_while(|(at, _)| self.through.is_none_or(|last| *at <= last));
        let owed = slots.find(|(_, slot)| {
            let is_due = self.through.is_some() || (slot.acked.is_some() && slot.acked <= until);
            is_due && drafts.get(slot.draft).map(|draft| draft.first) > self.owed_after
        });
        owed.map(|(at, _)| at)
    }
}
