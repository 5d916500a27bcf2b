//! Checks what the sessions and subscribers of one topic received.
//!
//! Delivery must follow the rules in `reading` (C2, C13, C15), never go backwards (C18), never
//! report a gap over delivered messages (C15), and be complete at the end (C6, C26).

use std::collections::BTreeMap;

use crate::observation::{Position, SinceText};
use crate::reading::{Finding, Session};
use crate::slots::Slots;
use crate::verdict::{Report, Verdict};

/// One subscription of one session.
#[derive(Debug)]
struct Subscription {
    sub: String,
    session: Session,
    since: SinceText,
    /// When the subscribe response arrived.
    attached: Option<u64>,
    /// The highest position that was acked as durable when the subscription was requested.
    acked_before: Option<Position>,
    /// True if it received a `position_ahead` gap, which allows it to go backwards.
    ahead: bool,
    /// The position of the last message that it received.
    last_received: Option<Position>,
    /// The range of its last gap.
    gap: Option<(Position, Position)>,
}

/// The sessions and subscribers of one topic.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    sessions: BTreeMap<String, Subscription>,
    /// The open session of each subscriber.
    open: BTreeMap<String, String>,
    /// The highest position that each subscriber has processed, across all its sessions.
    processed: BTreeMap<String, Position>,
}

/// A subscribe request, and the highest acked position at that time.
pub(crate) struct SubscribeRequest<'a> {
    pub(crate) session: &'a str,
    pub(crate) sub: &'a str,
    pub(crate) since: &'a SinceText,
    pub(crate) acked_before: Option<Position>,
}

/// What a subscription must have received by the end of the run.
pub(crate) struct Expected<'a> {
    pub(crate) slots: &'a Slots,
    /// Messages acked before this time must have been delivered.
    pub(crate) until: u64,
    pub(crate) durable: bool,
    /// The highest position in the final dumps of a durable topic.
    pub(crate) head: Option<Position>,
}

/// A subscribe response, as the client observed it.
pub(crate) struct SubscribeResponse<'a> {
    pub(crate) answer: &'a str,
    pub(crate) from: Option<Position>,
    pub(crate) head: Option<Position>,
}

/// A gap, as the client observed it.
pub(crate) struct SeenGap<'a> {
    pub(crate) reason: &'a str,
    pub(crate) from: Position,
    pub(crate) to: Position,
}

impl Delivery {
    pub(crate) fn subscribed(&mut self, request: &SubscribeRequest<'_>) {
        // A subscriber that subscribes again has left its previous session.
        let (sub, session) = (request.sub.to_owned(), request.session.to_owned());
        if let Some(old) = self.open.insert(sub.clone(), session.clone()) {
            self.sessions.remove(&old);
        }
        let subscription = Subscription {
            sub,
            session: Session::default(),
            since: request.since.clone(),
            attached: None,
            acked_before: request.acked_before,
            ahead: false,
            last_received: None,
            gap: None,
        };
        self.sessions.insert(session, subscription);
    }

    pub(crate) fn attached(
        &mut self,
        topic: &str,
        session: &str,
        t: u64,
        observed: &SubscribeResponse<'_>,
        report: &mut Report,
    ) {
        let Some(subscription) = self.sessions.get_mut(session) else {
            return;
        };
        if observed.answer != "refused" {
            subscription.attached.get_or_insert(t);
        }
        let sub = &subscription.sub;
        let done = self.processed.get(sub).copied();
        let found =
            subscription
                .session
                .attached(done, observed.answer, observed.from, observed.head);
        record_violation(report, topic, session, sub, found);
        if let (true, Some(head), Some(acked)) = (
            observed.answer == "latest",
            observed.head,
            subscription.acked_before,
        ) && head < acked
        {
            report.record_violation(Verdict::StaleHead, topic, || {
                format!(
                    "session {session} got latest {head}, but {acked} was acked before its \
                     request"
                )
            });
        }
    }

    pub(crate) fn message(
        &mut self,
        topic: &str,
        session: &str,
        got: Position,
        report: &mut Report,
    ) {
        let Some(subscription) = self.sessions.get_mut(session) else {
            return;
        };
        let Subscription { sub, gap, .. } = &*subscription;
        let mut done = self.processed.get(sub).copied();
        let covered = gap.is_some_and(|(from, to)| got > from && got <= to);
        let back = subscription.goes_back(got, done);
        let found = subscription.session.message(&mut done, got);
        let sub = subscription.sub.clone();
        if let Some(done) = done {
            self.processed.insert(sub.clone(), done);
        }
        subscription.last_received = subscription.last_received.max(Some(got));
        let repeated = matches!(found[0], Some(Finding::Repeated { .. }));
        if covered && repeated {
            report.record_violation(Verdict::FalseGap, topic, || {
                format!("subscriber {sub}, session {session}: got {got} after a gap over it")
            });
            return;
        }
        record_violation(report, topic, session, &sub, found.into_iter().flatten());
        if let Some(below) = back.filter(|_| !repeated) {
            report.record_violation(Verdict::Stale, topic, || {
                format!("subscriber {sub}, session {session}: got {got}, and had {below}")
            });
        }
    }

    /// Records a gap. `explained` is true if an accepted data loss justifies a `position_ahead`
    /// gap.
    pub(crate) fn gap(
        &mut self,
        topic: &str,
        session: &str,
        observed: &SeenGap<'_>,
        explained: bool,
        report: &mut Report,
    ) {
        let Some(subscription) = self.sessions.get_mut(session) else {
            return;
        };
        let SeenGap { reason, from, to } = *observed;
        let sub = subscription.sub.clone();
        let ahead = reason == "position_ahead";
        if ahead && !explained {
            report.record_violation(Verdict::Ahead, topic, || {
                format!(
                    "subscriber {sub}, session {session}: a gap says that {from} is ahead of {to}"
                )
            });
        }
        if let Some(last_received) = subscription
            .last_received
            .filter(|last_received| !ahead && from < *last_received && from < to)
        {
            report.record_violation(Verdict::FalseGap, topic, || {
                format!("subscriber {sub}, session {session}: a gap from {from} to {to}, {last_received} was given before")
            });
        }
        subscription.ahead |= ahead;
        subscription.gap = (!ahead).then_some((from, to));
        let mut done = self.processed.get(&sub).copied();
        subscription.session.gap(&mut done, reason, to);
        if let Some(done) = done {
            self.processed.insert(sub, done);
        }
    }

    pub(crate) fn closed(&mut self, session: &str) {
        if let Some(gone) = self.sessions.remove(session)
            && self.open.get(&gone.sub).is_some_and(|open| open == session)
        {
            self.open.remove(&gone.sub);
        }
    }

    /// At the end of the run, reports messages missing from sessions that had time to receive them.
    pub(crate) fn check(&self, topic: &str, expected: &Expected<'_>, report: &mut Report) {
        for (session, subscription) in &self.sessions {
            let Some(since) = subscription
                .attached
                .filter(|since| *since <= expected.until)
            else {
                continue;
            };
            let (at, sub) = (subscription.session.at, &subscription.sub);
            let mut lacks = expected.slots.after(at).filter(|(_, slot)| {
                // An ephemeral message is only owed to sessions that were attached when it was
                // acked.
                let present = |acked: u64| expected.durable || acked >= since;
                let acked = slot.acked.filter(|_| slot.durable == expected.durable);
                acked.is_some_and(|acked| acked <= expected.until && present(acked))
            });
            let had = at.map_or("nothing".to_owned(), |at| at.to_string());
            if let Some((slot, _)) = lacks.next() {
                let verdict = match expected.durable {
                    true => Verdict::Unseen,
                    false => Verdict::LostSilent,
                };
                report.record_violation(verdict, topic, || {
                    format!("subscriber {sub}, session {session}: has {had} and no gap after it, {slot} was acked")
                });
            } else if let Some(head) = expected.head.filter(|head| at < Some(*head)) {
                report.record_violation(Verdict::NotLive, topic, || {
                    format!("subscriber {sub}, session {session}: has {had}, the head is {head}")
                });
            }
        }
    }
}

impl Subscription {
    /// If `got` is a step backwards (C18), returns the position that the subscriber already had.
    /// That is the cursor it presented, anything it processed if it asked for `latest`, or a
    /// position in a higher epoch.
    fn goes_back(&self, got: Position, done: Option<Position>) -> Option<Position> {
        if self.ahead {
            return None;
        }
        let presented = self.since.position().filter(|since| got <= *since);
        let latest = (self.since.0 == "latest" && self.last_received.is_none()).then_some(done);
        let latest = latest.flatten().filter(|done| got <= *done);
        let epoch = done.filter(|done| got.epoch < done.epoch);
        presented.or(latest).or(epoch)
    }
}

fn record_violation(
    report: &mut Report,
    topic: &str,
    session: &str,
    sub: &str,
    found: impl IntoIterator<Item = Finding>,
) {
    for finding in found {
        report.record_violation(finding.verdict(), topic, || {
            format!("subscriber {sub}, session {session}: {finding}")
        });
    }
}
