//! Checks presence on one topic, by comparing what its leaders reported with the visits at that
//! time. If the time is only known as an interval, a statement must be wrong throughout it to
//! count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::fold::Fold;
use super::spans::{MS, SECOND, Span};
use super::statement::{Answer, Message, Name, Names, Statement};
use super::troubles::Times;
use super::visits::{Duties, GRACE, Visit};
use crate::observation::Position;
use crate::verdict::{Report, Verdict};

/// The maximum time from a join until the member is listed (C29).
const ARRIVAL: u64 = SECOND;
/// The interval between checks of all members, in a stream that has only changes.
const LOOK: u64 = SECOND;
/// The number of members in a list that is partial because of its size, not for lack of memory.
const SAMPLE: usize = 100;

/// All observations of one topic.
#[derive(Debug, Default)]
pub(super) struct Room {
    pub(super) ids: Names,
    pub(super) data: Names,
    pub(super) visits: Vec<Visit>,
    /// When each member first set each value of its data.
    pub(super) data_said: BTreeMap<(Name, Name), u64>,
    pub(super) messages: BTreeMap<Position, Message>,
    pub(super) answers: Vec<Answer>,
    /// The positions at which gaps end.
    pub(super) gaps: BTreeSet<Position>,
    /// The intervals in which followers were attached.
    pub(super) followed: Vec<Span>,
}

/// The statement that is being checked, and the interval in which it was made.
#[derive(Clone, Copy)]
struct Saying {
    what: What,
    during: Span,
    /// The extra delay that is allowed if the previous message was a repeated list of a large
    /// topic, which used up one send interval.
    lost_turn: u64,
}

impl Saying {
    fn new(what: What, during: Span) -> Self {
        Self {
            what,
            during,
            lost_turn: 0,
        }
    }

    /// Returns how long the reported changes may have been delayed.
    fn wait(self, count: Option<u64>) -> u64 {
        pause(count) + self.lost_turn
    }
}

#[derive(Clone, Copy)]
enum What {
    List(Position),
    Change(Position),
    Answer,
    /// The state that followers have after the last message.
    Last(Position),
}

impl fmt::Display for Saying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.what {
            What::List(at) => write!(f, "list {at}"),
            What::Change(at) => write!(f, "change {at}"),
            What::Answer => write!(f, "an answer"),
            What::Last(at) => write!(f, "what followers know after {at}, the last message,"),
        }?;
        write!(f, " of {} to {}", self.during.from, self.during.to)
    }
}

/// Returns the interval between messages for a topic with `count` members (C32).
fn pause(count: Option<u64>) -> u64 {
    match count.unwrap_or(0) {
        0..=1_000 => 200 * MS,
        1_001..=10_000 => SECOND,
        _ => 5 * SECOND,
    }
}

struct Hearing<'a> {
    topic: &'a str,
    room: &'a Room,
    times: &'a Times,
    duties: Duties,
    report: &'a mut Report,
}

impl Room {
    pub(super) fn judge(&self, topic: &str, times: &Times, report: &mut Report) {
        let duties = Duties::of(&self.visits, self.ids.len(), times);
        report.presence.returns += duties.returns;
        let mut hearing = Hearing {
            topic,
            room: self,
            times,
            duties,
            report,
        };
        hearing.messages();
        self.answers.iter().for_each(|it| hearing.answer(it));
    }
}

impl Hearing<'_> {
    fn give(&mut self, verdict: Verdict, saying: Saying, what: impl FnOnce(&Room) -> String) {
        let proof = || format!("{saying} {}", what(self.room));
        self.report.give(verdict, self.topic, proof);
    }

    fn messages(&mut self) {
        let room = self.room;
        let mut fold: Option<Fold> = None;
        let mut last: Option<(Position, Span)> = None;
        // When the epoch began, and when all members were last checked.
        let (mut begun, mut looked) = (0, 0);
        let mut lost_turn = 0;
        for (at, message) in &room.messages {
            let before = last.filter(|(last, _)| last.epoch == at.epoch);
            let during = self.written(message, before.map_or(0, |(_, span)| span.from));
            let what = match message.is_list {
                true => What::List(*at),
                false => What::Change(*at),
            };
            let saying = Saying {
                lost_turn: std::mem::take(&mut lost_turn),
                ..Saying::new(what, during)
            };
            if before.is_none() {
                begun = during.to;
            }
            if before.is_none_or(|(before, _)| before.offset + 1 != at.offset) {
                fold = None;
            }
            let said = &message.said;
            let repeats = |fold: &Fold| (fold.count, fold.partial) == (said.count, said.partial);
            if message.is_list
                && fold.as_ref().is_some_and(repeats)
                && pause(said.count) > pause(None)
            {
                lost_turn = pause(said.count);
            }
            self.alone(*at, message, saying);
            if message.said.is_settling() || fold.as_ref().is_some_and(|it| it.count.is_none()) {
                self.settles_in_time(begun, saying);
            }
            if let Some(misfit) = fold.as_ref().and_then(|fold| fold.misfit(message)) {
                self.give(misfit.verdict, saying, |room| misfit.proof(&room.ids));
            }
            match &mut fold {
                Some(fold) => fold.take(message),
                None => fold = message.is_list.then(|| Fold::of(&message.said)),
            }
            if let Some(fold) = &fold {
                let looks = message.is_list || during.to >= looked + LOOK;
                self.folded(fold, looks, saying);
                looked = if looks { during.to } else { looked };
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
    fn alone(&mut self, at: Position, message: &Message, saying: Saying) {
        let said = &message.said;
        let counts = &mut self.report.presence;
        counts.lists += u64::from(message.is_list);
        counts.changes += u64::from(!message.is_list);
        counts.departures += said.left.len() as u64;
        let offset = at.offset.saturating_sub(1);
        let begins = offset == 0 || self.room.gaps.contains(&Position { offset, ..at });
        if begins && !message.is_list {
            let what = "begins the stream, or follows a gap";
            self.give(Verdict::NoList, saying, |_| what.to_owned());
        }
        self.named(said, saying);
        if said.is_settling() && !(said.joined.is_empty() && said.left.is_empty()) {
            let what = "is settling, and has `joined` or `left`";
            self.give(Verdict::Unsettled, saying, |_| what.to_owned());
        } else if !said.partial {
            self.comings_and_goings(said, saying);
        }
    }

    /// Checks that every listed member has joined with this data, and may still be present.
    fn named(&mut self, said: &Statement, saying: Saying) {
        for (id, data) in said.named() {
            let is_said = |data| {
                let first = self.room.data_said.get(&(id, data));
                first.is_some_and(|first| *first <= saying.during.to)
            };
            if let Some(data) = data.filter(|data| !is_said(*data)) {
                self.give(Verdict::Stranger, saying, |room| {
                    let (id, data) = (room.ids.text(id), room.data.text(data));
                    format!("has {id} with {data}, which it has not said")
                });
            } else {
                self.may_be_here(id, said.count, saying);
            }
        }
    }

    fn may_be_here(&mut self, id: Name, count: Option<u64>, saying: Saying) {
        let may = &self.duties.members[id.0 as usize].may;
        if may.touches(saying.during.earlier(saying.wait(count))) {
            return;
        }
        let last = may.until(saying.during.to).next();
        match last {
            Some(Span { to, .. }) => self.give(Verdict::Ghost, saying, |room| {
                format!("has {}, who had to be gone at {to}", room.ids.text(id))
            }),
            None => self.give(Verdict::Stranger, saying, |room| {
                format!("has {}, who has not joined", room.ids.text(id))
            }),
        }
    }

    /// Returns the time since which a member must have been listed, if it must be listed now.
    fn due_since(&self, id: Name, count: Option<u64>, saying: Saying) -> Option<u64> {
        let during = saying.during.earlier(ARRIVAL.max(saying.wait(count)));
        Some(self.duties.members[id.0 as usize].must.around(during)?.from)
    }

    fn comings_and_goings(&mut self, said: &Statement, saying: Saying) {
        let joined = said.joined.iter().map(|(id, _)| (*id, "joined"));
        for (id, word) in joined.chain(said.left.iter().map(|id| (*id, "left"))) {
            if let Some(since) = self.due_since(id, said.count, saying) {
                self.give(Verdict::Flapped, saying, |room| {
                    let id = room.ids.text(id);
                    format!("says that {id} has {word}, who has had to be here since {since}")
                });
            }
        }
        // Followers still had these members until this message.
        for id in &said.left {
            self.may_be_here(*id, said.count, saying);
        }
    }

    fn settles_in_time(&mut self, begun: u64, saying: Saying) {
        let Times { unsure, lag, .. } = self.times;
        let due = unsure.after(begun, GRACE + lag + pause(None));
        if saying.during.from > due {
            self.give(Verdict::Unsettled, saying, |_| {
                format!("comes while the list is settling, which had to end at {due}")
            });
        }
    }

    /// Checks a follower's state. With `looks`, each member is checked, which is slow. Otherwise
    /// only the counts are.
    fn folded(&mut self, fold: &Fold, looks: bool, saying: Saying) {
        let Some(count) = fold.count else {
            return;
        };
        let named = (!fold.partial).then_some(fold.members.len());
        let lacks = fold.partial && fold.members.len() != SAMPLE;
        self.counts((count, fold.guests), named, lacks, saying);
        if looks && !fold.partial {
            self.nobody_is_missing(|id| fold.members.contains_key(&id), count, saying);
        }
        // The members of a list were already checked with the list itself.
        if looks && !matches!(saying.what, What::List(_)) {
            for id in fold.members.keys() {
                self.may_be_here(*id, fold.count, saying);
            }
        }
    }

    fn nobody_is_missing(&mut self, has: impl Fn(Name) -> bool, count: u64, saying: Saying) {
        for id in (0..).map(Name).take(self.duties.members.len()) {
            let due = self.due_since(id, Some(count), saying);
            if let Some(since) = due.filter(|_| !has(id)) {
                self.give(Verdict::Absent, saying, |room| {
                    let id = room.ids.text(id);
                    format!("lacks {id}, who has had to be here since {since}")
                });
            }
        }
    }

    /// Checks the member and guest counts. `named` is the number of listed members if the list is
    /// complete, and `lacks` is true if the leader omitted some.
    fn counts(&mut self, counts: (u64, u64), named: Option<usize>, lacks: bool, saying: Saying) {
        let (count, guests) = counts;
        let wait = saying.wait(Some(count));
        let due = saying.during.earlier(ARRIVAL.max(wait));
        let allowed = saying.during.earlier(wait);
        let [mut of_members, of_guests] = [&self.duties.all_members, &self.duties.guests]
            .map(|bounds| bounds.must.around(due)..=bounds.may.touching(allowed));
        let is_exact = [&of_members, &of_guests].map(|range| range.start() == range.end());
        self.report.presence.exact += u64::from(is_exact == [true; 2] && count > 0);
        if let Some(named) = named {
            of_members = named as u64..=named as u64;
        } else if lacks {
            // Test runs never run out of memory, and an unexplained `partial` would excuse every
            // absence.
            let what = "is partial, and no sample";
            return self.give(Verdict::Miscounted, saying, |_| what.to_owned());
        }
        let members = count.checked_sub(guests);
        if !members.is_some_and(|it| of_members.contains(&it)) || !of_guests.contains(&guests) {
            self.give(Verdict::Miscounted, saying, |_| {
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
        let what = What::Last(at);
        match fold.count {
            Some(_) => self.folded(fold, true, Saying::new(what, during)),
            None => self.settles_in_time(begun, Saying::new(what, during)),
        }
    }

    fn answer(&mut self, answer: &Answer) {
        let Answer { during, said, .. } = answer;
        let saying = Saying::new(What::Answer, *during);
        self.report.presence.answers += 1;
        self.named(said, saying);
        let Some(count) = said.count else {
            return;
        };
        let whole = answer.whole && !said.partial;
        let named = whole.then_some(said.members.len());
        self.counts((count, said.guests), named, said.partial, saying);
        if whole {
            let ids: BTreeSet<Name> = said.members.iter().map(|(id, _)| *id).collect();
            self.nobody_is_missing(|id| ids.contains(&id), count, saying);
        }
    }
}
