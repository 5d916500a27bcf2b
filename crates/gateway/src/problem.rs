//! Refusals as HTTP answers: problem+json, with status and headers.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::Rng;
use fanfare_protocol::json::problem;
use http::{HeaderValue, StatusCode, header};
use http_body::Frame;

/// What a problem says of its request and of the way to its explanation.
#[derive(Clone, Debug)]
pub(crate) struct RequestId {
    /// As in the header `Fanfare-Request-Id`, which the router sets on every answer.
    pub(crate) text: String,
    /// `edge.base_path`.
    pub(crate) base: String,
}

impl RequestId {
    /// Draws one.
    pub(crate) fn new(rng: &dyn Rng, base_path: &str) -> Self {
        Self {
            text: format!("{:016x}", rng.next_u64()),
            base: base_path.to_owned(),
        }
    }
}

/// The answer for a refusal.
pub(crate) fn problem(refusal: &Refusal, id: &RequestId) -> Response {
    with_status(refusal, status_of(refusal), id)
}

pub(crate) fn status_of(refusal: &Refusal) -> StatusCode {
    StatusCode::from_u16(problem::status(refusal)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// The same under another status: 415 has no code of its own.
pub(crate) fn with_status(refusal: &Refusal, status: StatusCode, id: &RequestId) -> Response {
    let mut body = Vec::with_capacity(256);
    let RequestId { text, base } = id;
    problem::put_problem(&mut body, refusal, status.as_u16(), base, Some(text));
    body.push(b'\n');
    let headers = [
        (header::CONTENT_TYPE, problem::CONTENT_TYPE),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let mut response = (status, headers, body).into_response();
    // For the router, which counts it.
    response.extensions_mut().insert(refusal.code);
    let headers = response.headers_mut();
    if let Some(ms) = refusal.retry_after_ms {
        headers.insert(header::RETRY_AFTER, ms.div_ceil(1_000).into());
    }
    if matches!(refusal.code, Code::Unauthenticated | Code::TokenExpired) {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// The body of an answer that has none by its status: its length is not told, for it would be that of
/// the answer which the client has (RFC 9110, 8.6).
pub(crate) fn omitted_body() -> Body {
    struct Nothing;

    impl http_body::Body for Nothing {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            self: Pin<&mut Self>,
            _cx: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            Poll::Ready(None)
        }

        fn is_end_stream(&self) -> bool {
            true
        }
    }

    Body::new(Nothing)
}

/// An answer without a body: the bare statuses of the HTTP layer.
pub(crate) fn bare(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}
