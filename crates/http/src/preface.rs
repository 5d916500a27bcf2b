//! Detects HTTP/2 by its connection preface, before any request arrives. This exempts gRPC clients,
//! which connect long before their first call, from the header timeout.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes};
use fanfare_host::{PeerCertificate, Socket, Stream};
use parking_lot::Mutex;

/// The first bytes that an HTTP/2 client sends (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The value of `seen` once the preface has been read completely or has been ruled out.
const DECIDED: usize = usize::MAX;

/// Wraps a stream so that it first yields `buffered`, and calls `on_preface` if its input starts
/// with the HTTP/2 preface. An error from `on_preface` fails the read.
pub(crate) fn detect_preface(
    stream: &Stream,
    buffered: Bytes,
    on_preface: impl Fn() -> io::Result<()> + Send + Sync + 'static,
) -> Stream {
    Stream::new(Arc::new(PrefaceDetector {
        inner: Arc::clone(stream.socket()),
        has_buffered: AtomicBool::new(!buffered.is_empty()),
        buffered: Mutex::new(buffered),
        seen: AtomicUsize::new(0),
        on_preface,
    }))
}

struct PrefaceDetector<F> {
    inner: Arc<dyn Socket>,
    has_buffered: AtomicBool,
    buffered: Mutex<Bytes>,
    /// Number of preface bytes read so far.
    seen: AtomicUsize,
    on_preface: F,
}

impl<F: Fn() -> io::Result<()> + Send + Sync + 'static> PrefaceDetector<F> {
    fn read_buffered(&self, buf: &mut [u8]) -> usize {
        let mut buffered = self.buffered.lock();
        let count = buffered.len().min(buf.len());
        buffered.split_to(count).copy_to_slice(&mut buf[..count]);
        self.has_buffered
            .store(!buffered.is_empty(), Ordering::Relaxed);
        count
    }

    fn inspect(&self, read: &[u8]) -> io::Result<()> {
        let seen = self.seen.load(Ordering::Relaxed);
        let Some(remaining) = PREFACE.get(seen..).filter(|_| !read.is_empty()) else {
            return Ok(());
        };
        let count = read.len().min(remaining.len());
        let complete = count == remaining.len();
        let matches = read[..count] == remaining[..count];
        let seen = if matches && !complete {
            seen + count
        } else {
            DECIDED
        };
        self.seen.store(seen, Ordering::Relaxed);
        if matches && complete {
            (self.on_preface)()?;
        }
        Ok(())
    }
}

impl<F: Fn() -> io::Result<()> + Send + Sync + 'static> Socket for PrefaceDetector<F> {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_buffered.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        self.inner.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let read = match self.has_buffered.load(Ordering::Relaxed) {
            true => self.read_buffered(buf),
            false => self.inner.try_read(buf)?,
        };
        self.inspect(&buf[..read])?;
        Ok(read)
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

    fn peer_certificate(&self) -> Option<PeerCertificate> {
        self.inner.peer_certificate()
    }
}
