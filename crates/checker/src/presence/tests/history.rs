//! Builds the presence observations of a chat for tests. Times are in seconds.

use std::ops::Range;

use crate::contract::ContractChecker;
use crate::contract::tests::history::{attached, closed, gap, subscribe};
use crate::observation::{Event, Line, Position};
use crate::roll::{Named, Parting, Roll, Trouble};
use crate::run::RunSettings;
use crate::verdict::Report;

const CHAT: &str = "chat";
const MEMBERS: &str = "$members.chat";
/// The wall-clock time at the start of the run.
const WALL: u64 = 1_772_323_200_000;

/// Parses members written as `id` or `id=data`.
pub(super) fn named(all: &[&str]) -> Vec<Named> {
    let one = |text: &&str| Named {
        id: text.split('=').next().unwrap().to_owned(),
        data: text.split_once('=').map(|(_, data)| data.to_owned()),
    };
    all.iter().map(one).collect()
}

pub(super) fn settling(members: &[&str]) -> Roll {
    Roll {
        members: named(members),
        ..Roll::default()
    }
}

/// Returns a list of these members and one guest.
pub(super) fn list(members: &[&str]) -> Roll {
    Roll {
        count: Some(members.len() as u64 + 1),
        guests: 1,
        ..settling(members)
    }
}

pub(super) fn change(count: u64, joined: &[&str], left: &[&str]) -> Roll {
    Roll {
        count: Some(count),
        guests: 1,
        joined: named(joined),
        left: left.iter().map(|id| (*id).to_owned()).collect(),
        ..Roll::default()
    }
}

/// A presence history. A visit's session is named after its member.
pub(super) struct History {
    lines: Vec<Line>,
    follower: String,
    /// The epoch and offset of the last message.
    epoch: u64,
    pub(super) offset: u64,
    /// The error of the leader's clock.
    pub(super) skew_ms: i64,
    /// How long the leader's messages take to arrive.
    pub(super) delay: u64,
}

impl History {
    /// Creates a history with Anna and a guest on n1, Ben on n2, and one follower.
    pub(super) fn new() -> Self {
        let mut a = Self {
            lines: Vec::new(),
            follower: String::new(),
            epoch: 7,
            offset: 0,
            skew_ms: 0,
            delay: 0,
        };
        a.join(1, "anna", "n1");
        a.join(1, "guest", "n1");
        a.follow(2, "first");
        a.list(2, list(&["anna"]));
        a.join(3, "ben", "n2");
        a.change(3, change(3, &["ben"], &[]));
        a
    }

    fn note(&mut self, second: u64, event: Event) {
        self.lines.push(Line {
            t: second * 1_000_000_000,
            wall: WALL + second * 1_000,
            by: "test".to_owned(),
            event,
        });
    }

    fn ask(&mut self, second: u64, who: &str, node: &str, data: Option<&str>) {
        let join = Event::Join {
            session: who.to_owned(),
            topic: CHAT.to_owned(),
            node: node.to_owned(),
            member: (!who.starts_with("guest")).then(|| who.to_owned()),
            data: data.map(str::to_owned),
        };
        self.note(second, join);
    }

    pub(super) fn join(&mut self, second: u64, who: &str, node: &str) {
        self.ask(second, who, node, None);
        let (session, topic) = (who.to_owned(), CHAT.to_owned());
        self.note(second, Event::Joined { session, topic });
    }

    pub(super) fn say(&mut self, second: u64, who: &str, data: &str) {
        self.ask(second, who, "", Some(data));
    }

    pub(super) fn part(&mut self, second: u64, who: &str, how: Parting) {
        let (session, topic) = (who.to_owned(), CHAT.to_owned());
        self.note(
            second,
            Event::Parted {
                session,
                topic,
                how,
            },
        );
    }

    pub(super) fn leave(&mut self, second: u64, who: &str) {
        let (session, topic) = (who.to_owned(), CHAT.to_owned());
        self.note(second, Event::Leave { session, topic });
        self.part(second, who, Parting::Left);
    }

    pub(super) fn trouble(&mut self, seconds: Range<u64>, node: &str, what: Trouble) {
        for (second, over) in [(seconds.start, false), (seconds.end, true)] {
            let node = node.to_owned();
            self.note(second, Event::Trouble { node, what, over });
        }
    }

    fn position(&self) -> Position {
        Position::new(self.epoch, self.offset)
    }

    /// Adds a follower, which receives all later messages.
    pub(super) fn follow(&mut self, second: u64, session: &str) {
        session.clone_into(&mut self.follower);
        let at = self.position();
        self.note(second, subscribe(session, session, MEMBERS, "latest"));
        self.note(second, attached(session, MEMBERS, "recovered", at, at));
    }

    pub(super) fn unfollow(&mut self, second: u64) {
        self.note(second, closed(&self.follower));
    }

    pub(super) fn gap(&mut self, second: u64, epoch: u64, offset: u64) {
        let from = self.position();
        (self.epoch, self.offset) = (epoch, offset);
        let reason = match from.epoch == epoch {
            true => "trimmed",
            false => "epoch_changed",
        };
        let gap = gap(&self.follower, MEMBERS, from, self.position(), reason);
        self.note(second, gap);
    }

    pub(super) fn new_leader(&mut self, second: u64, first: Roll) {
        self.gap(second, self.epoch + 1, 0);
        self.list(second, first);
    }

    /// Returns the session, topic, position and time of the next message.
    fn next(&mut self, second: u64) -> (String, String, Position, u64) {
        self.offset += 1;
        let time = (WALL + second * 1_000).saturating_add_signed(self.skew_ms);
        (
            self.follower.clone(),
            MEMBERS.to_owned(),
            self.position(),
            time,
        )
    }

    pub(super) fn list(&mut self, second: u64, roll: Roll) {
        let (session, topic, position, time) = self.next(second);
        let list = Event::Members {
            session,
            topic,
            position,
            time,
            roll,
        };
        self.note(second + self.delay, list);
    }

    pub(super) fn change(&mut self, second: u64, roll: Roll) {
        let (session, topic, position, time) = self.next(second);
        let change = Event::Change {
            session,
            topic,
            position,
            time,
            roll,
        };
        self.note(second + self.delay, change);
    }

    fn record_response(&mut self, second: u64, whole: bool, roll: Roll) {
        let (topic, asked) = (CHAT.to_owned(), second * 1_000_000_000);
        self.note(
            second,
            Event::Answer {
                topic,
                asked,
                whole,
                roll,
            },
        );
    }

    pub(super) fn respond(&mut self, second: u64, roll: Roll) {
        self.record_response(second, true, roll);
    }

    pub(super) fn page(&mut self, second: u64, roll: Roll) {
        self.record_response(second, false, roll);
    }

    /// Checks the history as if it were read from a file. The follower closes with its last
    /// message.
    pub(super) fn check(mut self) -> Report {
        let is_received = |line: &&Line| {
            use Event::{Change, Closed, Members};
            matches!(line.event, Members { .. } | Change { .. } | Closed { .. })
        };
        let last = self.lines.iter().rfind(is_received).unwrap();
        self.unfollow(last.t / 1_000_000_000);
        self.lines.sort_by_key(|line| line.t);
        let mut checker = ContractChecker::of(RunSettings::default());
        for line in &self.lines {
            let text = serde_json::to_string(line).unwrap();
            checker.see(&serde_json::from_str(&text).unwrap());
        }
        checker.finish()
    }
}
