//! Serves a connection with hyper: all of HTTP/2, and the HTTP/1 that the fast path declines.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::ConnectInfo;
use bytes::Bytes;
use fanfare_host::{LogThrottle, Stream};
use futures_util::future::FutureExt as _;
use http::header::{CONTENT_TYPE, TRANSFER_ENCODING};
use http::{HeaderMap, Request, Response, StatusCode, Version};
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tower::ServiceExt as _;
use tracing::{debug, warn};

use crate::close::linger;
use crate::connection::Connection;
use crate::drain;
use crate::http2::{self, SharedStreams, StreamExecutor};
use crate::limits::Limits;
use crate::preface::{Detected, detect};
use crate::service::HttpService;
use crate::stream_timeout::TimedBody;

/// Serves a connection until it closes. `buffered` holds the bytes that were already read from it.
pub(crate) async fn serve(
    name: &'static str,
    stream: &Stream,
    buffered: Bytes,
    service: impl HttpService,
    limits: Limits,
    connection: Arc<Connection>,
    warnings: &LogThrottle,
) {
    let (from, context) = (connection.from, &connection.context);
    let shared = (!limits.shared_paths.is_empty()).then(Arc::<SharedStreams>::default);
    let service = hyper::service::service_fn({
        let (shared, shared_paths) = (shared.clone(), limits.shared_paths);
        let (connection, socket) = (Arc::clone(&connection), Arc::clone(stream.socket()));
        move |mut request: Request<Incoming>| {
            connection.on_request();
            if let Some(shared) = &shared {
                let is_shared = shared_paths.contains(&request.uri().path());
                shared.takes_next.store(is_shared, Ordering::Relaxed);
            }
            if let Some(certificate) = socket.peer_certificate() {
                request.extensions_mut().insert(certificate);
            }
            respond(service.clone(), request, Arc::clone(&connection))
        }
    });
    let executor = StreamExecutor::new(&connection, shared.clone(), limits.write_timeout);
    let due = || connection.shutdown_due(limits.idle_timeout);
    let mut serving = pin!(async {
        let detected = tokio::select! { biased;
            detected = detect(stream.clone(), buffered) => detected?,
            () = due() => return Err("no request has arrived".into()),
        };
        match detected {
            Detected::Http1(stream) => {
                let http = http1_builder(&limits).serve_connection(TokioIo::new(stream), service);
                let http = pin!(http.with_upgrades());
                run(http, due(), |http| http.graceful_shutdown()).await?;
            }
            Detected::Http2(stream) => {
                connection.on_http2_preface()?;
                let io = TokioIo::new(stream);
                let http = pin!(http2_builder(&limits, executor).serve_connection(io, service));
                run(http, due(), |http| http.graceful_shutdown()).await?;
            }
        }
        Ok::<_, Box<dyn Error + Send + Sync>>(())
    });
    let result = match shared {
        Some(shared) => shared
            .task
            .clone()
            .run_with(&mut serving)
            .await
            .unwrap_or(Ok(())),
        None => serving.await,
    };
    if let Err(e) = &result {
        // An operator may be waiting for this node to join, and needs to know why it cannot.
        let rejected_peer = limits.warn_of_invalid_data && is_invalid_data(&**e);
        match rejected_peer && warnings.is_due(context.clock.now()) {
            true => warn!(listener = name, %from, error = %e, "not accepted as a node"),
            false => debug!(listener = name, %from, error = %e, "connection ended"),
        }
    }
    // The usual error is a malformed head, and the client may still be sending the rest of it.
    if result.is_err() || connection.must_linger() {
        linger(stream.clone(), context).await;
    }
}

/// Runs a connection, and shuts it down once `due` completes. HTTP/2 then sends GOAWAY, and HTTP/1.1
/// closes after the current response.
async fn run<C: Future>(
    mut http: Pin<&mut C>,
    due: impl Future<Output = ()>,
    shut_down: impl FnOnce(Pin<&mut C>),
) -> C::Output {
    tokio::select! { biased;
        result = &mut http => result,
        () = due => {
            shut_down(http.as_mut());
            http.await
        }
    }
}

/// Returns true if the error was caused by invalid data, usually an untrusted TLS certificate.
fn is_invalid_data(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::InvalidData)
}

fn http1_builder(limits: &Limits) -> conn::http1::Builder {
    let mut builder = conn::http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // This timer also runs between requests, so it serves as the idle timeout. The first head
        // has its own, shorter timeout.
        .header_read_timeout(limits.idle_timeout)
        .max_buf_size(limits.head_bytes)
        .keep_alive(true);
    builder
}

fn http2_builder(
    limits: &Limits,
    executor: StreamExecutor,
) -> conn::http2::Builder<StreamExecutor> {
    let mut builder = conn::http2::Builder::new(executor);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.http2_streams)
        .max_pending_accept_reset_streams(limits.http2_resets)
        .initial_stream_window_size(limits.http2_window)
        .initial_connection_window_size(limits.http2_connection_window)
        .max_frame_size(limits.http2_frame)
        .keep_alive_interval(Some(limits.http2_ping_after))
        .keep_alive_timeout(limits.http2_ping_timeout)
        .max_header_list_size(u32::try_from(limits.head_bytes).unwrap_or(u32::MAX));
    builder
}

async fn respond(
    service: impl HttpService,
    mut request: Request<Incoming>,
    connection: Arc<Connection>,
) -> Result<Response<ResponseBody>, Infallible> {
    let is_http1 = request.version() < Version::HTTP_2;
    let extensions = request.extensions_mut();
    extensions.insert(ConnectInfo(connection.from));
    if let Some(reset) = http2::current_stream_reset() {
        extensions.insert(reset);
    }
    let call = |request: Request<Body>| {
        if has_unsupported_coding(request.headers()) {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_IMPLEMENTED;
            return std::future::ready(Ok(response)).left_future();
        }
        service.oneshot(request).right_future()
    };
    let mut response = match &connection.drain {
        Some(body_drain) => drain::respond(body_drain, request, call).await?,
        None => call(request.map(Body::new)).await?,
    };
    // The reader of a gRPC stream may pause for long, as a backup does while its storage is slow.
    if !is_http1 && !is_grpc(response.headers()) {
        response = response.map(TimedBody::wrap);
    }
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    let reused = (is_http1 && !is_upgrade).then_some(connection);
    Ok(response.map(|body| ResponseBody { body, reused }))
}

/// Reports the end of an HTTP/1 request. hyper drops a response body in the connection's task, once
/// it has taken the last frame and before it serves the next request.
struct ResponseBody {
    body: Body,
    /// The connection, if its task may serve another request after this one.
    reused: Option<Arc<Connection>>,
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Some(connection) = &self.reused {
            connection.context.clients.end_request();
        }
    }
}

fn is_grpc(headers: &HeaderMap) -> bool {
    (headers.get(CONTENT_TYPE)).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Returns true for a transfer coding other than a single `chunked`. hyper removes only that one,
/// so the service would mistake the encoded bytes for the content (RFC 9112, 6.1).
fn has_unsupported_coding(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    let first = codings.next().map(|value| value.as_bytes().trim_ascii());
    first.is_some_and(|first| !first.eq_ignore_ascii_case(b"chunked")) || codings.next().is_some()
}
