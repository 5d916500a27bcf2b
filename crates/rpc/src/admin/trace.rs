//! The trace of a subject on all nodes. Servers and clients share these types.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use fanfare_types::activity::{TraceEvent, TraceKind};
use fanfare_types::id::NodeId;
use fanfare_types::position::Position;

use crate::caller::{Caller, Reply};
use crate::convert::Malformed;
use crate::convert::wire::{Required, Wire, texts, wire};
use crate::pb::v1 as pb;
use crate::roster::Unresponsive;

/// Collects traces. The implementation must check that the caller has the `admin` grant.
pub trait TraceAdmin: Send + Sync + 'static {
    /// Returns what recently happened to a subject on all nodes.
    fn trace(&self, caller: Caller, query: TraceQuery) -> Reply<ClusterTrace>;
    /// Removes a subject's trace. Returns the names of the nodes that may still have it.
    fn erase_trace(&self, caller: Caller, subject: String) -> Reply<Vec<String>>;
}

/// A request for the events of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceQuery {
    pub subject: String,
    /// Selects the events after an earlier response. `None` selects the newest.
    pub after: Option<TraceCursor>,
    /// The maximum number of events, from 1 to [`Self::MAX_EVENTS`].
    pub limit: u32,
}

impl TraceQuery {
    /// The default and maximum of `limit`.
    pub const MAX_EVENTS: u32 = 1_000;
}

/// The last event that a reader has from each node. Times would not do, because clocks differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceCursor(pub BTreeMap<NodeId, u64>);

impl fmt::Display for TraceCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("t")?;
        let mut rows = self.0.iter();
        rows.try_for_each(|(node, seq)| write!(f, ".{node}-{seq}"))
    }
}

impl FromStr for TraceCursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let row = |row: &str| {
            let (node, seq) = row.split_once('-')?;
            Some((NodeId(node.parse().ok()?), seq.parse().ok()?))
        };
        let mut parts = text.split('.');
        let mark = parts.next().filter(|mark| *mark == "t");
        let rows = mark.and_then(|_| parts.map(row).collect());
        rows.map(Self)
            .ok_or("must be the `cursor` of an earlier trace")
    }
}

/// A page of a subject's events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterTrace {
    /// The oldest first.
    pub entries: Vec<TraceEntry>,
    /// True if events were left out: later ones after a cursor, and otherwise earlier ones.
    pub more: bool,
    pub cursor: TraceCursor,
    /// The nodes that responded.
    pub nodes: Vec<TraceCoverage>,
    pub unresponsive: Vec<Unresponsive>,
}

impl ClusterTrace {
    /// Returns the time from which on every node that responded has all events.
    pub fn since_ms(&self) -> Option<u64> {
        self.nodes.iter().map(|node| node.since_ms).max()
    }
}

/// An event, with the name of the node that recorded it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceEntry {
    pub node: String,
    pub event: TraceEvent,
}

/// The time from which on a node has all events of the subject, in Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceCoverage {
    pub node: String,
    pub since_ms: u64,
}

wire! {
    TraceQuery = pb::GetTraceRequest { subject, after, limit }
    ClusterTrace = pb::Trace { entries, more, cursor, nodes, unresponsive }
    TraceEntry = pb::trace::Entry { node, event in Required }
    TraceCoverage = pb::trace::Coverage { node, since_ms }
    Unresponsive = pb::UnresponsiveNode { node, reason }
    TraceEvent = pb::TraceEvent {
        seq, time_ms, kind, session, transport, address, client, topic, position, code, detail, positions, count, last_ms
    }
    (String, Position) as (topic, position) = pb::trace_event::Written { topic, position }
    String as subject = pb::EraseTraceRequest { subject }
    Vec<String> as unresponsive = pb::EraseTraceResponse { unresponsive }
}

texts! {
    TraceCursor: |text| TraceCursor::from_wire(text.to_owned());
}

impl Wire<String> for TraceCursor {
    fn to_wire(&self) -> String {
        self.to_string()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        raw.parse::<Self>().map_err(|why| Malformed::new("", why))
    }
}

impl Wire<String> for TraceKind {
    fn to_wire(&self) -> String {
        self.as_str().to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        Self::parse(&raw).ok_or_else(|| Malformed::unknown(""))
    }
}
