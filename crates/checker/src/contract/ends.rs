//! Checks topics that end: nothing follows the end, every reader is told of it (E1), and a topic is
//! abandoned neither early nor late (E2).
//!
//! Clients cannot see running time. It is never ahead of real time, so an early end is found under any
//! fault. A late or untold one is found from a session that has waited for it in a healthy cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{ContractChecker, Topic};
use crate::action::Action;
use crate::drafts::DraftId;
use crate::observation::{Event, Line, Position};
use crate::slots::Slot;
use crate::verdict::{Report, Verdict};

const ABANDONED: &str = "abandoned";
const MS: u64 = 1_000_000;
/// How much later than its deadline a topic may be abandoned (E2).
const MAX_DELAY: u64 = 2_000 * MS;
/// Running time is kept in whole milliseconds, and simulated hosts run one after another.
const ROUNDING: u64 = 5 * MS;

/// The rules `end_after` of a run, and what was observed in their topics.
#[derive(Debug, Default)]
pub(super) struct Ends {
    /// The rule of each prefix, in ns.
    rules: BTreeMap<String, u64>,
    /// The prefix of each hook that gets only last messages.
    hooks: BTreeMap<String, String>,
    topics: BTreeMap<String, Observed>,
    /// The topic and the current wait of each attached session.
    sessions: BTreeMap<String, (String, Wait)>,
}

#[derive(Debug, Default)]
struct Observed {
    /// When a client first had each position.
    first_seen: BTreeMap<Position, u64>,
    /// The waits that are over.
    waits: Vec<Wait>,
    /// The sessions that were told of the end, with its reason.
    told: Vec<(Wait, String)>,
    /// The drafts that were refused with `topic_ended`, and when.
    refusals: Vec<(DraftId, u64)>,
    /// What hooks were sent, and the hooks that have accepted anything.
    posted: BTreeSet<Position>,
    accepted_by: BTreeSet<String>,
}

/// A time in which a session stayed at one position, and received nothing.
#[derive(Clone, Debug)]
struct Wait {
    session: String,
    attached: u64,
    at: Position,
    during: Range<u64>,
}

/// The message that has ended a topic.
struct End<'a> {
    at: Position,
    reason: &'a str,
    slot: &'a Slot,
}

impl Ends {
    /// Records a line. Waits of up to `patience` ns prove nothing, and are not kept.
    pub(super) fn see(&mut self, line: &Line, patience: u64) {
        let t = line.t;
        if let Event::EndRule { prefix, after_ms } = &line.event {
            self.rules
                .insert(prefix.clone(), after_ms.saturating_mul(MS));
        } else if let Event::FollowsEnds { prefix } = &line.event {
            self.hooks.insert(line.by.clone(), prefix.clone());
        } else if let Event::Attached {
            session,
            topic,
            from,
            head,
            ..
        } = &line.event
            && let Some(at) = from.or(*head)
            && self.observed(topic).is_some()
        {
            let wait = Wait {
                session: session.clone(),
                attached: t,
                at,
                during: t..t,
            };
            self.sessions.insert(session.clone(), (topic.clone(), wait));
        } else if let Event::Message {
            session,
            epoch,
            offset,
            ..
        } = &line.event
        {
            self.advance(session, Position::new(*epoch, *offset), t, patience);
        } else if let Event::Gap { session, to, .. } = &line.event {
            self.advance(session, *to, t, patience);
        } else if let Event::Ended { session, end, .. } = &line.event
            && let Some((topic, wait)) = self.close(session, t, patience)
        {
            let observed = self.topics.entry(topic).or_default();
            observed.told.push((wait, end.clone()));
        } else if let Event::Closed { session, .. } = &line.event {
            self.close(session, t, patience);
        }
    }

    fn rule(&self, topic: &str) -> Option<u64> {
        let mut rules = self.rules.iter();
        let found = rules.rfind(|(prefix, _)| topic.starts_with(prefix.as_str()));
        found.map(|(_, after)| *after)
    }

    /// Returns the record of a topic, if it can end.
    fn observed(&mut self, topic: &str) -> Option<&mut Observed> {
        self.rule(topic)?;
        Some(self.topics.entry(topic.to_owned()).or_default())
    }

    /// Ends the wait of a session, and returns it with its topic.
    fn close(&mut self, session: &str, t: u64, patience: u64) -> Option<(String, Wait)> {
        let (topic, mut wait) = self.sessions.remove(session)?;
        wait.during.end = t;
        if t.saturating_sub(wait.during.start) > patience {
            self.observed(&topic)?.waits.push(wait.clone());
        }
        Some((topic, wait))
    }

    fn advance(&mut self, session: &str, at: Position, t: u64, patience: u64) {
        let Some((topic, mut wait)) = self.close(session, t, patience) else {
            return;
        };
        if let Some(observed) = self.observed(&topic) {
            observed.first_seen.entry(at).or_insert(t);
        }
        (wait.at, wait.during) = (at, t..t);
        self.sessions.insert(session.to_owned(), (topic, wait));
    }

    pub(super) fn refused(&mut self, topic: &str, draft: DraftId, t: u64) {
        let observed = self.topics.entry(topic.to_owned()).or_default();
        observed.refusals.push((draft, t));
    }

    /// Returns true if the reader is a hook that gets only last messages.
    pub(super) fn has_hook(&self, reader: &str) -> bool {
        self.hooks.contains_key(reader)
    }

    pub(super) fn posted(&mut self, line: &Line, topic: &str, at: Position, accepted: bool) {
        let observed = self.topics.entry(topic.to_owned()).or_default();
        observed.first_seen.entry(at).or_insert(line.t);
        observed.posted.insert(at);
        if accepted {
            observed.accepted_by.insert(line.by.clone());
        }
    }
}

impl Observed {
    /// Returns when a client first knew that the topic has ended at this position.
    fn known_at(&self, end: Position) -> Option<u64> {
        let told = self.told.iter().map(|(wait, _)| wait.during.end);
        let refused = self.refusals.iter().map(|(_, t)| *t);
        let seen = self.first_seen.get(&end).copied();
        told.chain(refused).chain(seen).min()
    }
}

/// Returns the start of the healthy period that contains all of `during`.
fn healthy_since(healthy: &[Range<u64>], during: &Range<u64>) -> Option<u64> {
    let contains = |period: &&Range<u64>| period.start <= during.start && during.end <= period.end;
    healthy.iter().find(contains).map(|period| period.start)
}

impl ContractChecker {
    pub(super) fn check_ends(&mut self) {
        let patience = self.run.relink();
        for session in Vec::from_iter(self.ends.sessions.keys().cloned()) {
            self.ends.close(&session, self.end, patience);
        }
        let healthy = self.isolation.healthy_periods(patience);
        let (mut report, nothing) = (std::mem::take(&mut self.report), Observed::default());
        for topic in &self.topics {
            let observed = self.ends.topics.get(&topic.name).unwrap_or(&nothing);
            let rule = self.ends.rule(&topic.name);
            let end = self.end_of(topic);
            if let (None, Some(End { at, .. })) = (rule, &end) {
                report.record_violation(Verdict::Phantom, &topic.name, || {
                    format!("slot {at} ends the topic, which has no rule `end_after`")
                });
            }
            // After a loss, the surviving copy decides whether the topic has ended.
            let Some(rule) = rule.filter(|_| !self.accepted && !topic.loss_allowed) else {
                continue;
            };
            let check = Check {
                checker: self,
                topic,
                observed,
                rule,
                healthy: &healthy,
            };
            check.reports(end.as_ref(), &mut report);
            check.waits(end.as_ref(), &mut report);
            if let Some(end) = &end {
                check.finality(end, &mut report);
                check.time(end, &mut report);
            }
        }
        self.report = report;
    }

    /// Returns the first message of a topic that ends it.
    fn end_of<'a>(&'a self, topic: &'a Topic) -> Option<End<'a>> {
        topic.slots.iter().find_map(|(at, slot)| {
            let reason = match self.drafts.acts(slot.draft).map(|acts| &acts.action) {
                Some(Action::End(reason)) => reason.as_str(),
                Some(Action::Set(_) | Action::Unset(_) | Action::Delete(_)) => return None,
                None => slot.is_abandonment().then_some(ABANDONED)?,
            };
            Some(End { at, reason, slot })
        })
    }
}

/// The checks of one topic that can end.
struct Check<'a> {
    checker: &'a ContractChecker,
    topic: &'a Topic,
    observed: &'a Observed,
    /// Its rule `end_after`, in ns.
    rule: u64,
    healthy: &'a [Range<u64>],
}

impl Check<'_> {
    /// Checks that nothing follows the end, and that the hooks got it.
    fn finality(&self, end: &End<'_>, report: &mut Report) {
        let (name, last) = (&self.topic.name, end.at);
        report.ends.ended += 1;
        report.ends.abandoned += u64::from(end.reason == ABANDONED);
        if let Some((at, _)) = self.topic.slots.after(Some(last)).next() {
            report.record_violation(Verdict::AfterEnd, name, || {
                format!("slot {at} follows the end `{}` at {last}", end.reason)
            });
        }
        for (hook, prefix) in &self.checker.ends.hooks {
            if self.observed.accepted_by.contains(hook) {
                report.ends.posted += 1;
            } else if name.starts_with(prefix.as_str()) {
                report.record_violation(Verdict::Undelivered, name, || {
                    format!("{hook} never accepted the end at {last}")
                });
            }
        }
    }

    /// Checks what sessions, publishers and hooks were told against the real end.
    fn reports(&self, end: Option<&End<'_>>, report: &mut Report) {
        let (name, drafts) = (&self.topic.name, &self.checker.drafts);
        let real = end.map(|end| (end.at, end.reason));
        for (Wait { session, at, .. }, reason) in &self.observed.told {
            report.ends.told += 1;
            if real != Some((*at, reason.as_str())) {
                report.record_violation(Verdict::FalseEnd, name, || {
                    format!("session {session} was told `{reason}` at {at}; the end is {real:?}")
                });
            }
        }
        for at in &self.observed.posted {
            if end.is_none_or(|end| end.at != *at) {
                report.record_violation(Verdict::FalseEnd, name, || {
                    format!("a hook for ends was sent {at}; the end is {real:?}")
                });
            }
        }
        for (id, t) in &self.observed.refusals {
            report.ends.refused += 1;
            let window = self.checker.run.dedup().unwrap_or(0);
            let is_duplicate = drafts.get(*id).is_some_and(|draft| {
                draft.keyed && draft.is_placed() && t.saturating_sub(draft.first) < window
            });
            if end.is_none() || is_duplicate {
                report.record_violation(Verdict::FalseEnd, name, || {
                    let draft = drafts.name(*id);
                    format!("draft {draft} got `topic_ended`, but is stored or there is no end")
                });
            }
        }
    }

    /// Checks that nobody knew of the end before it could have happened.
    fn time(&self, end: &End<'_>, report: &mut Report) {
        let (name, drafts, last) = (&self.topic.name, &self.checker.drafts, end.at);
        let Some(known) = self.observed.known_at(last) else {
            return;
        };
        if let Some(draft) = drafts.get(end.slot.draft) {
            if known + ROUNDING < draft.first {
                report.record_violation(Verdict::FalseEnd, name, || {
                    format!("the end at {last} was known at {known}, before it was sent")
                });
            }
            return;
        }
        let before = self.topic.slots.iter().take_while(|(at, _)| *at < last);
        let Some((previous, slot)) = before.last() else {
            return;
        };
        if let Some(draft) = drafts.get(slot.draft)
            && known + ROUNDING < draft.first.saturating_add(self.rule)
        {
            report.record_violation(Verdict::EarlyEnd, name, || {
                let ms = known.saturating_sub(draft.first) / MS;
                format!("it was abandoned at most {ms} ms after {previous} was sent")
            });
        }
        if let Some(&seen) = self.observed.first_seen.get(&previous)
            && healthy_since(self.healthy, &(seen..known)).is_some()
        {
            let delay_ms = known.saturating_sub(seen.saturating_add(self.rule)) / MS;
            report.ends.timed += 1;
            report.ends.longest_delay_ms = report.ends.longest_delay_ms.max(delay_ms);
        }
    }

    /// Checks the sessions that have received nothing for longer than a delivery may take.
    fn waits(&self, end: Option<&End<'_>>, report: &mut Report) {
        let name = &self.topic.name;
        let allowed = self.rule.saturating_add(MAX_DELAY);
        for wait in &self.observed.waits {
            let (session, at, until) = (&wait.session, wait.at, wait.during.end);
            // A connection from before a fault may be dead.
            let Some(healed) = healthy_since(self.healthy, &(wait.attached..until)) else {
                continue;
            };
            if end.is_some_and(|end| end.at == at) {
                report.record_violation(Verdict::Untold, name, || {
                    let ms = (until - wait.during.start) / MS;
                    format!("session {session} was at the last position {at} for {ms} ms")
                });
            } else if let Some(&seen) = self.observed.first_seen.get(&at)
                && let silence = until.saturating_sub(seen.max(healed))
                && silence > allowed.saturating_add(self.checker.run.relink())
            {
                report.record_violation(Verdict::LateEnd, name, || {
                    let ms = silence / MS;
                    format!("session {session} was still at {at} after {ms} ms without a fault")
                });
            }
        }
    }
}
