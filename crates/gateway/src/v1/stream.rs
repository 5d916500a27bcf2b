//! Opens and encodes the sessions of SSE and NDJSON.

use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_edge::EdgeRun;
use fanfare_edge::auth::Principal;
use fanfare_edge::session::{Event, Flush, Mode, Target, Wire};
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;
use fanfare_protocol::sse;

use super::{encode, read};
use crate::call::Call;
use crate::stream::{self, Output, StreamWire};

/// Opens a session whose output begins with `preamble`, and returns the response body.
pub(super) async fn subscribe(
    call: &Call,
    principal: Principal,
    mut query: ReadQuery,
    carrier: Carrier,
    preamble: &[u8],
) -> Result<Body, Refusal> {
    let mut wire = TextWire {
        carrier,
        heartbeat_events: query.heartbeats,
        output: Output::new(call),
    };
    wire.output.put(|out| out.extend_from_slice(preamble));
    let transport = if carrier == Carrier::Tail {
        "tail"
    } else {
        "sse"
    };
    let joins = take(&mut query.joins.joins);
    let request = read::subscribe_request(transport, Mode::Stream { joins: Ok(joins) }, query);
    let session = call.edge().subscribe(principal, request, wire).await?;
    Ok(stream::body(call, session, ()))
}

struct TextWire {
    carrier: Carrier,
    /// Sends heartbeats as SSE events, which a page can observe, instead of comments.
    heartbeat_events: bool,
    output: Output,
}

impl StreamWire for TextWire {
    fn output(&mut self) -> &mut Output {
        &mut self.output
    }
}

impl Wire for TextWire {
    fn has_room(&self) -> bool {
        self.output.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.output.queued_bytes()
    }

    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let part = range.start as usize..range.end as usize;
        let encoded = encode::shared(run, target, self.carrier, self.output.is_chunked());
        if target.single_topic {
            self.output.push(encoded.part(part));
        } else {
            self.output
                .put(|out| encoded.put_part_with(out, part, &|at| target.cursor_at(at)));
        }
        range.end - range.start
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let (carrier, cursor) = (self.carrier, target.cursor_at(gap.to));
        self.output
            .put(|out| carrier.put_gap(out, target.topic, gap, Some(&cursor)));
        true
    }

    fn queue_pattern_gap(
        &mut self,
        pattern: &TopicPattern,
        reason: GapReason,
        cursor: &str,
    ) -> bool {
        let (carrier, gap) = (self.carrier, encode::pattern_gap(pattern, reason));
        self.output
            .put(|out| carrier.put_pattern_gap(out, &gap, cursor));
        true
    }

    fn send(&mut self, event: Event) {
        if self.heartbeat_events && matches!(event, Event::Heartbeat) {
            return self.output.put(sse::put_heartbeat_event);
        }
        let is_last = matches!(event, Event::Disconnect { .. });
        let carrier = self.carrier;
        // A page that watches for `$heartbeat` must not have to know about `$cursor`.
        let needs_heartbeat = matches!(event, Event::Cursor(_)) && carrier != Carrier::Tail;
        self.output
            .put(|out| encode::put_event(out, event, carrier));
        if needs_heartbeat {
            self.send(Event::Heartbeat);
        }
        if is_last {
            self.output.end();
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.output.flush()
    }

    fn abort(&mut self) {
        self.output.abort();
    }
}
