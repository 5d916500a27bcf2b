//! The state of an accepted connection: its client's address, its activity and its timeouts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use fanfare_host::Clock;
use tokio::sync::Notify;

use crate::context::{ListenerContext, millis};
use crate::drain::BodyDrain;

/// Interval between checks of whether the runtime is still overloaded.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The runtime counts as overloaded if a timer fires this much later than it was due.
const OVERLOAD_DELAY: Duration = Duration::from_millis(50);
/// Maximum time by which overload extends the header timeout.
const MAX_EXTENSION: Duration = Duration::from_secs(60);

pub(crate) struct Connection {
    pub(crate) from: SocketAddr,
    /// Present if unread request bodies are drained on this connection.
    pub(crate) drain: Option<Arc<BodyDrain>>,
    pub(crate) context: Arc<ListenerContext>,
    /// Notified by a request, or by the HTTP/2 preface, because HTTP/2 clients connect long before
    /// their first request.
    started: Notify,
    http2: AtomicBool,
    /// Set once the fast path has sent a response.
    http1: AtomicBool,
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
            started: Notify::new(),
            http2: AtomicBool::new(false),
            http1: AtomicBool::new(false),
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
        self.started.notify_one();
    }

    /// Counts an HTTP/2 stream as open until the returned guard is dropped.
    pub(crate) fn open_stream(self: &Arc<Self>) -> OpenStream {
        self.streams.fetch_add(1, Ordering::Relaxed);
        OpenStream(Arc::clone(self))
    }

    /// Completes if no request arrives within `timeout`. hyper has no timer for protocol detection,
    /// or for a client that sends nothing.
    ///
    /// The timeout is extended while the runtime is overloaded. When thousands of clients connect
    /// at once, most of them are waiting for this node and would only reconnect.
    pub(crate) fn header_timeout(
        self: &Arc<Self>,
        timeout: Duration,
    ) -> impl Future<Output = ()> + Send + use<> {
        let this = Arc::clone(self);
        let deadline = Box::pin(sleep_past_overload(
            Arc::clone(&self.context.clock),
            timeout,
        ));
        async move {
            let started = tokio::select! { biased;
                () = this.started.notified() => true,
                () = deadline => false,
            };
            if started {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Completes when a connection served by hyper should shut down gracefully: the listener has
    /// stopped, or an HTTP/2 connection has had no stream for `idle`. hyper has its own idle timer
    /// for HTTP/1.1.
    pub(crate) async fn shutdown_due(&self, idle: Duration) {
        let is_idle =
            || self.http2.load(Ordering::Relaxed) && self.streams.load(Ordering::Relaxed) == 0;
        tokio::select! { biased;
            () = self.context.stop.cancelled() => {}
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

    /// Restarts the idle timeout after a response on the fast path.
    pub(crate) fn on_fast_path_response(&self) {
        self.http1.store(true, Ordering::Relaxed);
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

/// Sleeps for `timeout`, and then until a timer fires on time or `MAX_EXTENSION` has passed.
async fn sleep_past_overload(clock: Arc<dyn Clock>, timeout: Duration) {
    let mut due = clock.now().saturating_add(timeout);
    let end = due.saturating_add(MAX_EXTENSION);
    loop {
        clock.sleep_until(due).await;
        let now = clock.now();
        if now < due.saturating_add(OVERLOAD_DELAY) || now >= end {
            return;
        }
        due = now.saturating_add(RECHECK_INTERVAL);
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
