//! Conversions for the trace of a subject.

use fanfare_core::activity::{TraceEvent, TraceKind};
use fanfare_core::position::Position;

use super::Malformed;
use super::wire::{Required, Wire, texts, wire};
use crate::pb::v1 as pb;
use crate::roster::Unresponsive;
use crate::trace::{ClusterTrace, TraceCoverage, TraceCursor, TraceEntry, TraceQuery};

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
