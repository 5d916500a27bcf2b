//! Queues and writes the frames of a WebSocket. Frames are queued whole, so that nothing can be
//! written into the middle of another frame.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::TopicPattern;
use fanfare_edge::EdgeRun;
use fanfare_edge::session::{Event, Flush, Target, Wire};
use fanfare_host::Socket;
use fanfare_protocol::run::Carrier;

use crate::queue::SocketQueue;
use crate::v1::encode;

/// The queued bytes at which reading stops, so that a client that does not read cannot cause more
/// responses.
const CONGESTED_BYTES: usize = 128 << 10;

pub(super) struct WsWire {
    out: SocketQueue,
    /// The first bytes of the connection, while they wait to share one write with what follows
    /// `welcome`.
    held: Option<Vec<u8>>,
}

impl WsWire {
    /// Creates a wire that starts with `head`. It holds that and `welcome` back until anything else
    /// is sent, or until [`release`](Self::release) is called.
    pub(super) fn new(socket: Arc<dyn Socket>, head: Vec<u8>) -> Self {
        let out = SocketQueue::new(socket);
        let held = Some(head);
        Self { out, held }
    }

    pub(super) fn is_holding(&self) -> bool {
        self.held.is_some()
    }

    /// Queues the bytes that were held back.
    pub(super) fn release(&mut self) {
        if let Some(held) = self.held.take() {
            self.out.queue.push(held.into());
        }
    }

    /// Queues whole frames.
    pub(super) fn push(&mut self, frames: Bytes) {
        self.release();
        self.out.queue.push(frames);
    }

    /// Returns true while nothing more should be read from the client.
    pub(super) fn is_congested(&self) -> bool {
        self.queued_bytes() > CONGESTED_BYTES
    }
}

impl Wire for WsWire {
    fn has_room(&self) -> bool {
        self.out.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.out.queue.bytes()
    }

    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let encoded = encode::shared(run, target, Carrier::Ws, false);
        let part = range.start as usize..range.end as usize;
        let frames = if target.wants_cursor && !target.single_topic {
            encoded.part_with(part, &|at| target.cursor_at(at))
        } else {
            encoded.part(part)
        };
        self.push(frames);
        range.end - range.start
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let cursor = target.wants_cursor.then(|| target.cursor_at(gap.to));
        let mut out = Vec::new();
        Carrier::Ws.put_gap(&mut out, target.topic, gap, cursor.as_deref());
        self.push(out.into());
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
        self.push(out.into());
        true
    }

    fn send(&mut self, event: Event) {
        let Some(held) = &mut self.held else {
            return self.push(encode::event(event, Carrier::Ws));
        };
        let is_welcome = matches!(event, Event::Welcome(_));
        encode::put_event(held, event, Carrier::Ws);
        if !is_welcome {
            self.release();
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.out.flush()
    }
}
