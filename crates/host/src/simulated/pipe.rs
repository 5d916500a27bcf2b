//! An in-memory connection with a bounded buffer and a latency.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep};

use crate::{Socket, Stream};

/// Returns two connected streams without latency, which each buffer `capacity` bytes.
#[must_use]
pub fn pipe(capacity: usize) -> (Stream, Stream) {
    let (one, other) = End::pair(capacity, Duration::ZERO);
    (Stream::new(Arc::new(one)), Stream::new(Arc::new(other)))
}

/// The bytes that one end has written and the other has not read.
#[derive(Default)]
struct Direction {
    bytes: VecDeque<u8>,
    /// How many of the first bytes can be read.
    arrived: usize,
    /// The arrival time and the length of each later write.
    in_flight: VecDeque<(Instant, usize)>,
    timer: Option<Pin<Box<Sleep>>>,
    /// True once the writer has shut down, or either end has been closed.
    ended: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[expect(clippy::disallowed_methods, reason = "the latency is in Tokio's time")]
fn now() -> Instant {
    Instant::now()
}

fn wake(waker: &mut Option<Waker>) {
    waker.take().into_iter().for_each(Waker::wake);
}

impl Direction {
    /// Returns true if a read would return bytes or the end of the stream.
    fn is_readable(&mut self) -> bool {
        while let Some(&(due, count)) = self.in_flight.front()
            && due <= now()
        {
            self.arrived += count;
            self.in_flight.pop_front();
        }
        self.arrived > 0 || (self.ended && self.bytes.is_empty())
    }

    fn end(&mut self) {
        self.ended = true;
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

/// One end of a connection.
pub(super) struct End {
    incoming: Arc<Mutex<Direction>>,
    outgoing: Arc<Mutex<Direction>>,
    capacity: usize,
    latency: Duration,
    pub(super) address: Option<SocketAddr>,
}

impl End {
    pub(super) fn pair(capacity: usize, latency: Duration) -> (Self, Self) {
        let [one, other]: [Arc<Mutex<Direction>>; 2] = Default::default();
        let end = |incoming: &Arc<_>, outgoing: &Arc<_>| Self {
            incoming: Arc::clone(incoming),
            outgoing: Arc::clone(outgoing),
            capacity,
            latency,
            address: None,
        };
        (end(&one, &other), end(&other, &one))
    }

    /// Closes both directions. The other end can still read what was written.
    pub(super) fn close(&self) {
        self.outgoing.lock().end();
        let mut incoming = self.incoming.lock();
        incoming.bytes.clear();
        incoming.in_flight.clear();
        incoming.arrived = 0;
        incoming.end();
    }
}

impl Socket for End {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut incoming = self.incoming.lock();
        while !incoming.is_readable() {
            incoming.reader = Some(cx.waker().clone());
            let Some(&(due, _)) = incoming.in_flight.front() else {
                return Poll::Pending;
            };
            let new = || Box::pin(tokio::time::sleep_until(due));
            let timer = incoming.timer.get_or_insert_with(new);
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            ready!(timer.as_mut().poll(cx));
        }
        Poll::Ready(Ok(()))
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut incoming = self.incoming.lock();
        if !incoming.is_readable() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = buf.len().min(incoming.arrived);
        incoming.bytes.read_exact(&mut buf[..count])?;
        incoming.arrived -= count;
        wake(&mut incoming.writer);
        Ok(count)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut outgoing = self.outgoing.lock();
        if outgoing.bytes.len() >= self.capacity && !outgoing.ended {
            outgoing.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.try_write_vectored(&[io::IoSlice::new(buf)])
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        let mut outgoing = self.outgoing.lock();
        if outgoing.ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let before = outgoing.bytes.len();
        if before >= self.capacity {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        for buf in bufs {
            let free = self.capacity - outgoing.bytes.len();
            outgoing.bytes.extend(&buf[..free.min(buf.len())]);
        }
        let count = outgoing.bytes.len() - before;
        if self.latency.is_zero() {
            outgoing.arrived += count;
        } else if count > 0 {
            outgoing.in_flight.push_back((now() + self.latency, count));
        }
        wake(&mut outgoing.reader);
        Ok(count)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.outgoing.lock().end();
        Ok(())
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.address
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.close();
    }
}
