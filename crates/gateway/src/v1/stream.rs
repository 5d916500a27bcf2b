//! Opens and encodes the sessions of SSE and NDJSON.

use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use fanfare_core::gap::{Answer, Gap, GapReason};
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_edge::EdgeRun;
use fanfare_edge::auth::Principal;
use fanfare_edge::session::{AtEnd, Event, Flush, Mode, Session, Target, Wire};
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;
use fanfare_protocol::sse;
use http::header::{ACCEPT, USER_AGENT};

use super::{encode, read};
use crate::call::Call;
use crate::older_library::EndNotice;
use crate::stream::{Output, StreamWire};

/// Opens a session whose output begins with `preamble`.
pub(super) async fn subscribe(
    call: &Call,
    principal: Principal,
    mut query: ReadQuery,
    carrier: Carrier,
    preamble: &[u8],
) -> Result<Session<TextWire>, Refusal> {
    let mut pairs = call.query().split('&');
    let sets_heartbeat = pairs.any(|pair| pair.starts_with("heartbeat="));
    let end_notice = if sets_heartbeat {
        EndNotice::for_stream(carrier, call.header(&USER_AGENT), call.header(&ACCEPT))
    } else {
        EndNotice::Usual
    };
    let mut wire = TextWire {
        carrier,
        heartbeat_events: query.heartbeats,
        is_library: carrier != Carrier::Tail && sets_heartbeat,
        end_notice,
        has_more: false,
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
    call.edge().subscribe(principal, request, wire).await
}

pub(super) struct TextWire {
    carrier: Carrier,
    /// Sends heartbeats as SSE events, which a page can observe, instead of comments.
    heartbeat_events: bool,
    /// True for an event stream with `heartbeat=`, which fanfare's libraries always send.
    is_library: bool,
    end_notice: EndNotice,
    /// True unless every topic has ended, and was resumed at its last position.
    pub(super) has_more: bool,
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
        if let Event::Subscribed { resumed, .. } = &event {
            let is_at_head = resumed.answer == Answer::Recovered(resumed.head);
            self.has_more |= resumed.end.is_none() || !is_at_head;
        }
        // Pages take `$disconnect` for a failure.
        let is_complete = matches!(&event, Event::Disconnect { why, .. } if why.end.is_some());
        if is_complete && self.carrier != Carrier::Tail {
            return self.output.end();
        }
        let is_last = matches!(event, Event::Disconnect { .. });
        let carrier = self.carrier;
        // A page that watches for `$heartbeat` must not have to know about `$cursor`.
        let needs_heartbeat = matches!(event, Event::Cursor(_)) && carrier != Carrier::Tail;
        self.output
            .put(|out| encode::put_event(out, event, carrier, self.end_notice));
        if needs_heartbeat {
            self.send(Event::Heartbeat);
        }
        if is_last {
            self.output.end();
        }
    }

    fn at_end(&self) -> AtEnd {
        // Released libraries ignore `$unsubscribed`, and resume without `Last-Event-ID`. They would
        // reconnect for ever if the stream that they resume at its end closed too.
        let usual = if self.is_library && !self.has_more {
            AtEnd::Leave
        } else {
            AtEnd::Close
        };
        self.end_notice.at_end(usual)
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.output.flush()
    }

    fn abort(&mut self) {
        self.output.abort();
    }
}
