//! Tells HTTP/2 from HTTP/1 by the connection preface, before any request arrives. This exempts gRPC
//! clients, which connect long before their first call, from the header timeout.
//!
//! hyper-util's own detection rejects a preface that arrives in parts, and accepts one after an
//! empty line.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes};
use fanfare_host::{PeerCertificate, Socket, Stream};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;

/// The first bytes that an HTTP/2 client sends (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The size of hyper's own first read, so that a request head needs no further read.
const FIRST_READ_BYTES: usize = 8 << 10;

/// A connection whose protocol is known. Its stream still yields every byte of the input.
pub(crate) enum Detected {
    Http1(Stream),
    Http2(Stream),
}

/// Reads until the input is the preface, or cannot become it. `buffered` holds the bytes that were
/// already read from the stream.
pub(crate) async fn detect(mut stream: Stream, mut buffered: Bytes) -> io::Result<Detected> {
    while buffered.len() < PREFACE.len() && PREFACE.starts_with(&buffered) {
        let mut input = Vec::with_capacity(FIRST_READ_BYTES);
        input.extend_from_slice(&buffered);
        if stream.read_buf(&mut input).await? == 0 {
            break;
        }
        buffered = input.into();
    }
    let is_http2 = buffered.starts_with(PREFACE);
    let stream = Stream::new(Arc::new(Rewound {
        inner: Arc::clone(stream.socket()),
        has_buffered: AtomicBool::new(!buffered.is_empty()),
        buffered: Mutex::new(buffered),
    }));
    Ok(match is_http2 {
        true => Detected::Http2(stream),
        false => Detected::Http1(stream),
    })
}

/// A socket that first yields the bytes that were already read from it.
struct Rewound {
    inner: Arc<dyn Socket>,
    has_buffered: AtomicBool,
    buffered: Mutex<Bytes>,
}

impl Rewound {
    fn read_buffered(&self, buf: &mut [u8]) -> usize {
        let mut buffered = self.buffered.lock();
        let count = buffered.len().min(buf.len());
        buffered.split_to(count).copy_to_slice(&mut buf[..count]);
        self.has_buffered
            .store(!buffered.is_empty(), Ordering::Relaxed);
        count
    }
}

impl Socket for Rewound {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_buffered.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        self.inner.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        match self.has_buffered.load(Ordering::Relaxed) {
            true => Ok(self.read_buffered(buf)),
            false => self.inner.try_read(buf),
        }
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
