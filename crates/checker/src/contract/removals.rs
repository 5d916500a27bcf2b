//! Checks deletions and trims that clients request: what they remove is not read again (C36), and no
//! gap blames a request that was not made (C16).

use std::collections::BTreeMap;

use crate::action::Removal;
use crate::observation::{Event, Line, Position};
use crate::verdict::{Report, Verdict};

/// The time in ns after which a removed message is no longer read (C36).
const VISIBLE_FOR: u64 = 10_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Removals {
    topics: BTreeMap<String, Removed>,
    /// When each open session began, if its topic had a removal by then.
    sessions: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
struct Removed {
    /// The highest position through which a trim was requested.
    requested: Option<Position>,
    /// When each trim and each deletion was confirmed.
    trims: BTreeMap<Position, u64>,
    deletions: BTreeMap<Position, u64>,
}

impl Removed {
    /// Returns true if the removal of a message was confirmed before `t`.
    fn covers(&self, at: Position, t: u64) -> bool {
        let trims = self.trims.range(at..).map(|(_, done)| done);
        trims.chain(self.deletions.get(&at)).any(|done| *done < t)
    }
}

impl Removals {
    pub(super) fn see(&mut self, Line { t, event, .. }: &Line, report: &mut Report) {
        if let Event::Removes {
            topic,
            position,
            removal,
            done,
        } = event
        {
            let removed = self.topics.entry(topic.clone()).or_default();
            let confirmed = match removal {
                Removal::Delete => &mut removed.deletions,
                Removal::Trim => {
                    removed.requested = removed.requested.max(Some(*position));
                    &mut removed.trims
                }
            };
            if *done {
                confirmed.entry(*position).or_insert(*t);
            }
        } else if let Event::Subscribe { session, topic, .. } = event
            && self.topics.contains_key(topic)
        {
            self.sessions.insert(session.clone(), *t);
        } else if let Event::Closed { session, .. } = event {
            self.sessions.remove(session);
        } else if let Event::Message {
            session,
            topic,
            epoch,
            offset,
            ..
        } = event
            && let (Some(began), Some(removed)) =
                (self.sessions.get(session), self.topics.get(topic))
        {
            let at = Position::new(*epoch, *offset);
            if removed.covers(at, began.saturating_sub(VISIBLE_FOR)) {
                report.record_violation(Verdict::Revived, topic, || {
                    format!("session {session} got {at}, over 10 s after its removal")
                });
            }
        } else if let Event::Gap {
            session,
            topic,
            reason,
            trimmed_by: None,
            to,
            ..
        } = event
            && reason == "trimmed"
            && let Some(removed) = self.topics.get(topic)
            && removed.requested < Some(*to)
        {
            report.record_violation(Verdict::FalseGap, topic, || {
                format!("session {session}: trimmed through {to}, by no limit and no request")
            });
        }
    }

    /// Returns true if the deletion of a message was confirmed before `t`.
    pub(super) fn was_deleted(&self, topic: &str, at: Position, t: u64) -> bool {
        let removed = self.topics.get(topic);
        let done = removed.and_then(|removed| removed.deletions.get(&at));
        done.is_some_and(|done| *done < t)
    }
}
