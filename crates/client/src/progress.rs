//! Tracks what a subscriber has processed, to drop duplicates and to resume (protocol section 11,
//! rules 2 and 3).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use fanfare_protocol::json::{Reason, Received};
use fanfare_protocol::start;
use fanfare_types::cursor::Cursor;
use fanfare_types::gap::Since;
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::seek::StartAt;

/// Converts a time to milliseconds since 1970. No message is older than that.
pub(crate) fn wall_ms(time: SystemTime) -> u64 {
    let since_epoch = time
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

/// How far a subscriber has processed its topics: the last cursor whose items are all processed,
/// and the highest processed position of each topic.
///
/// Save it with `to_string`, and `parse` it to resume in another process. The text has a cursor, a
/// line `POSITION TOPIC` for each topic, and a line such as `earliest TOPIC` for each topic that no
/// node has confirmed yet. A cursor alone is valid, too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    cursor: Option<String>,
    highest: BTreeMap<TopicName, Position>,
    /// The start of each topic that is not attached yet, unless that is `latest`.
    wanted: BTreeMap<TopicName, StartAt>,
}

impl Progress {
    /// Creates a progress that resumes after a cursor.
    pub fn after(cursor: impl Into<String>) -> Self {
        Self {
            cursor: Some(cursor.into()),
            ..Self::default()
        }
    }

    /// Returns the cursor to send to a node. There is one as soon as a topic is attached.
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    /// Returns the highest processed position of a topic, if it is known.
    pub fn highest(&self, topic: &TopicName) -> Option<Position> {
        self.highest.get(topic).copied()
    }

    /// Returns whether no topic has a position yet, so that there is nothing to resume from.
    pub fn is_empty(&self) -> bool {
        self.cursor.is_none() && self.highest.is_empty()
    }

    /// Returns whether there is a position for this topic.
    pub fn holds(&self, topic: &TopicName) -> bool {
        // A cursor in a newer format may contain any topic.
        let in_cursor = || match self.readable() {
            Some(cursor) => cursor.get(topic).is_some(),
            None => true,
        };
        self.highest.contains_key(topic) || in_cursor()
    }

    /// Returns the recorded start of a topic that is not attached yet, unless it is a time.
    pub fn wanted(&self, topic: &TopicName) -> Option<Since> {
        match self.wanted.get(topic)? {
            StartAt::Since(since) => Some(*since),
            StartAt::Time(_) => None,
        }
    }

    /// Returns whether a topic that is not attached yet has a recorded start of any kind.
    pub fn has_start(&self, topic: &TopicName) -> bool {
        self.wanted.contains_key(topic)
    }

    /// Returns whether to deliver an item: each message above the highest processed position, and
    /// every gap. The gap of a deleted message counts as that message, so it is not repeated.
    pub fn is_new(&self, item: &Received) -> bool {
        let is_above = |topic: &TopicName, at: Position| {
            self.highest(topic).is_none_or(|highest| at > highest)
        };
        match item {
            Received::Message(received) => is_above(&received.topic, received.message.position),
            Received::Gap(gap) if gap.reason.is_deleted() => is_above(&gap.topic, gap.to),
            Received::Gap(_) => true,
            Received::Other(_) => false,
        }
    }

    /// Records the start of a topic, unless it already has a position or a start.
    pub fn on_wanted(&mut self, topic: &TopicName, since: Since) {
        // `latest` has no position until the topic is attached.
        let from_before = matches!(since, Since::FIRST | Since::Earliest | Since::Last(_));
        if from_before && !self.holds(topic) {
            self.wanted.entry(topic.clone()).or_insert(since.into());
        }
    }

    /// Makes a topic start at its first message of this time or later, unless it already has a
    /// position or a start.
    pub fn on_wanted_time(&mut self, topic: &TopicName, time: SystemTime) {
        if !self.holds(topic) {
            let start = StartAt::Time(wall_ms(time));
            self.wanted.entry(topic.clone()).or_insert(start);
        }
    }

    /// Returns the start of each topic, which applies if the cursor lacks it. `since` is the
    /// default for topics without a recorded start.
    pub(crate) fn starts(
        &self,
        topics: &[TopicName],
        fresh: &BTreeSet<TopicName>,
        since: Since,
        froms: StartMode,
    ) -> Vec<(TopicName, StartAt)> {
        let since = StartAt::Since(since);
        let wanted = |topic| self.wanted.get(topic).copied().unwrap_or(since);
        let reach = |start: &StartAt| match *start {
            StartAt::Since(Since::FIRST) => u64::MAX,
            StartAt::Since(Since::Earliest) => u64::MAX - 1,
            StartAt::Time(wall_ms) => (u64::MAX - 2).saturating_sub(wall_ms),
            StartAt::Since(Since::Last(count)) => count.into(),
            StartAt::Since(Since::Latest | Since::After(_)) => 0,
        };
        let furthest = fresh.iter().map(wanted).max_by_key(reach).unwrap_or(since);
        let start = |topic| match (froms, self.highest(topic)) {
            (StartMode::Each, Some(highest)) => Since::After(highest).into(),
            (StartMode::Each, None) => wanted(topic),
            (StartMode::Fresh, _) if fresh.contains(topic) => wanted(topic),
            (StartMode::Fresh | StartMode::One, _) => furthest,
        };
        let topics = topics.iter();
        topics.map(|topic| (topic.clone(), start(topic))).collect()
    }

    /// Prepares the cursor for a new session of these topics. Items processed since the last cursor
    /// are added to it, so that they are neither sent again nor reported as missed.
    pub fn on_session(&mut self, topics: &[TopicName]) {
        let Some(mut cursor) = self.readable() else {
            return;
        };
        let mut behind = false;
        for topic in topics {
            let Some(highest) = self.highest(topic) else {
                continue;
            };
            if cursor.get(topic).is_none_or(|at| at < highest) {
                cursor.set(topic.hash64(), highest);
                behind = true;
            }
        }
        if behind {
            self.cursor = Some(format_cursor(&cursor, topics));
        }
    }

    /// Records that the application has processed everything up to this item.
    pub fn on_processed(&mut self, mark: &Mark) {
        let Mark {
            topic,
            position,
            lowers,
        } = mark;
        let highest = self.highest.entry(topic.clone()).or_insert(*position);
        if *lowers || *position > *highest {
            *highest = *position;
        }
        // Otherwise the next session would start at a position that new messages have reused by
        // then.
        if *lowers
            && let Some(mut cursor) = self.readable()
            && cursor.get(topic).is_some_and(|at| at > *position)
        {
            cursor.set(topic.hash64(), *position);
            self.cursor = Some(cursor.to_string());
        }
    }

    /// Records that delivery of a topic starts after `at`, unless it already has a position. The
    /// topic is added to the cursor at once, because polls return a cursor only after the first
    /// items.
    pub fn on_attached(&mut self, topic: &TopicName, at: Position) {
        self.wanted.remove(topic);
        let at = *self.highest.entry(topic.clone()).or_insert(at);
        if let Some(mut cursor) = self.readable()
            && cursor.get(topic).is_none()
        {
            cursor.set(topic.hash64(), at);
            self.cursor = Some(format_cursor(&cursor, std::slice::from_ref(topic)));
        }
    }

    /// Records that everything before this cursor is processed.
    pub fn on_cursor(&mut self, cursor: String) {
        self.cursor = Some(cursor);
    }

    /// Records that a topic has ended in this session, whose cursors lack it from now on. Its
    /// position is kept for a later subscription.
    pub fn on_topic_ended(&mut self, topic: &TopicName) {
        let at = self.readable().and_then(|cursor| cursor.get(topic));
        if let Some(at) = at {
            self.highest.entry(topic.clone()).or_insert(at);
        }
    }

    /// Returns the parsed cursor, or `None` if it has a newer format.
    fn readable(&self) -> Option<Cursor> {
        match &self.cursor {
            Some(text) => text.parse().ok(),
            None => Some(Cursor::default()),
        }
    }
}

/// How a request gives the starts of several topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartMode {
    /// Each topic has its own start.
    Each,
    /// Only topics that the cursor lacks have their own start, which keeps a URL short.
    Fresh,
    /// All topics share the start that reaches back furthest.
    One,
}

impl StartMode {
    /// `shared` means that several topics share a URL, and `old` that the node accepts only one
    /// `from` for all of them.
    pub(crate) fn of(shared: bool, old: bool) -> Self {
        match (shared, old) {
            (false, _) => Self::Each,
            (true, false) => Self::Fresh,
            (true, true) => Self::One,
        }
    }
}

/// Formats a cursor. If the text is too long for a node, it keeps only `topics`.
fn format_cursor(cursor: &Cursor, topics: &[TopicName]) -> String {
    let text = cursor.to_string();
    if text.len() <= Cursor::MAX_TEXT {
        return text;
    }
    let mut only = Cursor::default();
    for topic in topics {
        if let Some(at) = cursor.get(topic) {
            only.set(topic.hash64(), at);
        }
    }
    only.to_string()
}

/// The change that processing an item makes to its topic's highest position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    topic: TopicName,
    position: Position,
    /// True only for a `position_ahead` gap.
    lowers: bool,
}

impl Mark {
    /// Returns the mark of an item, or `None` for an item type of a newer server.
    pub fn of(item: &Received) -> Option<Self> {
        match item {
            Received::Message(received) => Some(Self {
                topic: received.topic.clone(),
                position: received.message.position,
                lowers: false,
            }),
            Received::Gap(gap) => Some(Self {
                topic: gap.topic.clone(),
                position: gap.to,
                lowers: gap.reason == Reason::PositionAhead,
            }),
            Received::Other(_) => None,
        }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(cursor) = &self.cursor {
            writeln!(f, "{cursor}")?;
        }
        for (topic, position) in &self.highest {
            writeln!(f, "{position} {topic}")?;
        }
        for (topic, since) in &self.wanted {
            writeln!(f, "{} {topic}", start::format(*since))?;
        }
        Ok(())
    }
}

impl FromStr for Progress {
    type Err = BadProgress;

    fn from_str(text: &str) -> Result<Self, BadProgress> {
        let mut progress = Self::default();
        let lines = (1..).zip(text.lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
            let bad = BadProgress(number);
            let Some((place, topic)) = line.split_once(char::is_whitespace) else {
                if progress != Self::default() {
                    return Err(bad);
                }
                progress.cursor = Some(line.to_owned());
                continue;
            };
            let topic = topic.trim().parse().map_err(|_| bad)?;
            match start::parse(place).map_err(|_| bad)? {
                since @ (StartAt::Since(Since::FIRST | Since::Earliest | Since::Last(_))
                | StartAt::Time(_)) => {
                    progress.wanted.insert(topic, since);
                }
                StartAt::Since(Since::After(position)) => {
                    progress.highest.insert(topic, position);
                }
                StartAt::Since(Since::Latest) => return Err(bad),
            }
        }
        Ok(progress)
    }
}

/// The error for a string that is not a saved [`Progress`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {0} is not valid: the first line is a cursor, the others are `POSITION TOPIC`")]
pub struct BadProgress(usize);

/// The shared vectors (`vectors_tests`) cover which items are new, and how they move a position.
#[cfg(test)]
mod tests;
