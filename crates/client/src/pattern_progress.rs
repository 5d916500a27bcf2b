//! Tracks how far a wildcard subscription has been processed, in space that does not depend on the
//! number of matching topics.
//!
//! Nodes send a cursor after each batch of items. Within a batch, the progress is the previous
//! cursor plus the positions processed since. A node may order topics differently when it sends
//! those items again, so a position is kept until a cursor has passed it.
//!
//! After a loss of data, a position no longer identifies a message: a repair moves the surviving
//! messages to a new epoch, and a restored node reuses positions. The gap does not name the topics,
//! so each position is saved with a time, as `POSITION@MS`, or as `POSITION~MS` after such a gap.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use fanfare_protocol::json::Reason;
use fanfare_types::name::TopicName;
use fanfare_types::position::{Epoch, Position};

use crate::item::PatternItem;

/// The number of positions that are read from a saved progress, newest first. A batch has far
/// fewer, but positions accumulate if their messages expire before they are sent again.
const MAX_AHEAD: usize = 4_000;

/// How far a wildcard subscription has been processed. The default starts at the next message.
///
/// Save it with `to_string`, and `parse` it to resume the same pattern. The text is one line, which
/// the JavaScript and Python libraries accept as well. A node's cursor alone is valid, too.
#[derive(Clone, Debug, Default)]
pub struct PatternProgress {
    cursor: Option<String>,
    ahead: BTreeMap<TopicName, Ahead>,
    recorded: u64,
}

/// A processed position that the cursor does not cover.
#[derive(Clone, Copy, Debug)]
struct Ahead {
    position: Position,
    /// The latest time of the topic's processed messages, or 0 if there were only gaps.
    time_ms: u64,
    /// A loss of data was reported after this position was processed.
    predates_loss: bool,
    /// Orders the positions by age.
    number: u64,
    /// The current session has sent it, so its next cursor covers it.
    is_passed: bool,
}

impl Ahead {
    fn parse(word: &str, number: u64) -> Option<Self> {
        let (position, time_ms) = word.split_once(['@', '~']).unwrap_or((word, "0"));
        Some(Self {
            position: position.parse().ok()?,
            time_ms: time_ms.parse().ok()?,
            predates_loss: word.contains('~'),
            number,
            is_passed: false,
        })
    }

    /// Returns the position in `epoch`, if a repair may have moved it there.
    fn position_in(&self, epoch: Epoch) -> Position {
        let offset = self.position.offset;
        match self.predates_loss {
            true => self.position.max(Position { epoch, offset }),
            false => self.position,
        }
    }

    fn covers(&self, item: &PatternItem, position: Position) -> bool {
        let moves_back =
            matches!(item, PatternItem::Gap(gap) if gap.reason == Reason::PositionAhead);
        let is_later = self.time_ms != 0 && time_ms(item) > self.time_ms;
        !moves_back && !is_later && position <= self.position_in(position.epoch)
    }
}

impl PatternProgress {
    /// Returns the last cursor of a node whose items are all processed. There is one as soon as a
    /// node has confirmed the subscription.
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    /// Records the start of a session, which continues after the cursor if there is one already.
    pub(crate) fn on_attached(&mut self, cursor: String) {
        self.cursor.get_or_insert(cursor);
        for ahead in self.ahead.values_mut() {
            ahead.is_passed = false;
        }
    }

    pub(crate) fn is_new(&self, item: &PatternItem) -> bool {
        let Some((topic, position)) = place(item) else {
            return true;
        };
        self.ahead.get(topic).is_none_or(|ahead| {
            // A gap has no time, so after a loss it may stand for new messages.
            let may_be_new = ahead.predates_loss && matches!(item, PatternItem::Gap(_));
            may_be_new || !ahead.covers(item, position)
        })
    }

    /// Records an item that was processed, or dropped as a duplicate.
    pub(crate) fn on_item(&mut self, item: &PatternItem) {
        if let PatternItem::PatternGap(gap) = item
            && matches!(gap.reason, Reason::DataLoss | Reason::PositionAhead)
        {
            self.ahead.retain(|_, ahead| {
                ahead.predates_loss = true;
                ahead.time_ms != 0
            });
        }
        let Some((topic, position)) = place(item) else {
            return;
        };
        match self.ahead.get_mut(topic) {
            Some(ahead) if ahead.covers(item, position) => {
                ahead.is_passed |= ahead.position_in(position.epoch) == position;
            }
            known => {
                self.recorded += 1;
                let ahead = Ahead {
                    position,
                    time_ms: time_ms(item).max(known.map_or(0, |ahead| ahead.time_ms)),
                    predates_loss: false,
                    number: self.recorded,
                    is_passed: true,
                };
                self.ahead.insert(topic.clone(), ahead);
            }
        }
    }

    /// Records that all items before this cursor are processed.
    pub(crate) fn on_cursor(&mut self, cursor: String) {
        self.cursor = Some(cursor);
        self.ahead.retain(|_, ahead| !ahead.is_passed);
    }
}

fn time_ms(item: &PatternItem) -> u64 {
    match item {
        PatternItem::Message(message) => message.time_ms,
        PatternItem::Gap(_) | PatternItem::PatternGap(_) => 0,
    }
}

fn place(item: &PatternItem) -> Option<(&TopicName, Position)> {
    match item {
        PatternItem::Message(message) => Some((&message.topic, message.position)),
        PatternItem::Gap(gap) => Some((&gap.topic, gap.to)),
        PatternItem::PatternGap(_) => None,
    }
}

impl fmt::Display for PatternProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.cursor().unwrap_or_default())?;
        let mut positions: Vec<_> = self.ahead.iter().collect();
        positions.sort_by_key(|(_, ahead)| ahead.number);
        for (topic, ahead) in positions {
            let sign = if ahead.predates_loss { '~' } else { '@' };
            match ahead.time_ms {
                0 => write!(f, " {} {topic}", ahead.position)?,
                time_ms => write!(f, " {}{sign}{time_ms} {topic}", ahead.position)?,
            }
        }
        Ok(())
    }
}

impl FromStr for PatternProgress {
    type Err = BadPatternProgress;

    fn from_str(text: &str) -> Result<Self, BadPatternProgress> {
        let words: Vec<&str> = text
            .trim_start_matches('\u{feff}')
            .split_whitespace()
            .collect();
        let mut progress = Self::default();
        let Some((cursor, rest)) = words.split_first() else {
            return Ok(progress);
        };
        let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        // The length rules out words such as `earliest`.
        let is_cursor = cursor.len() >= 10 && cursor.chars().all(is_base64);
        if !is_cursor || cursor.parse::<Position>().is_ok() {
            return Err(BadPatternProgress);
        }
        progress.cursor = Some((*cursor).to_owned());
        for pair in rest.chunks(2).rev().take(MAX_AHEAD).rev() {
            let [position, topic] = pair else {
                return Err(BadPatternProgress);
            };
            progress.recorded += 1;
            let ahead = Ahead::parse(position, progress.recorded);
            let (Some(ahead), Ok(topic)) = (ahead, topic.parse()) else {
                return Err(BadPatternProgress);
            };
            progress.ahead.insert(topic, ahead);
        }
        Ok(progress)
    }
}

/// The error for a string that is not a saved [`PatternProgress`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the progress of a pattern is a cursor, followed by any number of `POSITION TOPIC`")]
#[non_exhaustive]
pub struct BadPatternProgress;
