//! Queues and writes the frames of a WebSocket. Frames are queued whole, so that nothing can be
//! written into the middle of another frame.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_edge::session::{Flush, Wire};
use fanfare_host::Socket;
use fanfare_protocol::ws::{put_close, put_ping, put_text_with};

use crate::queue::SocketQueue;

/// The queued bytes at which reading stops, so that a client that does not read cannot cause more
/// responses.
const CONGESTED_BYTES: usize = 128 << 10;
/// The first byte of an unfragmented binary frame.
const BINARY_FRAME: u8 = 0x82;

/// The wire of a session on a WebSocket.
pub(crate) trait SocketWire: Wire {
    fn frames(&mut self) -> &mut Frames;
}

/// Appends a binary frame whose payload `put` appends.
pub(crate) fn put_binary(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let begin = out.len();
    put_text_with(out, put);
    out[begin] = BINARY_FRAME;
}

/// The outgoing frames of one connection.
pub(crate) struct Frames {
    out: SocketQueue,
    /// The first bytes of the connection, while they wait to share one write with what follows.
    held: Option<Vec<u8>>,
    is_closed: bool,
}

impl Frames {
    /// Creates a queue that starts with `head`, the handshake response. It holds that back until a
    /// frame is queued, or until [`release`](Self::release) is called.
    pub(crate) fn new(socket: Arc<dyn Socket>, head: Vec<u8>) -> Self {
        Self {
            out: SocketQueue::new(socket),
            held: Some(head),
            is_closed: false,
        }
    }

    /// Returns the bytes that are held back, to which whole frames may be appended.
    pub(crate) fn held(&mut self) -> Option<&mut Vec<u8>> {
        self.held.as_mut()
    }

    /// Queues the bytes that were held back.
    pub(crate) fn release(&mut self) {
        if let Some(held) = self.held.take() {
            self.out.queue.push(held.into());
        }
    }

    /// Queues whole frames, unless the queue is closed.
    pub(crate) fn push(&mut self, frames: Bytes) {
        self.release();
        if !self.is_closed {
            self.out.queue.push(frames);
        }
    }

    pub(crate) fn ping(&mut self) {
        self.put(put_ping);
    }

    /// Queues a Close frame. Later frames are dropped (RFC 6455, 5.5.1).
    pub(crate) fn close(&mut self, code: u16, reason: &str) {
        self.put(|out| put_close(out, code, reason));
        self.mark_closed();
    }

    fn put(&mut self, put: impl FnOnce(&mut Vec<u8>)) {
        let mut out = Vec::with_capacity(256);
        put(&mut out);
        // The queue counts the length of a frame, and not the memory behind it.
        self.push(Bytes::copy_from_slice(&out));
    }

    pub(super) fn mark_closed(&mut self) {
        self.is_closed = true;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Returns true while nothing more should be read from the client.
    pub(super) fn is_congested(&self) -> bool {
        self.queued_bytes() > CONGESTED_BYTES
    }

    pub(crate) fn has_room(&self) -> bool {
        self.out.has_room()
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.out.queue.bytes()
    }

    pub(crate) fn flush(&mut self) -> (bool, Flush) {
        self.out.flush()
    }
}
