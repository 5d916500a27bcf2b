//! Writes a session as Mercure's event stream.

use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, Gap, GapReason, Resumed};
use fanfare_core::name::TopicPattern;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_edge::EdgeRun;
use fanfare_edge::session::{Event, Filter, Flush, Target, Wire};
use fanfare_protocol::sse;
use serde_json::json;

use super::audience::Interest;
use super::events::{self, Format};
use super::hub::Hub;
use super::log::TOPIC;
use crate::Gateway;
use crate::call::Call;
use crate::encoded;
use crate::stream::{Output, StreamWire, retry_delay};

/// With this much queued, parts of runs are copied. Each slice keeps its whole run in memory, which
/// the limits on queues do not count.
const BACKLOG_BYTES: usize = 4 << 10;

/// The kind of id from which a subscriber has asked to resume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LastId {
    /// None, or one that the hub has defined.
    Hub,
    Publisher,
    Unknown,
}

pub(super) struct MercureWire {
    hub: Arc<Hub>,
    gateway: Gateway,
    output: Output,
    format: Format,
    interest: Interest,
    last_id: LastId,
    /// True if every update after the requested position follows.
    pub(super) recovered: bool,
    /// The session's position, if the client has not received it as an id.
    unsent: Option<Position>,
    omitted: u32,
}

impl MercureWire {
    pub(super) fn new(hub: &Arc<Hub>, call: &Call, interest: Interest, last_id: LastId) -> Self {
        let output = Output::new(call);
        Self {
            hub: hub.clone(),
            gateway: call.gateway().clone(),
            format: Format {
                chunked: output.is_chunked(),
                cursor_events: hub.config.cursor_events,
            },
            output,
            interest,
            last_id,
            recovered: false,
            unsent: None,
            omitted: 0,
        }
    }

    fn begin(&mut self, resumed: &Resumed) {
        let at = resumed.begin();
        self.recovered = matches!(resumed.answer, Answer::Recovered(_));
        if self.last_id == LastId::Unknown {
            let record = json!({"type": "gap", "topic": TOPIC, "reason": "unknown_id", "to": at.to_string()});
            self.output.put(|out| events::put_gap(out, &record, at));
        }
        self.unsent = (resumed.answer == Answer::Latest).then_some(at);
        // Some proxies and browsers report an open stream only after its first byte.
        self.heartbeat();
        // A publisher's id is unknown once its update is trimmed, but a position stays valid.
        self.unsent = (self.recovered && self.last_id == LastId::Publisher).then_some(at);
    }

    fn heartbeat(&mut self) {
        match self.unsent.take().filter(|_| self.format.cursor_events) {
            Some(at) => self.output.put(|out| events::put_cursor(out, at)),
            None => self.output.put(events::put_heartbeat),
        }
    }

    fn end(&mut self, why: &Refusal) {
        self.heartbeat();
        if why.is_retryable() && !matches!(why.code, Code::Draining | Code::SessionExpired) {
            let delay = retry_delay(&self.gateway, why);
            self.output.put(|out| sse::put_retry(out, delay));
        }
        self.output.end();
    }
}

impl StreamWire for MercureWire {
    fn output(&mut self) -> &mut Output {
        &mut self.output
    }
}

impl Wire for MercureWire {
    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let (taken, mut sent_to, mut events) = (range.end - range.start, range.start, None);
        let has_backlog = self.output.queued_bytes() >= BACKLOG_BYTES;
        self.omitted = taken;
        for part in self.interest.parts(run, range.clone()) {
            let events =
                events.get_or_insert_with(|| encoded::shared(run, target.topic, self.format));
            self.omitted -= part.end - part.start;
            sent_to = part.end;
            self.output.push(match has_backlog && part != range {
                true => Bytes::copy_from_slice(&events.part(part)),
                false => events.part(part),
            });
        }
        self.unsent =
            (sent_to < range.end).then(|| run.run().messages[range.end as usize - 1].position);
        taken
    }

    fn take_omitted(&mut self) -> u32 {
        take(&mut self.omitted)
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let record = encoded::gap_record(target.topic, TOPIC, gap);
        self.output.put(|out| events::put_gap(out, &record, gap.to));
        self.unsent = None;
        true
    }

    /// The session has no native patterns.
    fn queue_pattern_gap(&mut self, _: &TopicPattern, _: GapReason, _: &str) -> bool {
        true
    }

    fn send(&mut self, event: Event) {
        if let Event::Subscribed { resumed, .. } = &event {
            self.begin(resumed);
        } else if let Event::Disconnect { why, .. } = &event {
            self.end(why);
        } else if matches!(event, Event::Heartbeat) {
            self.heartbeat();
        }
    }

    fn filter(&self) -> Option<Filter> {
        Some(Filter {
            keys: self.interest.selected.keys(),
            index: self.hub.subscribers.patterns.clone(),
        })
    }

    fn skipped(&mut self, to: Position) {
        self.unsent = Some(to);
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.output.flush()
    }

    fn has_room(&self) -> bool {
        self.output.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.output.queued_bytes()
    }

    fn abort(&mut self) {
        self.output.abort();
    }
}
