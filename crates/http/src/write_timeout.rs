//! Fails the writes of a socket whose peer has stopped reading. `stream_timeout` does the same for
//! an HTTP/2 stream. Sessions have their own, shorter timeout, which ends them with an error code.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_host::{Clock, PeerCertificate, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;

/// Wraps a stream so that a write fails with `TimedOut` after `timeout` without progress.
pub(crate) fn with_write_timeout(
    stream: &Stream,
    clock: Arc<dyn Clock>,
    timeout: Duration,
) -> Stream {
    Stream::new(Arc::new(WriteTimeout {
        inner: Arc::clone(stream.socket()),
        clock,
        timeout,
        timer: Mutex::new(None),
    }))
}

struct WriteTimeout {
    inner: Arc<dyn Socket>,
    clock: Arc<dyn Clock>,
    timeout: Duration,
    /// Exists only while a write is blocked, so that a healthy socket holds no timer.
    timer: Mutex<Option<BoxFuture<'static, ()>>>,
}

impl Socket for WriteTimeout {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        self.inner.try_read(buf)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ready = self.inner.poll_write_ready(cx);
        let mut slot = self.timer.lock();
        if ready.is_ready() {
            *slot = None;
            return ready;
        }
        let timer = slot.get_or_insert_with(|| self.clock.sleep(self.timeout));
        if timer.poll_unpin(cx).is_pending() {
            return Poll::Pending;
        }
        *slot = None;
        let why = "the peer has stopped reading";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)))
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.record_progress(self.inner.try_write(buf))
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.record_progress(self.inner.try_write_vectored(bufs))
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.inner.shutdown_write()
    }

    fn peer_certificate(&self) -> Option<PeerCertificate> {
        self.inner.peer_certificate()
    }
}

impl WriteTimeout {
    /// Cancels the timer if bytes were written. A writer may call `try_write` without waiting for
    /// readiness first.
    fn record_progress(&self, written: io::Result<usize>) -> io::Result<usize> {
        if written.as_ref().is_ok_and(|bytes| *bytes > 0) {
            *self.timer.lock() = None;
        }
        written
    }
}

#[cfg(test)]
mod tests;
