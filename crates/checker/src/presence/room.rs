//! Checks presence on one topic, by comparing what its leaders reported with the visits at that
//! time. If the time is only known as an interval, a statement must be wrong throughout it to
//! count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::fold::Fold;
use super::spans::{MS, SECOND, Span};
use super::statement::{Message, Name, Names, QueryResponse, Statement};
use super::troubles::Times;
use super::visits::{GRACE, Obligations, Visit};
use crate::observation::Position;
use crate::verdict::{Report, Verdict};

/// The maximum time from a join until the member is listed (C29).
const MAX_JOIN_DELAY: u64 = SECOND;
/// The interval between checks of all members, in a stream that has only changes.
const FULL_CHECK_INTERVAL: u64 = SECOND;
/// The number of members in a list that is partial because of its size, not for lack of memory.
const SAMPLE_SIZE: usize = 100;

/// All observations of one topic.
#[derive(Debug, Default)]
pub(super) struct Room {
    pub(super) ids: Names,
    pub(super) data: Names,
    pub(super) visits: Vec<Visit>,
    /// When each member first set each value of its data.
    pub(super) data_set_at: BTreeMap<(Name, Name), u64>,
    pub(super) messages: BTreeMap<Position, Message>,
    pub(super) responses: Vec<QueryResponse>,
    /// The positions at which gaps end.
    pub(super) gaps: BTreeSet<Position>,
    /// The intervals in which followers were attached.
    pub(super) followed: Vec<Span>,
}

/// The statement that is being checked, and the interval in which it was made.
#[derive(Clone, Copy)]
struct Claim {
    what: ClaimKind,
    during: Span,
    /// The extra delay that is allowed if the previous message was a repeated list of a large
    /// topic, which used up one send interval.
    lost_turn: u64,
}

impl Claim {
    fn new(what: ClaimKind, during: Span) -> Self {
        Self {
            what,
            during,
            lost_turn: 0,
        }
    }

    /// Returns how long the reported changes may have been delayed.
    fn wait(self, count: Option<u64>) -> u64 {
        send_interval(count) + self.lost_turn
    }
}

#[derive(Clone, Copy)]
enum ClaimKind {
    List(Position),
    Change(Position),
    QueryResponse,
    /// The state that followers have after the last message.
    Last(Position),
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.what {
            ClaimKind::List(at) => write!(f, "list {at}"),
            ClaimKind::Change(at) => write!(f, "change {at}"),
            ClaimKind::QueryResponse => write!(f, "an answer"),
            ClaimKind::Last(at) => write!(f, "what followers know after {at}, the last message,"),
        }?;
        write!(f, " of {} to {}", self.during.from, self.during.to)
    }
}

/// Returns the interval between messages for a topic with `count` members (C32).
fn send_interval(count: Option<u64>) -> u64 {
    match count.unwrap_or(0) {
        0..=1_000 => 200 * MS,
        1_001..=10_000 => SECOND,
        _ => 5 * SECOND,
    }
}

struct RoomChecker<'a> {
    topic: &'a str,
    room: &'a Room,
    times: &'a Times,
    obligations: Obligations,
    report: &'a mut Report,
}

impl Room {
    pub(super) fn check(&self, topic: &str, times: &Times, report: &mut Report) {
        let obligations = Obligations::of(&self.visits, self.ids.len(), times);
        report.presence.returns += obligations.returns;
        let mut checker = RoomChecker {
            topic,
            room: self,
            times,
            obligations,
            report,
        };
        checker.messages();
        self.responses
            .iter()
            .for_each(|it| checker.check_response(it));
    }
}

impl RoomChecker<'_> {
    fn record_violation(
        &mut self,
        verdict: Verdict,
        claim: Claim,
        what: impl FnOnce(&Room) -> String,
    ) {
        let proof = || format!("{claim} {}", what(self.room));
        self.report.record_violation(verdict, self.topic, proof);
    }

    fn messages(&mut self) {
        let room = self.room;
        let mut fold: Option<Fold> = None;
        let mut last: Option<(Position, Span)> = None;
        // When the epoch began, and when all members were last checked.
        let (mut begun, mut checked_at) = (0, 0);
        let mut lost_turn = 0;
        for (at, message) in &room.messages {
            let before = last.filter(|(last, _)| last.epoch == at.epoch);
            let during = self.written(message, before.map_or(0, |(_, span)| span.from));
            let what = match message.is_list {
                true => ClaimKind::List(*at),
                false => ClaimKind::Change(*at),
            };
            let claim = Claim {
                lost_turn: std::mem::take(&mut lost_turn),
                ..Claim::new(what, during)
            };
            if before.is_none() {
                begun = during.to;
            }
            if before.is_none_or(|(before, _)| before.offset + 1 != at.offset) {
                fold = None;
            }
            let statement = &message.statement;
            let repeats =
                |fold: &Fold| (fold.count, fold.partial) == (statement.count, statement.partial);
            if message.is_list
                && fold.as_ref().is_some_and(repeats)
                && send_interval(statement.count) > send_interval(None)
            {
                lost_turn = send_interval(statement.count);
            }
            self.check_standalone(*at, message, claim);
            if message.statement.is_settling() || fold.as_ref().is_some_and(|it| it.count.is_none())
            {
                self.settles_in_time(begun, claim);
            }
            if let Some(mismatch) = fold.as_ref().and_then(|fold| fold.mismatch(message)) {
                self.record_violation(mismatch.verdict, claim, |room| mismatch.proof(&room.ids));
            }
            match &mut fold {
                Some(fold) => fold.take(message),
                None => fold = message.is_list.then(|| Fold::of(&message.statement)),
            }
            if let Some(fold) = &fold {
                let check_members =
                    message.is_list || during.to >= checked_at + FULL_CHECK_INTERVAL;
                self.folded(fold, check_members, claim);
                checked_at = if check_members { during.to } else { checked_at };
            }
            last = Some((*at, during));
        }
        if let (Some(fold), Some((at, _))) = (&fold, last) {
            self.ending(fold, at, begun);
        }
    }

    /// Returns the interval in which a message was written, which is not before `earliest`.
    fn written(&self, message: &Message, earliest: u64) -> Span {
        let Times {
            troubled, relink, ..
        } = self.times;
        let live = message.received_live.map(|t| troubled.before(t, *relink));
        let from = live.unwrap_or(0).max(earliest).min(message.received);
        let by_followers = Span::new(from, message.received);
        if self.times.skewed.touches(by_followers) {
            return by_followers;
        }
        // Both wall clocks are truncated to whole ms.
        Span::new(message.stamped, message.stamped + MS).earlier(MS)
    }

    /// Runs the checks that do not depend on earlier messages.
    fn check_standalone(&mut self, at: Position, message: &Message, claim: Claim) {
        let statement = &message.statement;
        let counts = &mut self.report.presence;
        counts.lists += u64::from(message.is_list);
        counts.changes += u64::from(!message.is_list);
        counts.departures += statement.left.len() as u64;
        let offset = at.offset.saturating_sub(1);
        let begins = offset == 0 || self.room.gaps.contains(&Position { offset, ..at });
        if begins && !message.is_list {
            let what = "begins the stream, or follows a gap";
            self.record_violation(Verdict::NoList, claim, |_| what.to_owned());
        }
        self.named(statement, claim);
        if statement.is_settling() && !(statement.joined.is_empty() && statement.left.is_empty()) {
            let what = "is settling, and has `joined` or `left`";
            self.record_violation(Verdict::Unsettled, claim, |_| what.to_owned());
        } else if !statement.partial {
            self.joins_and_leaves(statement, claim);
        }
    }

    /// Checks that every listed member has joined with this data, and may still be present.
    fn named(&mut self, statement: &Statement, claim: Claim) {
        for (id, data) in statement.named() {
            let was_set = |data| {
                let first = self.room.data_set_at.get(&(id, data));
                first.is_some_and(|first| *first <= claim.during.to)
            };
            if let Some(data) = data.filter(|data| !was_set(*data)) {
                self.record_violation(Verdict::UnknownMember, claim, |room| {
                    let (id, data) = (room.ids.text(id), room.data.text(data));
                    format!("has {id} with {data}, which it never sent")
                });
            } else {
                self.check_may_be_present(id, statement.count, claim);
            }
        }
    }

    fn check_may_be_present(&mut self, id: Name, count: Option<u64>, claim: Claim) {
        let may = &self.obligations.members[id.0 as usize].may;
        if may.touches(claim.during.earlier(claim.wait(count))) {
            return;
        }
        let last = may.until(claim.during.to).next();
        match last {
            Some(Span { to, .. }) => self.record_violation(Verdict::Ghost, claim, |room| {
                format!("has {}, which should have left by {to}", room.ids.text(id))
            }),
            None => self.record_violation(Verdict::UnknownMember, claim, |room| {
                format!("has {}, which has not joined", room.ids.text(id))
            }),
        }
    }

    /// Returns the time since which a member must have been listed, if it must be listed now.
    fn required_since(&self, id: Name, count: Option<u64>, claim: Claim) -> Option<u64> {
        let during = claim.during.earlier(MAX_JOIN_DELAY.max(claim.wait(count)));
        Some(
            self.obligations.members[id.0 as usize]
                .must
                .around(during)?
                .from,
        )
    }

    fn joins_and_leaves(&mut self, statement: &Statement, claim: Claim) {
        let joined = statement.joined.iter().map(|(id, _)| (*id, "joined"));
        for (id, word) in joined.chain(statement.left.iter().map(|id| (*id, "left"))) {
            if let Some(since) = self.required_since(id, statement.count, claim) {
                self.record_violation(Verdict::Flapped, claim, |room| {
                    let id = room.ids.text(id);
                    format!("says that {id} has {word}, but it should be present since {since}")
                });
            }
        }
        // Followers still had these members until this message.
        for id in &statement.left {
            self.check_may_be_present(*id, statement.count, claim);
        }
    }

    fn settles_in_time(&mut self, begun: u64, claim: Claim) {
        let Times {
            unreliable, lag, ..
        } = self.times;
        let due = unreliable.after(begun, GRACE + lag + send_interval(None));
        if claim.during.from > due {
            self.record_violation(Verdict::Unsettled, claim, |_| {
                format!("comes while the list is settling, which had to end at {due}")
            });
        }
    }

    /// Checks a follower's state. With `check_members`, each member is checked, which is slow.
    /// Otherwise only the counts are.
    fn folded(&mut self, fold: &Fold, check_members: bool, claim: Claim) {
        let Some(count) = fold.count else {
            return;
        };
        let named = (!fold.partial).then_some(fold.members.len());
        let lacks = fold.partial && fold.members.len() != SAMPLE_SIZE;
        self.counts((count, fold.guests), named, lacks, claim);
        if check_members && !fold.partial {
            self.check_none_missing(|id| fold.members.contains_key(&id), count, claim);
        }
        // The members of a list were already checked with the list itself.
        if check_members && !matches!(claim.what, ClaimKind::List(_)) {
            for id in fold.members.keys() {
                self.check_may_be_present(*id, fold.count, claim);
            }
        }
    }

    fn check_none_missing(&mut self, has: impl Fn(Name) -> bool, count: u64, claim: Claim) {
        for id in (0..).map(Name).take(self.obligations.members.len()) {
            let due = self.required_since(id, Some(count), claim);
            if let Some(since) = due.filter(|_| !has(id)) {
                self.record_violation(Verdict::Absent, claim, |room| {
                    let id = room.ids.text(id);
                    format!("lacks {id}, which should be present since {since}")
                });
            }
        }
    }

    /// Checks the member and guest counts. `named` is the number of listed members if the list is
    /// complete, and `lacks` is true if the leader omitted some.
    fn counts(&mut self, counts: (u64, u64), named: Option<usize>, lacks: bool, claim: Claim) {
        let (count, guests) = counts;
        let wait = claim.wait(Some(count));
        let due = claim.during.earlier(MAX_JOIN_DELAY.max(wait));
        let allowed = claim.during.earlier(wait);
        let [mut of_members, of_guests] = [&self.obligations.all_members, &self.obligations.guests]
            .map(|bounds| bounds.must.around(due)..=bounds.may.touching(allowed));
        let is_exact = [&of_members, &of_guests].map(|range| range.start() == range.end());
        self.report.presence.exact += u64::from(is_exact == [true; 2] && count > 0);
        if let Some(named) = named {
            of_members = named as u64..=named as u64;
        } else if lacks {
            // Test runs never run out of memory, and an unexplained `partial` would excuse every
            // absence.
            let what = "is partial, but is not a sample";
            return self.record_violation(Verdict::Miscounted, claim, |_| what.to_owned());
        }
        let members = count.checked_sub(guests);
        if !members.is_some_and(|it| of_members.contains(&it)) || !of_guests.contains(&guests) {
            self.record_violation(Verdict::Miscounted, claim, |_| {
                format!("counts {count} with {guests} guests, and there are {of_members:?} members and {of_guests:?} guests")
            });
        }
    }

    /// Checks that the stream did not stop too early: its final state must have been true shortly
    /// before the last follower left.
    fn ending(&mut self, fold: &Fold, at: Position, begun: u64) {
        let Times {
            troubled, relink, ..
        } = self.times;
        let lately = |followed: &Span| {
            let from = troubled.before(followed.to, *relink);
            (from > followed.from).then_some(Span::new(from, followed.to))
        };
        let Some(during) = self.room.followed.iter().filter_map(lately).max() else {
            return;
        };
        if during.from <= self.room.messages[&at].received {
            return;
        }
        let what = ClaimKind::Last(at);
        match fold.count {
            Some(_) => self.folded(fold, true, Claim::new(what, during)),
            None => self.settles_in_time(begun, Claim::new(what, during)),
        }
    }

    fn check_response(&mut self, response: &QueryResponse) {
        let QueryResponse {
            during, statement, ..
        } = response;
        let claim = Claim::new(ClaimKind::QueryResponse, *during);
        self.report.presence.answers += 1;
        self.named(statement, claim);
        let Some(count) = statement.count else {
            return;
        };
        let whole = response.whole && !statement.partial;
        let named = whole.then_some(statement.members.len());
        self.counts((count, statement.guests), named, statement.partial, claim);
        if whole {
            let ids: BTreeSet<Name> = statement.members.iter().map(|(id, _)| *id).collect();
            self.check_none_missing(|id| ids.contains(&id), count, claim);
        }
    }
}
