//! What recently happened to each subject on one node, for `fanfare trace`.
//!
//! The log has a limit in bytes, and each subject has a smaller one, so that a single busy client
//! cannot displace the events of all others.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

pub use fanfare_types::activity::{TraceEvent, TraceKind};

use crate::id::NodeId;
use crate::name::TopicName;
use crate::position::Position;

/// The maximum number of events of one subject.
const MAX_EVENTS: usize = 1_000;
/// One subject may use the log's size divided by this.
const SUBJECT_SHARE: usize = 4;
/// The maximum size of one subject's events, which must fit into one response.
const MAX_SUBJECT_BYTES: usize = 1 << 20;
/// After a pause of this length, a repeated event is recorded as a new one.
const REPEAT_WINDOW_MS: u64 = 120_000;
/// A subject's polls may replace all of its events at most once in this time.
const MIN_TURNOVER_MS: u64 = 10_000;

/// The events of one subject on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TracePage {
    /// The oldest event comes first.
    pub events: Vec<TraceEvent>,
    /// No event of the subject after this time has been dropped.
    pub since_ms: u64,
    /// Later events have a higher `seq` than this.
    pub next: u64,
}

/// The connection or request that events belong to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Origin {
    pub subject: Arc<str>,
    /// The session's number on this node.
    pub session: Option<u64>,
    pub transport: &'static str,
    pub address: Option<IpAddr>,
    pub client: Option<Arc<str>>,
}

/// The content of an event. It shares its strings with the session, which makes recording cheap.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    pub kind: TraceKind,
    pub topic: Option<TopicName>,
    pub position: Option<Position>,
    pub code: Option<&'static str>,
    pub detail: Option<Box<str>>,
    pub positions: Box<[(TopicName, Position)]>,
    /// Identifies the event for [`ActivityLog::repeat`], among those of all subjects.
    pub key: Option<u64>,
}

/// Formats a session's id, as clients and operators see it.
pub fn session_id(node: NodeId, number: u64) -> String {
    format!("s-{node}-{number:x}")
}

struct Record {
    seq: u64,
    time_ms: u64,
    last_ms: u64,
    count: u32,
    origin: Arc<Origin>,
    activity: Activity,
}

impl Record {
    /// Estimates the memory of the record, including its share of the log's indexes.
    fn cost(&self) -> usize {
        const OVERHEAD: usize = 200;
        let Self {
            origin, activity, ..
        } = self;
        let topics = activity
            .positions
            .iter()
            .map(|(topic, _)| topic)
            .chain(&activity.topic);
        let texts = [
            Some(&*origin.subject),
            origin.client.as_deref(),
            activity.detail.as_deref(),
        ];
        let texts = topics
            .map(TopicName::as_str)
            .chain(texts.into_iter().flatten());
        let text_bytes: usize = texts.map(str::len).sum();
        size_of::<Self>() + OVERHEAD + size_of_val(&*activity.positions) + text_bytes
    }

    fn to_event(&self, node: NodeId) -> TraceEvent {
        let Self {
            origin, activity, ..
        } = self;
        let positions = activity.positions.iter();
        TraceEvent {
            seq: self.seq,
            time_ms: self.time_ms,
            kind: activity.kind,
            session: origin.session.map(|number| session_id(node, number)),
            transport: Some(origin.transport.to_owned()),
            address: origin.address,
            client: origin.client.as_deref().map(str::to_owned),
            topic: activity.topic.as_ref().map(ToString::to_string),
            position: activity.position,
            code: activity.code.map(str::to_owned),
            detail: activity.detail.as_deref().map(str::to_owned),
            positions: positions
                .map(|(topic, at)| (topic.to_string(), *at))
                .collect(),
            count: self.count,
            last_ms: self.last_ms,
        }
    }
}

#[derive(Default)]
struct Subject {
    records: VecDeque<Record>,
    bytes: usize,
    /// The last time at which one of its dropped events occurred.
    dropped_ms: u64,
    /// The `seq` of its latest refusal.
    refused_seq: u64,
    /// The time of the last event that newer ones of the same subject have displaced.
    displaced_ms: Option<u64>,
}

/// The recent events of all subjects.
pub struct ActivityLog {
    limit: usize,
    bytes: usize,
    last_seq: u64,
    /// When the log began, or the time of the last event that was dropped for lack of space.
    since_ms: u64,
    subjects: HashMap<Arc<str>, Subject>,
    /// The `seq` of the latest event with each key.
    keys: HashMap<u64, u64>,
    /// The subjects, by the `seq` of their oldest event.
    oldest: BTreeMap<u64, Arc<str>>,
}

impl ActivityLog {
    /// Creates a log of at most `limit` bytes.
    pub fn new(limit: usize, wall_ms: u64) -> Self {
        Self {
            limit,
            bytes: 0,
            last_seq: wall_ms.saturating_mul(1_000),
            since_ms: wall_ms,
            subjects: HashMap::new(),
            keys: HashMap::new(),
            oldest: BTreeMap::new(),
        }
    }

    /// Appends an event, and drops old ones as needed.
    pub fn record(&mut self, origin: &Arc<Origin>, activity: Activity, wall_ms: u64) {
        self.append(origin, activity, wall_ms);
        while self.bytes > self.limit
            && let Some((_, name)) = self.oldest.pop_first()
            && let Some(mut dropped) = self.drop_oldest(&name)
        {
            self.since_ms = self.since_ms.max(dropped.time_ms);
            // The last occurrence of a repeated event may be within the time that the log covers.
            if dropped.last_ms > self.since_ms {
                // A poll's subscriptions are dropped next, so its next repeat must record them again.
                dropped.activity.key = None;
                self.append(&dropped.origin, dropped.activity, dropped.last_ms);
            }
        }
    }

    /// Appends an event, and keeps its subject within its share.
    fn append(&mut self, origin: &Arc<Origin>, activity: Activity, wall_ms: u64) {
        self.last_seq += 1;
        let record = Record {
            seq: self.last_seq,
            time_ms: wall_ms,
            last_ms: wall_ms,
            count: 1,
            origin: Arc::clone(origin),
            activity,
        };
        let name = &origin.subject;
        let subject = self.subjects.entry(Arc::clone(name)).or_default();
        if subject.records.is_empty() {
            // Most subjects have only connected and subscribed.
            subject.records.reserve_exact(2);
            self.oldest.insert(record.seq, Arc::clone(name));
        }
        if let Some(key) = record.activity.key {
            self.keys.insert(key, record.seq);
        }
        if record.activity.kind == TraceKind::Refused {
            subject.refused_seq = record.seq;
        }
        let cost = record.cost();
        subject.bytes += cost;
        self.bytes += cost;
        subject.records.push_back(record);

        let share = (self.limit / SUBJECT_SHARE).min(MAX_SUBJECT_BYTES);
        let is_too_large = |subject: &Subject| {
            let count = subject.records.len();
            count > MAX_EVENTS || (count > 1 && subject.bytes > share)
        };
        let mut must_drop = is_too_large(subject);
        while must_drop
            && let Some(dropped) = self.drop_oldest(name)
            && let Some(subject) = self.subjects.get_mut(name)
        {
            subject.displaced_ms = Some(dropped.time_ms);
            must_drop = is_too_large(subject);
        }
    }

    /// Removes all events of a subject.
    pub fn erase(&mut self, subject: &str) {
        let name = subject.into();
        while self.drop_oldest(&name).is_some() {}
    }

    /// Removes and returns a subject's oldest event.
    fn drop_oldest(&mut self, name: &Arc<str>) -> Option<Record> {
        let subject = self.subjects.get_mut(name)?;
        let record = subject.records.pop_front()?;
        let cost = record.cost();
        subject.bytes -= cost;
        self.bytes -= cost;
        subject.dropped_ms = subject.dropped_ms.max(record.last_ms);
        self.oldest.remove(&record.seq);
        if let Some(key) = record.activity.key
            && self.keys.get(&key) == Some(&record.seq)
        {
            self.keys.remove(&key);
        }
        if subject.records.len() < subject.records.capacity() / 3 {
            subject.records.shrink_to_fit();
        }
        if let Some(next) = subject.records.front() {
            self.oldest.insert(next.seq, Arc::clone(name));
        } else {
            self.subjects.remove(name);
        }
        Some(record)
    }

    /// Counts another occurrence of the subject's recent event with this key. Returns false if the
    /// caller must record a new event instead.
    pub fn repeat(&mut self, subject: &str, key: u64, wall_ms: u64) -> bool {
        let (Some(seq), Some(subject)) = (self.keys.get(&key), self.subjects.get_mut(subject))
        else {
            return false;
        };
        let Ok(at) = subject
            .records
            .binary_search_by_key(seq, |record| record.seq)
        else {
            return false;
        };
        let record = &mut subject.records[at];
        // The timeline must show that a client has come back after it was refused.
        let has_returned =
            record.activity.kind == TraceKind::Connected && subject.refused_seq > *seq;
        if has_returned || wall_ms.saturating_sub(record.last_ms) > REPEAT_WINDOW_MS {
            return false;
        }
        record.count = record.count.saturating_add(1);
        record.last_ms = wall_ms;
        true
    }

    /// Like [`repeat`](Self::repeat), but drops a new poll of a subject that is full of recent
    /// events. Otherwise, clients that share a credential would displace each other with every poll.
    pub fn repeat_poll(&mut self, subject: &str, key: u64, wall_ms: u64) -> bool {
        if self.repeat(subject, key, wall_ms) {
            return true;
        }
        let is_recent = |time: u64| wall_ms.abs_diff(time) < MIN_TURNOVER_MS;
        match self.subjects.get_mut(subject) {
            Some(subject) if subject.displaced_ms.is_some_and(is_recent) => {
                subject.dropped_ms = subject.dropped_ms.max(wall_ms);
                true
            }
            Some(_) | None => false,
        }
    }

    /// Returns the subject's events whose `seq` is above `after`.
    pub fn page(&self, node: NodeId, subject: &str, after: u64) -> TracePage {
        let subject = self.subjects.get(subject);
        let records = subject.iter().flat_map(|subject| &subject.records);
        let records = records.filter(|record| record.seq > after);
        TracePage {
            events: records.map(|record| record.to_event(node)).collect(),
            since_ms: self
                .since_ms
                .max(subject.map_or(0, |subject| subject.dropped_ms)),
            next: self.last_seq,
        }
    }
}

#[cfg(test)]
mod tests;
