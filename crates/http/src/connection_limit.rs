//! Limits the number of client connections across several listeners, and optionally per address.
//!
//! The permit is part of the socket, so a connection counts until the socket is dropped, even after
//! an upgrade or a takeover.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};

use fanfare_host::{Counter, Gauge, Listener, PeerCertificate, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The metrics of a [`ConnectionLimit`].
#[derive(Debug, Default)]
pub struct ConnectionMetrics {
    pub open: Gauge,
    pub max: Gauge,
    /// Connections that were closed because they exceeded a limit.
    pub closed: Counter,
}

/// A limit on open connections, shared by all listeners to which it is applied.
#[derive(Clone)]
pub struct ConnectionLimit {
    permits: Arc<Semaphore>,
    metrics: Arc<ConnectionMetrics>,
}

impl ConnectionLimit {
    pub fn new(max: usize, metrics: Arc<ConnectionMetrics>) -> Self {
        metrics.max.set(u64::try_from(max).unwrap_or(u64::MAX));
        let permits = Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS)));
        Self { permits, metrics }
    }

    /// Returns the permits, for other sockets that draw on the same file descriptors.
    pub fn permits(&self) -> Arc<Semaphore> {
        Arc::clone(&self.permits)
    }

    /// Wraps a listener so that it closes connections that exceed this limit or for which
    /// `admit_address` returns `None`. The guard that `admit_address` returns is dropped with the
    /// socket.
    pub fn apply<G: Send + Sync + 'static>(
        &self,
        listener: Box<dyn Listener>,
        admit_address: impl Fn(IpAddr) -> Option<G> + Send + Sync + 'static,
    ) -> Box<dyn Listener> {
        Box::new(LimitedListener {
            listener,
            limit: self.clone(),
            admit_address,
        })
    }
}

struct LimitedListener<A> {
    listener: Box<dyn Listener>,
    limit: ConnectionLimit,
    admit_address: A,
}

impl<A: Fn(IpAddr) -> Option<G>, G> LimitedListener<A> {
    fn admit(&self, from: SocketAddr) -> Option<Permit<G>> {
        let permits = self.limit.permits.clone().try_acquire_owned().ok()?;
        let address = (self.admit_address)(from.ip())?;
        self.limit.metrics.open.inc();
        Some(Permit {
            metrics: Arc::clone(&self.limit.metrics),
            _total: permits,
            _address: address,
        })
    }
}

impl<A, G> Listener for LimitedListener<A>
where
    A: Fn(IpAddr) -> Option<G> + Send + Sync + 'static,
    G: Send + Sync + 'static,
{
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            loop {
                let (stream, from) = self.listener.accept().await?;
                let Some(permit) = self.admit(from) else {
                    self.limit.metrics.closed.inc();
                    tracing::debug!(%from, "too many connections: this one is closed");
                    continue;
                };
                let inner = Arc::clone(stream.socket());
                let stream = Stream::new(Arc::new(PermittedSocket {
                    inner,
                    _permit: permit,
                }));
                return Ok((stream, from));
            }
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

struct Permit<G> {
    metrics: Arc<ConnectionMetrics>,
    _total: OwnedSemaphorePermit,
    _address: G,
}

impl<G> Drop for Permit<G> {
    fn drop(&mut self) {
        self.metrics.open.dec();
    }
}

/// A socket that holds a permit until it is dropped.
struct PermittedSocket<G> {
    inner: Arc<dyn Socket>,
    _permit: Permit<G>,
}

impl<G: Send + Sync + 'static> Socket for PermittedSocket<G> {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        self.inner.try_read(buf)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.inner.try_write(buf)
    }

    fn try_write_vectored(&self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        self.inner.try_write_vectored(bufs)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.inner.shutdown_write()
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.inner.local_addr()
    }

    fn peer_certificate(&self) -> Option<PeerCertificate> {
        self.inner.peer_certificate()
    }
}

#[cfg(test)]
mod tests;
