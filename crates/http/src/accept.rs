//! The accept loop of a listener, which serves HTTP/1.1 and HTTP/2 on one port.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::{Cancelled, Counter, Listener, LogThrottle, Stream, TaskOrigin};
use futures_util::future::{BoxFuture, FutureExt as _, OptionFuture, lazy};
use tokio::sync::Semaphore;
use tracing::{debug, info, warn};

use crate::close::{close, linger};
use crate::connection::Connection;
use crate::context::ListenerContext;
use crate::header_timeout;
use crate::http1::{self, Outcome};
use crate::hyper_server;
use crate::limits::Limits;
use crate::service::HttpService;
use crate::shortcut::PollShortcut;
use crate::write_timeout::with_write_timeout;

/// Minimum interval between two log lines of one kind that clients can cause.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before accepting again after an error.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Throttles the log lines of one listener.
struct ListenerLog {
    rejected_peers: LogThrottle,
    header_timeouts: LogThrottle,
    /// The connections that the header timeout has closed since the listener started.
    timed_out: Counter,
}

/// Accepts and serves connections until `context.stop` is cancelled, then waits until they have all
/// closed or `context.abort` is cancelled.
///
/// `name` identifies the listener in the log. `P` is the type of [`PollShortcut`] that the service
/// may attach to its responses.
pub async fn accept<S: HttpService, P: PollShortcut>(
    name: &'static str,
    listener: Box<dyn Listener>,
    service: S,
    limits: Limits,
    context: ListenerContext,
) {
    let max_connections = u32::try_from(limits.connections).unwrap_or(u32::MAX);
    let permits = Arc::new(Semaphore::new(max_connections as usize));
    let context = Arc::new(context);
    let log = Arc::new(ListenerLog {
        rejected_peers: LogThrottle::every(LOG_INTERVAL),
        header_timeouts: LogThrottle::every(LOG_INTERVAL),
        timed_out: Counter::new(),
    });
    let mut stopped = Cancelled::new(&context.stop);
    loop {
        let accepted = tokio::select! { biased;
            () = &mut stopped => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(e) => {
                // The usual cause is a lack of file descriptors, so an immediate retry would fail.
                warn!(listener = name, error = %e, "failed to accept a connection");
                context.clock.sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            debug!(listener = name, %from, "too many connections: this one is closed");
            continue;
        };
        let stream = match limits.write_timeout {
            Some(timeout) => with_write_timeout(&stream, Arc::clone(&context.clock), timeout),
            None => stream,
        };
        let connection = Arc::new(Connection::new(from, &context, limits.drain_bodies));
        let log = Arc::clone(&log);
        let service = service.clone();
        // This large future is boxed, so that a connection frees it when its socket is taken over.
        // It is created in the task, so that the connections of a burst reuse the same memory.
        let start: Box<dyn FnOnce() -> _ + Send> = Box::new(move || {
            Box::pin(serve::<S, P>(
                name, stream, service, limits, connection, log,
            ))
        });
        let whole = lazy(move |_| start()).flatten().then(OptionFuture::from);
        let origin = TaskOrigin::Connection(from.ip());
        let whole = context.clients.wrap(origin, whole.map(drop).boxed());
        let whole = Cancelled::new(&context.abort).interrupt(whole);
        context.tracker.spawn(whole.map(move |_| drop(permit)));
    }
    drop(listener);
    tokio::select! { biased;
        () = context.abort.cancelled() => {}
        // All permits are available again once the last connection has closed.
        _ = permits.acquire_many(max_connections) => {}
    }
}

/// Serves a connection until it closes. If a response takes over the socket, returns the future
/// that runs the connection from then on.
async fn serve<S: HttpService, P: PollShortcut>(
    name: &'static str,
    stream: Stream,
    service: S,
    limits: Limits,
    connection: Arc<Connection>,
    log: Arc<ListenerLog>,
) -> Option<BoxFuture<'static, ()>> {
    let serving = pin!(serve_requests::<S, P>(
        name,
        stream,
        service,
        limits,
        Arc::clone(&connection),
        &log
    ));
    let served = header_timeout::apply(&connection, limits.header_timeout, serving).await;
    served.unwrap_or_else(|| {
        let from = connection.from;
        debug!(listener = name, %from, "connection closed: no request arrived");
        log.timed_out.inc();
        if log.header_timeouts.is_due(connection.context.clock.now()) {
            let (total, timeout) = (log.timed_out.get(), limits.header_timeout);
            info!(listener = name, %from, total, ?timeout, "closing connections that sent no request in time");
        }
        None
    })
}

async fn serve_requests<S: HttpService, P: PollShortcut>(
    name: &'static str,
    stream: Stream,
    mut service: S,
    limits: Limits,
    connection: Arc<Connection>,
    log: &ListenerLog,
) -> Option<BoxFuture<'static, ()>> {
    let context = Arc::clone(&connection.context);
    let buffered = if limits.fast_path {
        let idle_timeout = limits.idle_timeout;
        match http1::serve::<S, P>(stream.clone(), &mut service, &connection, idle_timeout).await {
            Outcome::Disconnected => return None,
            Outcome::Close => {
                close(stream, &context).await;
                return None;
            }
            Outcome::Linger => {
                linger(stream, &context).await;
                return None;
            }
            Outcome::UseHyper(buffered) => buffered,
            Outcome::TakenOver(takeover) => {
                let then_close = async move {
                    takeover.await;
                    close(stream, &context).await;
                };
                return Some(then_close.boxed());
            }
        }
    } else {
        Bytes::new()
    };
    // This future is large and most connections never need it, so it is boxed.
    Box::pin(hyper_server::serve(
        name,
        &stream,
        buffered,
        service,
        limits,
        connection,
        &log.rejected_peers,
    ))
    .await;
    None
}

#[cfg(test)]
mod request_end_tests;
#[cfg(test)]
mod tests;
