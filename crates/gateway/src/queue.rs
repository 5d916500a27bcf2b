//! Queues of encoded output, for a response body or a socket.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use fanfare_host::Socket;

use fanfare_edge::session::Flush;

/// The queued bytes at which no more messages are accepted. The queue may exceed this by one run.
const MAX_QUEUED: usize = 64 << 10;
/// The maximum number of buffers in one vectored write. A client that catches up from a relay's tail may
/// get one buffer for each message, and a system call costs far more than an unused slot.
const MAX_BUFFERS: usize = 64;

/// A queue of shared buffers.
#[derive(Default)]
pub(crate) struct Queue {
    pieces: VecDeque<Bytes>,
    bytes: usize,
}

impl Queue {
    pub(crate) fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Puts a buffer at the front.
    pub(crate) fn push_first(&mut self, piece: Bytes) {
        self.bytes += piece.len();
        self.pieces.push_front(piece);
    }

    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        let piece = self.pieces.pop_front()?;
        self.bytes -= piece.len();
        Some(piece)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Returns true if the queue accepts more messages.
    pub(crate) fn has_room(&self) -> bool {
        self.bytes < MAX_QUEUED
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        while written > 0 {
            let Some(front) = self.pieces.front_mut() else {
                return;
            };
            let step = written.min(front.len());
            front.advance(step);
            written -= step;
            if front.is_empty() {
                self.pieces.pop_front();
            }
        }
    }

    fn write(&self, socket: &dyn Socket) -> io::Result<usize> {
        match (self.pieces.front(), self.pieces.len()) {
            (Some(only), 1) => socket.try_write(only),
            _ => {
                let mut slices = [IoSlice::new(&[]); MAX_BUFFERS];
                let mut count = 0;
                for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
                    *slice = IoSlice::new(piece);
                    count += 1;
                }
                socket.try_write_vectored(&slices[..count])
            }
        }
    }
}

/// A queue that is flushed to a socket without blocking.
pub(crate) struct SocketQueue {
    socket: Arc<dyn Socket>,
    pub(crate) queue: Queue,
    /// True if the last write would have blocked.
    blocked: bool,
    broken: bool,
}

impl SocketQueue {
    pub(crate) fn new(socket: Arc<dyn Socket>) -> Self {
        Self {
            socket,
            queue: Queue::default(),
            blocked: false,
            broken: false,
        }
    }

    /// Returns true if the queue accepts more messages.
    pub(crate) fn has_room(&self) -> bool {
        !self.blocked && self.queue.has_room()
    }

    /// Writes as much as the socket accepts. The flag is true if any bytes were written.
    pub(crate) fn flush(&mut self) -> (bool, Flush) {
        let mut moved = false;
        while !self.queue.is_empty() && !self.broken {
            match self.queue.write(&*self.socket) {
                Ok(0) => self.broken = true,
                Ok(written) => {
                    moved = true;
                    self.queue.advance(written);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.blocked = true;
                    return (moved, Flush::Pending);
                }
                Err(_) => self.broken = true,
            }
        }
        self.blocked = false;
        match self.broken {
            true => (moved, Flush::Broken),
            false => (moved, Flush::Clear),
        }
    }
}
