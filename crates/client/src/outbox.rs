//! The drafts of one publish stream and what becomes of them: which is sent next, with which age,
//! which is sent again, when it is given up (protocol section 11, rule 4). A value; time and chance
//! are arguments.

mod failure;
mod steering;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::code::{Advice, Code, Outcome};
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_protocol::json::ack::Acked;
use fanfare_protocol::spelling::Named;

use crate::course::{OFFLINE_RETRY, back_off};
use crate::lanes::Lanes;
use crate::told::{Ending, Told};

pub use failure::PublishError;
pub(crate) use failure::{earlier_failed, too_large};

/// How long a publisher tries.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// With an unknown draft, since it was first sent: at most half the dedup window. Default: 60 s.
    pub unknown: Duration,
    /// With a draft that was never placed for reasons that may pass, since it was taken or another of its
    /// topic was acked. What a node that is `rate_limited` asks to wait does not count. Default: 30 s.
    pub refused: Duration,
    /// What the server may take for one sending, 1–30 s. Default: 5 s.
    pub sending: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            unknown: Duration::from_secs(60),
            refused: Duration::from_secs(30),
            sending: Duration::from_secs(5),
        }
    }
}

/// Ten years.
const ENDLESS: Duration = Duration::from_secs(315_360_000);
/// Beyond the server's time for a sending, its answer may take so long on its way.
pub(crate) const GRACE: Duration = Duration::from_secs(5);

/// What one sending came to. Of one that was cut nobody knows whether the draft was placed.
pub(crate) type Sent = Result<Acked, Ending>;

/// What a draft came to.
pub(crate) type Report = Result<Acked, PublishError>;

#[derive(Debug)]
struct Row {
    draft: Draft,
    /// How old the key was when the draft was taken, as its application says.
    age_ms: u64,
    taken: Duration,
    /// Since when it may be placed: its key is as old.
    first_sent: Option<Duration>,
    was_sent: bool,
    /// A sending may have placed it.
    unknown: bool,
    /// A fixed token was refused for it once, which may have been a node that was behind.
    renewed: bool,
    /// It waits for a new token.
    held: bool,
    /// It must not be sent again, for this reason.
    cancelled: Option<Box<Told>>,
    tries: u32,
    /// When it is to be sent (waiting), or was sent (in flight).
    at: Duration,
    /// Why its last sending came to nothing.
    last: Option<Ending>,
}

/// A draft that leaves now.
#[derive(Debug)]
pub(crate) struct Due {
    pub(crate) id: u64,
    pub(crate) draft: Draft,
    /// Others of its topic are on their way, and it may not overtake them.
    pub(crate) in_order: bool,
}

impl Row {
    /// What to report without another sending.
    fn give_up(self) -> Report {
        let why = match &self.last {
            Some(Ending::Told(told)) => told.to_string(),
            Some(Ending::NotConnected(why) | Ending::Cut(why)) => why.clone(),
            None => "no answer in time".to_owned(),
        };
        Err(match (self.unknown, self.last) {
            (true, _) => PublishError::Unknown(why),
            (false, Some(Ending::Told(told))) => PublishError::refused(*told),
            (false, _) => PublishError::Unreachable(why),
        })
    }
}

/// Drafts in the order they were taken. Each has a number, ascending.
#[derive(Debug)]
pub(crate) struct Outbox {
    patience: Patience,
    insists: bool,
    /// Before it no patience was needed.
    began: Duration,
    /// When the last draft was acked, if they are sent one at a time.
    turn_at: Duration,
    next: u64,
    waiting: BTreeMap<u64, Row>,
    in_flight: BTreeMap<u64, Row>,
    lanes: Lanes,
    /// Sendings after the first ones.
    pub(crate) sent_again: u64,
    /// Drafts that were placed behind a later one of their topic: a node of an older release does not keep
    /// those back that are behind one it refuses.
    pub(crate) overtaken: u64,
}

impl Outbox {
    pub(crate) fn new(patience: Patience) -> Self {
        Self {
            patience,
            insists: false,
            began: Duration::ZERO,
            turn_at: Duration::ZERO,
            next: 1,
            waiting: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            lanes: Lanes::default(),
            sent_again: 0,
            overtaken: 0,
        }
    }

    /// Whether nothing is given up for having taken long. When that ends, patience begins.
    pub(crate) fn insist(&mut self, insists: bool, now: Duration) {
        if std::mem::replace(&mut self.insists, insists) && !insists {
            self.began = now;
        }
    }

    /// When trying ends with a draft.
    fn limit(&self, row: &Row) -> Duration {
        if self.insists {
            return row.taken.saturating_add(ENDLESS);
        }
        let Patience {
            unknown, refused, ..
        } = self.patience;
        match row.first_sent.filter(|_| row.unknown) {
            Some(first) => first.max(self.began).saturating_add(unknown),
            None => {
                let turn_at = self.turn_at * u32::from(!row.was_sent);
                let taken = row.taken.max(self.began).max(turn_at);
                let since = self.lanes.patient_since(&row.draft.topic, taken);
                since.saturating_add(refused)
            }
        }
    }

    /// There will be no other sending.
    fn end(&mut self, row: Row) -> Report {
        self.lanes.pop(&row.draft.topic);
        row.give_up()
    }

    /// Drafts without a report.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.in_flight.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn has_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Takes a draft; its number.
    pub(crate) fn push(&mut self, draft: Draft, now: Duration) -> u64 {
        let id = self.next;
        self.next += 1;
        let row = Row {
            age_ms: draft.key_age_ms,
            draft,
            taken: now,
            first_sent: None,
            was_sent: false,
            unknown: false,
            renewed: false,
            held: false,
            cancelled: None,
            tries: 0,
            at: now,
            last: None,
        };
        self.lanes.push(&row.draft.topic);
        self.waiting.insert(id, row);
        id
    }

    /// The next draft to send now: in the first order, and of one topic none before an earlier one
    /// that waits to be sent again.
    pub(crate) fn next_due(&mut self, now: Duration) -> Option<Due> {
        self.next_due_if(now, |_| true)
    }

    /// Like [`next_due`](Self::next_due), but leaves the draft in place unless `accept` returns true.
    pub(crate) fn next_due_if(
        &mut self,
        now: Duration,
        accept: impl Fn(&Draft) -> bool,
    ) -> Option<Due> {
        let mut held: BTreeSet<&TopicName> = BTreeSet::new();
        let mut due = None;
        for (id, row) in &self.waiting {
            if held.contains(&row.draft.topic) {
                continue;
            }
            if row.at <= now && !row.held && self.lanes.has_room(&row.draft.topic) {
                due = accept(&row.draft).then_some(*id);
                break;
            }
            held.insert(&row.draft.topic);
        }
        let id = due?;
        let mut row = self.waiting.remove(&id)?;
        self.sent_again += u64::from(std::mem::replace(&mut row.was_sent, true));
        let first = *row.first_sent.get_or_insert(now);
        if row.draft.key.is_some() {
            // An application's own key ages from its first use on, wherever that was.
            let from = if row.age_ms > 0 { row.taken } else { first };
            let since = u64::try_from(now.saturating_sub(from).as_millis()).unwrap_or(u64::MAX);
            row.draft.key_age_ms = row.age_ms.saturating_add(since);
        }
        row.at = now;
        let draft = row.draft.clone();
        let in_order = self.lanes.on_sent(&draft.topic);
        self.in_flight.insert(id, row);
        Some(Due {
            id,
            draft,
            in_order,
        })
    }

    /// A sending came to this. The report, if there will be no other sending.
    pub(crate) fn on_sent(
        &mut self,
        id: u64,
        sent: Sent,
        now: Duration,
        chance: u64,
    ) -> Option<Report> {
        let mut row = self.in_flight.remove(&id)?;
        let topic = row.draft.topic.clone();
        self.lanes.on_back(&topic);
        let ending = match sent {
            Ok(acked) => {
                let overtaken = self.lanes.on_acked(now, (id, row.unknown), &acked);
                self.overtaken += u64::from(overtaken);
                self.lanes.pop(&topic);
                return Some(Ok(acked));
            }
            Err(ending) => ending,
        };
        let (mut asked, mut limited) = (Duration::ZERO, false);
        let again = match &ending {
            Ending::NotConnected(_) => {
                // What never left does not make its key older.
                if !row.unknown {
                    row.first_sent = None;
                }
                true
            }
            Ending::Cut(_) => {
                row.unknown = true;
                row.draft.key.is_some()
            }
            Ending::Told(told) => {
                asked = told.retry_after();
                limited = told.problem.code == Named::Known(Code::RateLimited);
                let expired = told.problem.code == Named::Known(Code::IdempotencyExpired);
                let unknown = told.problem.publish_outcome() == Outcome::Unknown;
                row.unknown |= expired || unknown;
                // It is placed nowhere, so its key is as new as it was. How old its application's is goes on.
                if !row.unknown && row.age_ms == 0 {
                    row.first_sent = None;
                }
                match told.advice() {
                    _ if unknown => row.draft.key.is_some(),
                    Advice::RetryLater | Advice::RetrySameKey | Advice::Reroute => {
                        !row.unknown || row.draft.key.is_some()
                    }
                    // Its credentials may have ended since the stream was opened.
                    Advice::Reauthenticate => {
                        let first = !std::mem::replace(&mut row.renewed, true);
                        first && (!row.unknown || row.draft.key.is_some())
                    }
                    Advice::GiveUp => false,
                }
            }
        };
        let longest = match ending.is_local() {
            true => OFFLINE_RETRY,
            false => Duration::MAX,
        };
        row.last = Some(ending);
        if !again {
            return Some(self.end(row));
        }
        if let Some(told) = row.cancelled.take() {
            row.last = Some(Ending::Told(told));
            return Some(self.end(row));
        }
        let mut before = self.waiting.range(..id).map(|(_, row)| row);
        row.at = now;
        let mut excused = Duration::ZERO;
        // Behind another one it fails for that one's sake.
        if !before.any(|row| row.draft.topic == topic) {
            let rest = back_off(row.tries, chance).min(longest);
            row.at = now.saturating_add(rest).saturating_add(asked);
            row.tries = row.tries.saturating_add(1);
            excused = asked * u32::from(limited);
        }
        self.lanes.on_failure(&topic, excused);
        self.waiting.insert(id, row);
        None
    }

    /// The stream is gone: what was in flight is unknown, and due again at once, when another is
    /// open. Reports those that cannot be sent again.
    pub(crate) fn on_broken(&mut self, why: &str, now: Duration) -> Vec<(u64, Report)> {
        let mut reports = Vec::new();
        for (id, mut row) in std::mem::take(&mut self.in_flight) {
            self.lanes.on_back(&row.draft.topic);
            row.unknown = true;
            row.last = Some(Ending::Cut(why.to_owned()));
            row.tries = row.tries.saturating_add(1);
            row.at = now;
            if row.draft.key.is_some() && row.cancelled.is_none() && now <= self.limit(&row) {
                self.waiting.insert(id, row);
            } else {
                reports.push((id, self.end(row)));
            }
        }
        reports
    }

    /// No node can be reached, or none takes us: what waits hears of it.
    pub(crate) fn on_unreachable(&mut self, ending: &Ending) {
        for row in self.waiting.values_mut().filter(|row| !row.unknown) {
            row.last = Some(ending.clone());
        }
    }

    /// There will be no stream: everything is reported.
    pub(crate) fn give_up(&mut self, ending: &Ending) -> Vec<(u64, Report)> {
        self.on_unreachable(ending);
        let rows = std::mem::take(&mut self.waiting).into_iter();
        rows.map(|(id, row)| (id, self.end(row))).collect()
    }

    /// Reports what has waited too long, and the drafts behind it in its topic.
    pub(crate) fn expire(&mut self, now: Duration) -> Vec<(u64, Report)> {
        let over = self.waiting.iter().filter(|(_, row)| now > self.limit(row));
        let over: Vec<u64> = over.map(|(id, _)| *id).collect();
        let mut holes = BTreeMap::new();
        let mut reports = Vec::new();
        for id in over {
            if let Some(row) = self.waiting.remove(&id) {
                let topic = row.draft.topic.clone();
                let report = self.end(row);
                if let Err(error) = &report {
                    holes
                        .entry(topic)
                        .or_insert_with(|| (id, earlier_failed(error)));
                }
                reports.push((id, report));
            }
        }
        for (topic, (first, told)) in holes {
            let is_behind = |id: u64, row: &Row| id > first && row.draft.topic == topic;
            reports.extend(self.cancel_rows(is_behind, &told));
        }
        reports.sort_by_key(|(id, _)| *id);
        reports
    }

    /// True if an answer is overdue: the stream is as good as broken.
    pub(crate) fn is_overdue(&self, now: Duration) -> bool {
        let allowed = self.patience.sending.saturating_add(GRACE);
        let mut rows = self.in_flight.values();
        rows.any(|row| now > row.at.saturating_add(allowed))
    }

    /// When to look again; `None`: when something comes.
    pub(crate) fn wake_at(&self) -> Option<Duration> {
        const TICK: Duration = Duration::from_millis(1);
        let allowed = self.patience.sending.saturating_add(GRACE);
        let overdue = self
            .in_flight
            .values()
            .map(|row| row.at.saturating_add(allowed));
        let waiting = self.waiting.values();
        let ends = waiting.map(|row| self.limit(row));
        // A limit is over once it has passed.
        overdue.chain(ends).min().map(|at| at.saturating_add(TICK))
    }

    /// When `next_due` gives the next draft: of each topic the first one decides. One without room waits for
    /// an answer.
    pub(crate) fn due_at(&self) -> Option<Duration> {
        let mut seen: BTreeSet<&TopicName> = BTreeSet::new();
        let rows = self.waiting.values();
        let first = rows.filter(|row| seen.insert(&row.draft.topic));
        let due = first.filter(|row| !row.held && self.lanes.has_room(&row.draft.topic));
        due.map(|row| row.at).min()
    }
}

#[cfg(test)]
mod tests;
