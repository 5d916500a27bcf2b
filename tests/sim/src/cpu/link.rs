//! The distance between two hosts, as a delay for the bytes that a socket receives.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use fanfare_host::Socket;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// The bytes that may be on their way, as with a TCP window that has grown to suit a long link.
const WINDOW: usize = 4 << 20;

/// What a link adds to the latency of the network.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    pub round_trip: Duration,
    /// The most that chance adds to a round trip.
    pub jitter: Duration,
}

impl Link {
    /// Returns `socket` at the end of this link.
    pub(super) fn delay(self, socket: Arc<dyn Socket>) -> Arc<dyn Socket> {
        if (self.round_trip + self.jitter).is_zero() {
            return socket;
        }
        Arc::new(DelayedSocket {
            inner: socket,
            link: self,
            incoming: Mutex::default(),
        })
    }

    fn one_way(self) -> Duration {
        (self.round_trip + self.jitter.mul_f64(rand::random())) / 2
    }
}

#[derive(Default)]
struct Incoming {
    /// The chunks in their order, each with its time of arrival. An empty one ends the stream.
    chunks: VecDeque<(Instant, VecDeque<u8>)>,
    bytes: usize,
    has_ended: bool,
    timer: Option<Pin<Box<Sleep>>>,
}

struct DelayedSocket {
    inner: Arc<dyn Socket>,
    link: Link,
    incoming: Mutex<Incoming>,
}

impl Socket for DelayedSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut incoming = self.incoming.lock();
        while !incoming.has_ended
            && incoming.bytes < WINDOW
            && self.inner.poll_read_ready(cx)?.is_ready()
        {
            let mut buf = [0; 16 << 10];
            let count = self.inner.try_read(&mut buf)?;
            let due = Instant::now() + self.link.one_way();
            let chunk = buf[..count].to_vec();
            incoming.chunks.push_back((due, chunk.into()));
            incoming.bytes += count;
            incoming.has_ended = count == 0;
        }
        let Some(&(due, _)) = incoming.chunks.front() else {
            return Poll::Pending;
        };
        if due > Instant::now() {
            let timer = incoming.timer.insert(Box::pin(sleep_until(due)));
            ready!(timer.as_mut().poll(cx));
        }
        Poll::Ready(Ok(()))
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let (mut incoming, now) = (self.incoming.lock(), Instant::now());
        let arrived = incoming.chunks.front_mut().filter(|(due, _)| *due <= now);
        let (_, chunk) = arrived.ok_or(io::ErrorKind::WouldBlock)?;
        let count = chunk.read(buf)?;
        if count > 0 && chunk.is_empty() {
            incoming.chunks.pop_front();
        }
        incoming.bytes -= count;
        Ok(count)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.inner.try_write(buf)
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.inner.try_write_vectored(bufs)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.inner.shutdown_write()
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.inner.local_addr()
    }
}
