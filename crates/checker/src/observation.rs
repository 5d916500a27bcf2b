//! The format of observations, and the recorder that writes them. Each client process writes one
//! file, with one JSON object per line (docs/contributing/testing.md).

use std::fmt;
use std::io::{self, Write};
use std::str::FromStr;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::action::{Action, Removal, Value};
use crate::roll::{Parting, Roll, Trouble};

/// One observation, with its time and writer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The monotonic time of the run in ns. All writers share this clock.
    pub t: u64,
    /// The wall-clock time in ms.
    pub wall: u64,
    /// The name of the writer.
    pub by: String,
    #[serde(flatten)]
    pub event: Event,
}

/// An observed event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Event {
    /// A publish attempt starts. Written before its first byte is sent.
    Publish {
        op: u64,
        draft: String,
        topic: String,
        stream: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        ack: AckLevel,
        hash: String,
        node: String,
    },
    /// The attempt was acked.
    Acked {
        op: u64,
        topic: String,
        epoch: u64,
        offset: u64,
        class: String,
        reached: Reached,
        duplicate: bool,
    },
    /// The attempt was rejected.
    Refused {
        op: u64,
        code: String,
        outcome: String,
    },
    /// The outcome of the attempt is unknown.
    Unknown { op: u64, why: String },
    /// A subscriber subscribes in a session. `topic` may be a pattern, here and in `attached`.
    Subscribe {
        sub: String,
        session: String,
        transport: String,
        node: String,
        topic: String,
        since: SinceText,
    },
    /// The subscribe response arrived.
    Attached {
        session: String,
        topic: String,
        answer: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<Position>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        head: Option<Position>,
    },
    /// A message arrived.
    Message {
        session: String,
        topic: String,
        epoch: u64,
        offset: u64,
        draft: String,
        hash: String,
    },
    /// A gap arrived. That of a whole pattern has the pattern as its `topic`, and positions `0-0`.
    Gap {
        session: String,
        topic: String,
        reason: String,
        /// The gap's `by` in the contract. It is renamed because every line has its own `by`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        trimmed_by: Option<String>,
        from: Position,
        to: Position,
        missed: Option<u64>,
    },
    /// A session ended.
    Closed {
        session: String,
        code: String,
        why: String,
    },
    /// A node's view of a topic, sampled every second.
    Sample {
        node: String,
        topic: String,
        epoch: u64,
        start: u64,
        head: u64,
        /// When the sample was requested, if that was before the line's time.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        asked: Option<u64>,
    },
    /// A fault that was injected into the run.
    Fault {
        fault: String,
        target: String,
        phase: String,
    },
    /// A snapshot is about to be restored. This accepts the loss of what was acked after its start.
    Restore {
        /// The `t` just before the snapshot was requested.
        snapshot_started: u64,
        /// Set if only some shards are restored. Each of their topics then has an event.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        topic: Option<String>,
    },
    /// A node's dump of a topic at the end of the run.
    Final {
        node: String,
        topic: String,
        class: String,
        epoch: u64,
        start: u64,
        head: u64,
        chain: String,
        rows: Vec<Row>,
    },
    /// A session joins a topic, or updates its `data`. Written before the first byte is sent. Each
    /// connection and each poll is a session with a unique name.
    Join {
        session: String,
        topic: String,
        node: String,
        /// `None` for a guest.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        data: Option<String>,
    },
    /// The node accepted the join: `joined` arrived, a stream started, or a poll returned.
    Joined { session: String, topic: String },
    /// The session sends `leave`. Written before the first byte is sent.
    Leave { session: String, topic: String },
    /// The membership ended. Every `join` ends with this event, even without a response, unless it
    /// outlives the run.
    Parted {
        session: String,
        topic: String,
        how: Parting,
    },
    /// A member list arrived. It is written instead of a `message`. A follower also writes
    /// `subscribe`, `attached`, `gap` and `closed`, like any subscriber. In all of these, `topic`
    /// is `$members.T`.
    Members {
        session: String,
        topic: String,
        position: Position,
        /// The message's timestamp from the leader's wall clock, in ms. The line's `wall` is the
        /// true time.
        time: u64,
        roll: Roll,
    },
    /// A membership change arrived. The fields are the same as for `members`.
    Change {
        session: String,
        topic: String,
        position: Position,
        time: u64,
        roll: Roll,
    },
    /// The response to a member query arrived.
    Answer {
        topic: String,
        /// The `t` just before the query was sent.
        asked: u64,
        /// True if it lists all members: no `member` or `after` in the query, and no `more`.
        whole: bool,
        roll: Roll,
    },
    /// A node fault starts (written before it does) or is `over` (written afterwards). The presence
    /// checker ignores `fault` events, and assumes that a node is healthy unless this event says
    /// otherwise.
    Trouble {
        node: String,
        what: Trouble,
        over: bool,
    },
    /// The writer is a hook or a push device that must get every message of a topic.
    Follows {
        topic: String,
        /// True for a device whose requests may fail, which then gets only the newest messages.
        may_skip: bool,
    },
    /// A node sent an item to the writer, which is a hook or a push device.
    Posted {
        topic: String,
        position: Position,
        item: PostedItem,
        /// Whether the response has a 2xx status.
        accepted: bool,
    },
    /// The writer is a hook, and has accepted the `data_loss` gap of a whole shard.
    PostedLoss,
    /// From now on, the topics with this prefix have the rule `end_after`. The last message of an
    /// abandoned one is recorded with an empty `draft`.
    EndRule { prefix: String, after_ms: u64 },
    /// The writer is a hook that must get the last message of each topic with this prefix.
    FollowsEnds { prefix: String },
    /// A draft ends its topic, or changes a value. Written before its first attempt.
    Acts {
        draft: String,
        action: Action,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expect_value: Option<Position>,
    },
    /// A session was told that its topic has ended.
    Ended {
        session: String,
        topic: String,
        end: String,
    },
    /// The writer has these values of a topic at `head`.
    State {
        topic: String,
        head: Position,
        /// The `t` just before the request. `None` for a map that a subscriber has kept up to date.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        asked: Option<u64>,
        /// The only name that was requested.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        name: Option<String>,
        values: Vec<Value>,
    },
    /// A deletion or a trim is about to be requested, or is `done`. A deleted message must have been
    /// acked.
    Removes {
        topic: String,
        position: Position,
        removal: Removal,
        done: bool,
    },
}

/// What a hook or a push device was sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PostedItem {
    Message {
        draft: String,
        hash: String,
    },
    /// A gap caused by retention or a repair, which ends at the line's position.
    Gap {
        from: Position,
        trimmed_by: Option<String>,
    },
    Notification,
    /// A message of `$events.T`. `member` is empty in an event about the whole room.
    Presence {
        event: String,
        member: String,
    },
}

/// A retained message in a final dump.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub offset: u64,
    pub hash: String,
    pub draft: String,
}

/// The requested ack level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AckLevel {
    Committed,
    None,
}

/// The durability that an ack reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reached {
    None,
    Ephemeral,
    Durable,
}

/// A position, ordered by epoch and then offset, and written as `EPOCH-OFFSET`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub epoch: u64,
    pub offset: u64,
}

impl Position {
    /// The lowest position.
    pub(crate) const ZERO: Self = Self::new(0, 0);

    pub const fn new(epoch: u64, offset: u64) -> Self {
        Self { epoch, offset }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch, self.offset)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |part: &str| part.parse().map_err(|_| format!("not a position: {text}"));
        let (epoch, offset) = text
            .split_once('-')
            .ok_or(format!("not a position: {text}"))?;
        Ok(Self::new(parse(epoch)?, parse(offset)?))
    }
}

impl Serialize for Position {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = String::deserialize(from)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// The start of a subscription: `latest`, `earliest`, `last:N`, or a position that was already
/// processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SinceText(pub String);

impl SinceText {
    /// Returns the position, if the start is one.
    pub fn position(&self) -> Option<Position> {
        self.0.parse().ok()
    }
}

/// Returns the hash of a payload as observations record it: xxh3-128 in hex.
pub fn hash(payload: &[u8]) -> String {
    format!("{:032x}", xxhash_rust::xxh3::xxh3_128(payload))
}

/// Returns a shorter hash of a payload (xxh3-64), for checkers that keep many in memory.
pub fn digest(payload: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(payload)
}

/// Writes observations from any thread, without interleaving lines.
pub struct Recorder<W> {
    out: Mutex<W>,
}

impl<W: Write> Recorder<W> {
    /// Creates a recorder that writes to `out`, which should be buffered.
    pub fn new(out: W) -> Self {
        Self {
            out: Mutex::new(out),
        }
    }

    /// Writes one line.
    pub fn record(&self, line: &Line) -> io::Result<()> {
        let mut text = serde_json::to_vec(line)?;
        text.push(b'\n');
        self.out.lock().write_all(&text)
    }

    /// Flushes the underlying writer.
    pub fn flush(&self) -> io::Result<()> {
        self.out.lock().flush()
    }
}

#[cfg(test)]
mod tests;
