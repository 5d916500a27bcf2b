//! Encodes the output of a session as WebSocket frames.

use std::ops::Range;
use std::sync::Arc;

use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::TopicPattern;
use fanfare_edge::EdgeRun;
use fanfare_edge::session::{AtEnd, Event, Flush, Target, Wire};
use fanfare_protocol::run::Carrier;

use crate::older_library::EndNotice;
use crate::socket::{Frames, SocketWire};
use crate::v1::encode;

pub(super) struct WsWire {
    pub(super) frames: Frames,
    /// `None` until the handshake or `hello` has shown which kind of client this is.
    pub(super) end_notice: Option<EndNotice>,
}

impl SocketWire for WsWire {
    fn frames(&mut self) -> &mut Frames {
        &mut self.frames
    }
}

impl Wire for WsWire {
    fn has_room(&self) -> bool {
        self.frames.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.frames.queued_bytes()
    }

    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let encoded = encode::shared(run, target, Carrier::Ws, false);
        let part = range.start as usize..range.end as usize;
        let frames = if target.wants_cursor && !target.single_topic {
            encoded.part_with(part, &|at| target.cursor_at(at))
        } else {
            encoded.part(part)
        };
        self.frames.push(frames);
        range.end - range.start
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let cursor = target.wants_cursor.then(|| target.cursor_at(gap.to));
        let mut out = Vec::new();
        Carrier::Ws.put_gap(&mut out, target.topic, gap, cursor.as_deref());
        self.frames.push(out.into());
        true
    }

    fn queue_pattern_gap(
        &mut self,
        pattern: &TopicPattern,
        reason: GapReason,
        cursor: &str,
    ) -> bool {
        let mut out = Vec::new();
        Carrier::Ws.put_pattern_gap(&mut out, &encode::pattern_gap(pattern, reason), cursor);
        self.frames.push(out.into());
        true
    }

    fn send(&mut self, event: Event) {
        let notice = self.end_notice.unwrap_or_default();
        let Some(held) = self.frames.held() else {
            return self.frames.push(encode::event(event, Carrier::Ws, notice));
        };
        let is_welcome = matches!(event, Event::Welcome(_));
        encode::put_event(held, event, Carrier::Ws, notice);
        if !is_welcome {
            self.frames.release();
        }
    }

    fn at_end(&self) -> AtEnd {
        self.end_notice.unwrap_or_default().at_end(AtEnd::Leave)
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.frames.flush()
    }
}
