//! The state of an accepted connection: its client's address, its activity and its timeouts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use fanfare_host::Cancelled;

use crate::context::{ListenerContext, millis};
use crate::drain::BodyDrain;

pub(crate) struct Connection {
    pub(crate) from: SocketAddr,
    /// Present if unread request bodies are drained on this connection.
    pub(crate) drain: Option<Arc<BodyDrain>>,
    pub(crate) context: Arc<ListenerContext>,
    /// Set by a request, or by the HTTP/2 preface, because HTTP/2 clients connect long before
    /// their first request.
    started: AtomicBool,
    http2: AtomicBool,
    /// Set once the fast path has sent a response.
    http1: AtomicBool,
    /// Set from a response of the fast path until the next request.
    awaits_request: AtomicBool,
    /// Number of open HTTP/2 streams.
    streams: AtomicUsize,
    /// Monotonic time of the last activity, in milliseconds.
    idle_since: AtomicU64,
}

impl Connection {
    pub(crate) fn new(
        from: SocketAddr,
        context: &Arc<ListenerContext>,
        drain_bodies: bool,
    ) -> Self {
        let drain = drain_bodies.then(|| Arc::new(BodyDrain::new(Arc::clone(context))));
        Self {
            from,
            drain,
            context: Arc::clone(context),
            started: AtomicBool::new(false),
            http2: AtomicBool::new(false),
            http1: AtomicBool::new(false),
            awaits_request: AtomicBool::new(false),
            streams: AtomicUsize::new(0),
            idle_since: AtomicU64::new(millis(context.clock.now())),
        }
    }

    /// Marks the connection as HTTP/2. Fails if it has already carried an HTTP/1.1 request: hyper
    /// did not see that one, and would let a client change the protocol behind a proxy's back.
    pub(crate) fn on_http2_preface(&self) -> io::Result<()> {
        if self.http1.load(Ordering::Relaxed) {
            let why = "HTTP/2 preface after an HTTP/1.1 request";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        self.http2.store(true, Ordering::Relaxed);
        self.on_request();
        Ok(())
    }

    /// Cancels the header timeout.
    pub(crate) fn on_request(&self) {
        self.started.store(true, Ordering::Relaxed);
        self.awaits_request.store(false, Ordering::Relaxed);
    }

    /// Returns true once the header timeout no longer applies.
    pub(crate) fn has_started(&self) -> bool {
        self.started.load(Ordering::Relaxed)
    }

    /// Counts an HTTP/2 stream as open until the returned guard is dropped.
    pub(crate) fn open_stream(self: &Arc<Self>) -> OpenStream {
        self.streams.fetch_add(1, Ordering::Relaxed);
        OpenStream(Arc::clone(self))
    }

    /// Completes when a connection served by hyper should shut down gracefully: the listener has
    /// stopped, or the connection has had no request for `idle`. hyper has its own idle timer for
    /// HTTP/1.1, but does not get the connection while the input could still be the HTTP/2 preface.
    pub(crate) async fn shutdown_due(&self, idle: Duration) {
        let is_idle = || match self.http2.load(Ordering::Relaxed) {
            true => self.streams.load(Ordering::Relaxed) == 0,
            false => self.awaits_request.load(Ordering::Relaxed),
        };
        tokio::select! { biased;
            () = Cancelled::new(&self.context.stop) => {}
            () = self.idle_for(idle, is_idle) => {}
        }
    }

    /// Completes once `is_idle` holds and there has been no activity for `idle`. The future rereads
    /// the time of the last activity, so one instance serves the whole connection.
    pub(crate) async fn idle_for(&self, idle: Duration, is_idle: impl Fn() -> bool) {
        let clock = &*self.context.clock;
        loop {
            let since = match is_idle() {
                true => Duration::from_millis(self.idle_since.load(Ordering::Relaxed)),
                false => clock.now(),
            };
            let deadline = since.saturating_add(idle);
            if deadline <= clock.now() {
                return;
            }
            clock.sleep_until(deadline).await;
        }
    }

    /// Ends a request on the fast path, and restarts the idle timeout.
    pub(crate) fn on_fast_path_response(&self) {
        self.context.clients.end_request();
        self.http1.store(true, Ordering::Relaxed);
        self.awaits_request.store(true, Ordering::Relaxed);
        let now = millis(self.context.clock.now());
        self.idle_since.store(now, Ordering::Relaxed);
    }

    /// Returns true if the client may still be sending or has yet to read an HTTP/2 GOAWAY, so that
    /// closing the socket at once could lose data.
    pub(crate) fn must_linger(&self) -> bool {
        let unread = self.drain.as_ref().is_some_and(|drain| drain.unread());
        unread || self.http2.load(Ordering::Relaxed)
    }
}

/// Guard for an open HTTP/2 stream.
pub(crate) struct OpenStream(Arc<Connection>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        let now = millis(self.0.context.clock.now());
        self.0.idle_since.store(now, Ordering::Relaxed);
        self.0.streams.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
