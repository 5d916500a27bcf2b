//! Where a connection's output goes: to a WebSocket, or to an event stream.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_edge::session::Flush;
use tokio::sync::Notify;

use super::codec::Format;
use super::reply::Reply;
use crate::socket::Frames;
use crate::stream::Output;

pub(super) enum Sink {
    Socket(Frames),
    Stream {
        output: Output,
        /// Wakes the connection's task, which is not the one that writes a stream.
        wake: Arc<Notify>,
        is_closed: bool,
    },
}

impl Sink {
    /// Queues the result of [`Format::put_frame`], unless the sink is closed.
    pub(super) fn push(&mut self, bytes: Bytes) {
        match self {
            Self::Socket(frames) => frames.push(bytes),
            Self::Stream {
                is_closed: true, ..
            } => {}
            Self::Stream { output, .. } => output.push(bytes),
        }
    }

    pub(super) fn reply(&mut self, format: Format, reply: &Reply) {
        let mut out = Vec::with_capacity(256);
        format.put_frame(&mut out, reply);
        // The queue counts the length of a frame, and not the memory behind it.
        self.push(Bytes::copy_from_slice(&out));
    }

    pub(super) fn close(&mut self, format: Format, code: u16, reason: &str) {
        if format.is_unidirectional() {
            self.reply(format, &Reply::disconnect(code, reason));
        }
        if let Self::Socket(frames) = self {
            return frames.close(code, reason);
        }
        if let Self::Stream {
            output, is_closed, ..
        } = self
            && !std::mem::replace(is_closed, true)
        {
            output.end();
        }
    }

    pub(super) fn wake_stream(&self) {
        if let Self::Stream { wake, .. } = self {
            wake.notify_one();
        }
    }

    pub(super) fn flush(&mut self) -> (bool, Flush) {
        match self {
            Self::Socket(frames) => frames.flush(),
            Self::Stream { output, .. } => output.flush(),
        }
    }

    pub(super) fn has_room(&self) -> bool {
        match self {
            Self::Socket(frames) => frames.has_room(),
            Self::Stream { output, .. } => output.has_room(),
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        match self {
            Self::Socket(frames) => frames.queued_bytes(),
            Self::Stream { output, .. } => output.queued_bytes(),
        }
    }
}
