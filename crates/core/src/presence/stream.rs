//! The topic `$members.T` of one room: a list, then changes, now and then a list again (C28). It remembers what its
//! subscribers know, and each message is what differs from that: so what comes and goes between two messages costs nothing.

use std::sync::Arc;

use super::json::{self, Change};
use super::room::{Key, News, Room, listed_bytes};
use super::{Counts, MemberData};
use crate::attach::{Listener, Listeners, Notice};
use crate::gap::{Answer, Gap, GapReason, Page, Policy, Resumed, Since, TrimmedBy};
use crate::history::History;
use crate::id::Term;
use crate::injected::bug;
use crate::link::{Attached, Ended};
use crate::message::{Content, ContentType, EventName, Meta};
use crate::position::{Epoch, Position};
use crate::rule::Class;

/// Most members and bytes of a whole list. It is whole again below four fifths of both.
const WHOLE: (u64, u64) = (1_000, 256 << 10);
/// Members of a list that is not whole.
const SAMPLE: usize = 100;
/// Changes that are never worth a list, in bytes.
const FEW_CHANGES: u64 = 16 << 10;
/// For how long a stream stays that nobody follows: short polls come back to it.
const LINGER_MS: u64 = 300_000;
/// What a stream takes beside its messages, and for each member that it has shown.
const STREAM: u64 = 1 << 10;
const SHOWN: u64 = 40;

/// History beyond one and a half lists and this many bytes is dropped when memory is short.
const SLACK: u64 = 512;

/// Between two turns, in ms.
fn pause(present: u64) -> u64 {
    match present {
        0..=1_000 => 200,
        1_001..=10_000 => 1_000,
        _ => 5_000,
    }
}

/// When something is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// The shard's running time.
    pub(super) now: u64,
    pub(super) wall_ms: u64,
    pub(super) settling: bool,
}

/// A room as subscribers see it.
#[derive(Debug, Default)]
struct Shown {
    members: Vec<(Key, Option<MemberData>)>,
    /// `None`: settling.
    counts: Option<Counts>,
    /// Only some are named.
    sample: bool,
    partial: bool,
    /// About the bytes of its list.
    bytes: u64,
}

impl Shown {
    fn of(room: &Room, settling: bool, was_sample: bool) -> Self {
        let (members, bytes) = (room.len() as u64, room.list_bytes());
        let sample = match was_sample {
            true => members * 5 >= WHOLE.0 * 4 || bytes * 5 >= WHOLE.1 * 4,
            false => members > WHOLE.0 || bytes > WHOLE.1,
        };
        let named = room
            .members()
            .take(if sample { SAMPLE } else { room.len() });
        let named = named.map(|(key, data)| (key.clone(), data.cloned()));
        let members: Vec<_> = named.collect();
        Self {
            bytes: members
                .iter()
                .map(|(key, data)| listed_bytes(key, data.as_ref()))
                .sum(),
            members,
            counts: (!settling).then(|| room.counts()),
            sample,
            partial: sample || room.lacks(),
        }
    }

    /// No change leads from one kind to another.
    fn kind(&self) -> (bool, bool, bool) {
        (self.counts.is_none(), self.sample, self.partial)
    }

    fn change_to<'a>(&'a self, next: &'a Self) -> Change<'a> {
        let mut change = Change::default();
        let mut before = self.members.iter().peekable();
        for (key, data) in &next.members {
            while let Some((gone, _)) = before.next_if(|(known, _)| known < key) {
                change.left.push(&gone.1);
            }
            match before.next_if(|(known, _)| known == key) {
                None => change.joined.push((&key.1, data.as_ref())),
                Some((_, known)) if known != data => change.updated.push((&key.1, data.as_ref())),
                Some(_) => {}
            }
        }
        change.left.extend(before.map(|(gone, _)| &gone.1));
        if next.counts.is_none() {
            // Who seems new may have been here under the leader before, and who seems gone may be on the way back.
            change.updated.append(&mut change.joined);
            change.left.clear();
        }
        change
    }
}

/// See the module.
#[derive(Debug)]
pub struct Stream {
    term: Term,
    /// Begins with a list.
    history: History,
    listeners: Listeners,
    shown: Shown,
    /// Before the last list.
    beginning: Position,
    /// Bytes of the last list, and of the changes since.
    list_bytes: u64,
    change_bytes: u64,
    written_ms: u64,
    used_ms: u64,
    /// Memory is short: the next turn writes a list and drops everything before it.
    compacting: bool,
}

impl Stream {
    /// Begins with a list of the room.
    pub(super) fn new(epoch: Epoch, term: Term, room: &mut Room, at: Moment) -> Self {
        let history = History::new(epoch);
        let mut stream = Self {
            term,
            beginning: history.head(),
            history,
            listeners: Listeners::default(),
            shown: Shown::of(room, at.settling, false),
            list_bytes: 0,
            change_bytes: 0,
            written_ms: 0,
            used_ms: at.now,
            compacting: false,
        };
        room.told();
        stream.write_list(at);
        stream
    }

    /// Bytes that it takes.
    pub(super) fn bytes(&self) -> u64 {
        STREAM + self.history.bytes() + self.shown.members.len() as u64 * SHOWN
    }

    /// True if a single list would take much less memory than its history does.
    pub(super) fn can_shrink(&self) -> bool {
        self.history.len() > 1 && self.history.bytes() > self.shown.bytes * 3 / 2 + SLACK
    }

    /// Replaces the history with a single list in the next turn. Readers that are behind get a gap, and then that list.
    pub(super) fn compact(&mut self) {
        self.compacting = true;
    }

    /// When the next message is due, if there may be something to say.
    pub(super) fn due_ms(&self, room: &Room, settling: bool) -> Option<u64> {
        Some(self.written_ms + self.pause_ms(room, settling)?)
    }

    /// How long after the last message that is.
    fn pause_ms(&self, room: &Room, settling: bool) -> Option<u64> {
        let present = match room.news() {
            _ if settling != self.shown.counts.is_none() => room.len() as u64,
            News::Members => room.len() as u64,
            News::None if self.compacting => room.counts().count,
            // A few members among many guests still join within a second (C29).
            News::Guests => room.counts().count,
            News::None => return None,
        };
        Some(pause(present))
    }

    /// When it may end, if nobody uses it until then.
    pub(super) fn end_ms(&self) -> Option<u64> {
        self.listeners
            .is_empty()
            .then_some(self.used_ms + LINGER_MS)
    }

    pub(super) fn note_use(&mut self, now: u64) {
        self.used_ms = now;
    }

    /// Writes what is due, if anything is. `frugal`: memory is short, so a list takes the place of changes sooner.
    pub(super) fn write(&mut self, room: &mut Room, at: Moment, frugal: bool) -> Vec<Notice> {
        let paused = self.pause_ms(room, at.settling);
        let Some(paused) = paused.filter(|ms| self.written_ms + ms <= at.now) else {
            return Vec::new();
        };
        let next = Shown::of(room, at.settling, self.shown.sample);
        let change = self.shown.change_to(&next);
        let is_news = !change.is_empty() || next.counts != self.shown.counts;
        let few = if frugal { 0 } else { FEW_CHANGES };
        let wants_list =
            self.compacting || (is_news && self.change_bytes > self.list_bytes.max(few));
        // Injected: changes that are under way are forgotten when a list is written.
        if next.kind() != self.shown.kind() || (wants_list && bug("B21")) {
            self.shown = next;
            room.told();
            return self.write_list(at);
        }
        // Such a list says nothing new. A crowd gets one message a turn (C32), so its news waits for the next.
        if wants_list && paused > pause(0) {
            return self.write_list(at);
        }
        let json = is_news.then(|| change.json(next.counts, next.partial));
        self.shown = next;
        room.told();
        let change = json.map(|json| self.append(EventName::change(), json, at));
        let (bytes, mut notices) = change.unwrap_or_default();
        self.change_bytes += bytes;
        if wants_list {
            notices.append(&mut self.write_list(at));
        }
        notices
    }

    /// Writes what subscribers know. All before the list before it is dropped, so that whoever has just begun there can go on.
    fn write_list(&mut self, at: Moment) -> Vec<Notice> {
        self.history.cut(self.beginning.offset);
        self.beginning = self.history.head();
        if std::mem::take(&mut self.compacting) {
            self.history.cut(self.beginning.offset);
        }
        let members = self.shown.members.iter();
        let members = members.map(|(key, data)| (&key.1, data.as_ref()));
        let json = json::list(self.shown.counts, self.shown.partial, members);
        let (bytes, notices) = self.append(EventName::members(), json, at);
        (self.list_bytes, self.change_bytes) = (bytes, 0);
        notices
    }

    fn append(&mut self, event: EventName, json: String, at: Moment) -> (u64, Vec<Notice>) {
        let meta = Meta {
            content_type: ContentType::json(),
            event: Some(event),
            ..Meta::default()
        };
        let content = Content {
            payload: json.into(),
            meta: Arc::new(meta),
        };
        let message = self.history.append(&content, at.wall_ms, at.now);
        self.written_ms = at.now;
        (content.cost(), self.listeners.offer(&[message]))
    }

    /// Begins an attachment. One without a position begins at the last list, which its node's subscribers are about to want.
    pub fn attach(&mut self, who: Listener, after: Option<Position>) -> Attached {
        let after = after.unwrap_or(self.beginning);
        let (limit, bytes) = Listeners::CATCH_UP;
        let (state, page) = (
            self.resume_from(Since::Latest),
            self.page(after, limit, bytes),
        );
        self.listeners.attach(who, Some(after), &state, Some(page))
    }

    pub(super) fn detach(&mut self, who: Listener) {
        self.listeners.detach(who);
    }

    pub(super) fn end_all(&mut self, why: &Ended) -> Vec<Notice> {
        self.listeners.end_all(why)
    }

    /// Where a subscriber begins: only a position counts, since changes mean nothing without their list.
    pub fn resume_from(&self, since: Since) -> Resumed {
        let answer = match since {
            Since::After(from) => self.gap(from).map_or(Answer::Recovered(from), Answer::Gap),
            Since::Latest | Since::Earliest | Since::Last(_) => Answer::Recovered(self.beginning),
        };
        Resumed {
            answer,
            start: self.history.start(),
            head: self.history.head(),
            exists: true,
            policy: Policy {
                class: Class::Ephemeral,
                ..Policy::default()
            },
            term: self.term,
        }
    }

    /// Messages after `after`: at most `limit`, and at most so many bytes but at least one.
    pub fn page(&self, after: Position, limit: u32, bytes: u64) -> Page {
        let gap = self.gap(after);
        let from = gap.map_or(after, |gap| gap.to);
        Page {
            gap,
            messages: self.history.read(from.offset, limit as usize, bytes),
            head: self.history.head(),
            start: self.history.start(),
        }
    }

    /// What a reader at `from` cannot have. It ends before the last list.
    fn gap(&self, from: Position) -> Option<Gap> {
        let to = self.beginning;
        if from > self.history.head() {
            Some(Gap::new(GapReason::PositionAhead, from, to))
        } else if from.epoch < to.epoch {
            Some(Gap::new(GapReason::EpochChanged, from, to))
        } else {
            (from.next() < self.history.start()).then(|| Gap {
                missed: Some(to.offset.0 - from.offset.0),
                ..Gap::new(GapReason::Trimmed(TrimmedBy::Count), from, to)
            })
        }
    }
}
