//! The accept loop of every endpoint: limits, timeouts, HTTP/1.1 and HTTP/2 on one port. An endpoint hands
//! it a tower service; what is said over a connection is the service's affair.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use fanfare_edge::config::SessionLimits;
use fanfare_host::{Listener, Seldom, Stream};
use fanfare_rpc::client::ClientSettings;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::header::TRANSFER_ENCODING;
use http::{HeaderMap, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::sync::Semaphore;
use tower::{Service, ServiceExt as _};
use tracing::{debug, warn};

use crate::config::Edge;
use crate::connection::Connection;
use crate::ground::Ground;
use crate::plain::{self, Ending};
use crate::preface::watched;
use crate::rest;
use crate::stall::impatient;
use crate::streams::{self, Streams};

/// Limits of an endpoint.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Most connections at once; one more is closed at accept.
    pub(crate) connections: usize,
    /// Time from accept to a whole first request head.
    pub(crate) header_timeout: Duration,
    /// Time without a request, or with a part of its head, after which a connection is closed.
    pub(crate) idle_timeout: Duration,
    /// Longest request head, in bytes.
    pub(crate) head_bytes: usize,
    /// Streams of one HTTP/2 connection.
    pub(crate) http2_streams: u32,
    /// Streams of one that may be opened and cancelled before they are looked at. Beyond it the connection ends, with
    /// all that others have on it: a proxy's clients, or another node's.
    pub(crate) http2_resets: usize,
    /// Bytes a peer may send on an HTTP/2 stream before they are read.
    pub(crate) http2_window: u32,
    /// The same over all streams of a connection. h2 ends a connection on which half as much is lost to the heads
    /// of small frames that wait to be read: a stream of drafts that is as far ahead as it may be must stay below.
    pub(crate) http2_connection_window: u32,
    /// An HTTP/2 connection on which nothing came for so long is sent a ping.
    pub(crate) http2_ping_after: Duration,
    /// It is closed if that is not answered within so long.
    pub(crate) http2_ping_timeout: Duration,
    /// A connection whose writes make no progress for so long is closed.
    pub(crate) write_stall: Option<Duration>,
    /// What a route leaves of a request is read.
    pub(crate) reads_rest: bool,
    /// Plain requests are answered without the HTTP library.
    pub(crate) plain: bool,
}

/// Between two lines of the log about strangers.
const COMPLAINT: Duration = Duration::from_secs(60);

/// Between nodes a connection may rest for as long as it likes, or nearly.
const PEERS_IDLE: Duration = Duration::from_secs(3_600);

/// For how long a connection of a client may take nothing: a little longer than its session, which ends with a
/// code where it can.
pub(crate) fn patience(edge: &Edge) -> Duration {
    edge.write_timeout.saturating_add(Duration::from_secs(10))
}

impl Limits {
    /// For a port that anybody reaches. One connection may carry as much as all: a client that may open no
    /// more streams waits without a word, where the node would say `overloaded`.
    pub(crate) fn public(connections: usize, edge: &Edge) -> Self {
        Self {
            connections,
            header_timeout: edge.header_timeout,
            idle_timeout: edge.idle_timeout,
            head_bytes: SessionLimits::head_bytes(edge.max_topics),
            http2_streams: u32::try_from(connections).unwrap_or(u32::MAX),
            http2_resets: 1_000,
            http2_window: 256 << 10,
            http2_connection_window: 16 << 20,
            http2_ping_after: Duration::from_secs(20),
            http2_ping_timeout: Duration::from_secs(20),
            write_stall: Some(patience(edge)),
            reads_rest: true,
            plain: true,
        }
    }

    /// For the other nodes of the cluster.
    pub(crate) fn peers(connections: usize) -> Self {
        // A caller sends no ping while it receives anything. So if only its own bytes are stuck, as when TCP waits to
        // send them again, this end must notice, and as soon as the caller would.
        let caller = ClientSettings::default();
        Self {
            connections,
            header_timeout: Duration::from_secs(5),
            idle_timeout: PEERS_IDLE,
            head_bytes: 32 << 10,
            http2_streams: 4_096,
            http2_resets: 4_096,
            http2_window: 4 << 20,
            http2_connection_window: 64 << 20,
            http2_ping_after: caller.keep_alive,
            http2_ping_timeout: caller.keep_alive_timeout,
            write_stall: None,
            // They know when to stop.
            reads_rest: false,
            plain: false,
        }
    }
}

/// Accepts until stopped, then lets what is in flight end until aborted. Returns once no
/// connection is left.
pub(crate) async fn accept<S>(
    door: &'static str,
    listener: Box<dyn Listener>,
    service: S,
    limits: Limits,
    ground: Ground,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send,
{
    let places = u32::try_from(limits.connections).unwrap_or(u32::MAX);
    let room = Arc::new(Semaphore::new(places as usize));
    let ground = Arc::new(ground);
    let complaints = Arc::new(Seldom::every(COMPLAINT));
    loop {
        let accepted = tokio::select! { biased;
            () = ground.stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(e) => {
                // Out of descriptors, most often: the next attempt would fail as fast.
                warn!(door, error = %e, "cannot accept");
                ground.clock.sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Ok(permit) = room.clone().try_acquire_owned() else {
            debug!(door, %from, "too many connections: this one is closed");
            continue;
        };
        let stream = match limits.write_stall {
            Some(limit) => impatient(&stream, Arc::clone(&ground.clock), limit),
            None => stream,
        };
        let connection = Arc::new(Connection::new(from, &ground, limits.reads_rest));
        let served = serve(
            door,
            &stream,
            service.clone(),
            limits,
            connection,
            Arc::clone(&ground),
            Arc::clone(&complaints),
        );
        let (tracker, abort) = (ground.tracker.clone(), ground.abort.clone());
        ground.tracker.spawn(async move {
            if let Some(onward) = served.await {
                // What a connection needs to begin is far more than what an answer needs to go on.
                tracker.spawn(async move {
                    let _permit = permit;
                    abort.run_until_cancelled_owned(onward).await;
                });
            }
        });
    }
    drop(listener);
    tokio::select! { biased;
        () = ground.abort.cancelled() => {}
        // All are back once no connection is left.
        _ = room.acquire_many(places) => {}
    }
}

/// True if what came made no sense: TLS without a certificate that is believed, most often.
fn is_nonsense(error: &(dyn Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let found = error.downcast_ref::<io::Error>();
        if found.is_some_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Serves a connection to its end, or until its last answer goes on by itself.
fn serve<S>(
    door: &'static str,
    stream: &Stream,
    service: S,
    limits: Limits,
    connection: Arc<Connection>,
    ground: Arc<Ground>,
    complaints: Arc<Seldom>,
) -> impl Future<Output = Option<BoxFuture<'static, ()>>> + Send + use<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send,
{
    let from = connection.from;
    let silent = connection.silent(limits.header_timeout);
    let below = Arc::clone(&ground);
    let stream = stream.clone();
    let whole = async move {
        let early = if limits.plain {
            let plain = stream.clone();
            let idle = limits.idle_timeout;
            match plain::serve(plain, service.clone(), &connection, idle).await {
                Ending::Gone => return None,
                Ending::Over => {
                    rest::close(stream, &below).await;
                    return None;
                }
                Ending::Broken => {
                    rest::part(stream, &below).await;
                    return None;
                }
                Ending::Library(early) => early,
                Ending::GoesOn(onward) => {
                    return Some(
                        async move {
                            onward.await;
                            rest::close(stream, &below).await;
                        }
                        .boxed(),
                    );
                }
            }
        } else {
            Bytes::new()
        };
        // On the heap, since most connections do not need it.
        Box::pin(by_library(
            door, &stream, early, service, limits, connection, &below, complaints,
        ))
        .await;
        None
    };
    async move {
        tokio::select! { biased;
            () = ground.abort.cancelled() => debug!(door, %from, "connection closed"),
            // First, since what was asked may lie there unread.
            onward = whole => return onward,
            () = silent => debug!(door, %from, "connection closed: no request came"),
        }
        None
    }
}

/// Serves a connection by the HTTP library; `early` was read of it.
#[expect(clippy::too_many_arguments, reason = "all that a connection has")]
async fn by_library<S>(
    door: &'static str,
    stream: &Stream,
    early: Bytes,
    service: S,
    limits: Limits,
    connection: Arc<Connection>,
    ground: &Ground,
    complaints: Arc<Seldom>,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send,
{
    let from = connection.from;
    let begins = Arc::clone(&connection);
    let stream = watched(stream, early, move || begins.speaks_http2());
    let asked = Arc::clone(&connection);
    let other = Arc::clone(stream.socket());
    let answers = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        asked.begin();
        if let Some(shown) = other.shown() {
            request.extensions_mut().insert(shown);
        }
        answer(service.clone(), request, Arc::clone(&asked))
    });
    let builder = builder(&limits, Streams::of(&connection));
    let io = TokioIo::new(stream.clone());
    let http = builder
        .serve_connection_with_upgrades(io, answers)
        .into_owned();
    let mut http = std::pin::pin!(http);
    let ended = tokio::select! { biased;
        ended = &mut http => ended,
        () = connection.retired(limits.idle_timeout) => {
            // HTTP/2 says GOAWAY, HTTP/1.1 closes after the answer it is at.
            http.as_mut().graceful_shutdown();
            http.await
        }
    };
    if let Err(e) = &ended {
        // Other nodes do not come with nonsense: its operator may wait for one that is not let in.
        let stranger = limits.write_stall.is_none() && is_nonsense(&**e);
        match stranger && complaints.is_due(ground.clock.now()) {
            true => warn!(door, %from, error = %e, "not accepted as a node"),
            false => debug!(door, %from, error = %e, "connection ended"),
        }
    }
    // An error: a head that made no sense, most often, and there may be more of it.
    if ended.is_err() || connection.is_spoken_on() {
        rest::part(stream, ground).await;
    }
}

fn builder(limits: &Limits, streams: Streams) -> auto::Builder<Streams> {
    let mut builder = auto::Builder::new(streams);
    builder
        .http1()
        .timer(TokioTimer::new())
        // Runs between requests too, so it is the idle limit; the first head has its own.
        .header_read_timeout(limits.idle_timeout)
        .max_buf_size(limits.head_bytes)
        .keep_alive(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.http2_streams)
        .max_pending_accept_reset_streams(limits.http2_resets)
        .initial_stream_window_size(limits.http2_window)
        .initial_connection_window_size(limits.http2_connection_window)
        .keep_alive_interval(Some(limits.http2_ping_after))
        .keep_alive_timeout(limits.http2_ping_timeout)
        .max_header_list_size(u32::try_from(limits.head_bytes).unwrap_or(u32::MAX));
    builder
}

async fn answer<S>(
    service: S,
    mut request: Request<Incoming>,
    connection: Arc<Connection>,
) -> Result<Response<Body>, Infallible>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let extensions = request.extensions_mut();
    extensions.insert(axum::extract::ConnectInfo(connection.from));
    if let Some(cut) = streams::cut() {
        extensions.insert(cut);
    }
    let respond = |request: Request<Body>| {
        if has_unsupported_coding(request.headers()) {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_IMPLEMENTED;
            return std::future::ready(Ok(response)).left_future();
        }
        service.oneshot(request).right_future()
    };
    match &connection.remains {
        Some(remains) => rest::answered(remains, request, respond).await,
        None => respond(request.map(Body::new)).await,
    }
}

/// True for a transfer coding other than a single `chunked`. hyper removes only that one, so the service would take the
/// encoded bytes for the content (RFC 9112, 6.1).
fn has_unsupported_coding(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    let first = codings.next().map(|value| value.as_bytes().trim_ascii());
    first.is_some_and(|first| !first.eq_ignore_ascii_case(b"chunked")) || codings.next().is_some()
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
