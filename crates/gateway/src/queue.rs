//! Pieces on their way to a transport: whoever carries them takes them, or whoever has news writes them to a socket.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use fanfare_host::Socket;

use fanfare_edge::session::Flush;

/// Bytes of items that may wait; what comes on top is one run at most.
const ROOM: usize = 64 << 10;
/// Pieces of one write.
const PIECES: usize = 16;

/// Pieces in their order.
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

    /// Puts a piece before all others.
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

    /// True if it takes more items now.
    pub(crate) fn has_room(&self) -> bool {
        self.bytes < ROOM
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
                let mut slices = [IoSlice::new(&[]); PIECES];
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

/// A queue that empties itself into a socket.
pub(crate) struct SocketQueue {
    socket: Arc<dyn Socket>,
    pub(crate) queue: Queue,
    /// The socket took nothing more when it was last asked.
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

    /// True if it takes more items now.
    pub(crate) fn has_room(&self) -> bool {
        !self.blocked && self.queue.has_room()
    }

    /// Writes what the socket takes. True in the first place: some bytes went.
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
