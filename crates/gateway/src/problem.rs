//! Creates common refusals, and renders refusals as `application/problem+json` responses.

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
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body::Frame;

/// What an error response needs to identify its request and to link to its explanation.
#[derive(Clone, Debug)]
pub(crate) struct RequestId {
    /// The value of the `Fanfare-Request-Id` header.
    pub(crate) text: String,
    /// The value of `edge.base_path`.
    pub(crate) base: String,
}

impl RequestId {
    /// Generates a random id.
    pub(crate) fn new(rng: &dyn Rng, base_path: &str) -> Self {
        let id = rng.next_u64();
        let digit = |at: u32| char::from(b"0123456789abcdef"[(id >> (4 * at) & 15) as usize]);
        Self {
            text: (0..16).rev().map(digit).collect(),
            base: base_path.to_owned(),
        }
    }
}

pub(crate) fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::InvalidArgument, why)
}

pub(crate) fn unauthenticated(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::Unauthenticated, why)
}

/// Returns a response with room for the common headers, so that adding them does not allocate.
pub(crate) fn response(status: StatusCode, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = HeaderMap::with_capacity(12);
    response
}

/// Returns the response for a refusal.
pub(crate) fn problem(refusal: &Refusal, id: &RequestId) -> Response {
    with_status(refusal, status_of(refusal), id)
}

pub(crate) fn status_of(refusal: &Refusal) -> StatusCode {
    StatusCode::from_u16(problem::status(refusal)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Like [`problem`], for a status such as 415 that has no error code of its own.
pub(crate) fn with_status(refusal: &Refusal, status: StatusCode, id: &RequestId) -> Response {
    let mut body = Vec::with_capacity(256);
    let RequestId { text, base } = id;
    problem::put_problem(&mut body, refusal, status.as_u16(), base, Some(text));
    body.push(b'\n');
    let headers = [
        (header::CONTENT_TYPE, problem::CONTENT_TYPE),
        (header::CACHE_CONTROL, "no-store"),
    ];
    refusal_response(refusal, (status, headers, body).into_response())
}

/// Adds the headers that every format of a refusal has.
pub(crate) fn refusal_response(refusal: &Refusal, mut response: Response) -> Response {
    // The context layer counts responses by this extension.
    response.extensions_mut().insert(refusal.wire_code());
    let is_unauthorized = response.status() == StatusCode::UNAUTHORIZED;
    let headers = response.headers_mut();
    if let Some(ms) = refusal.retry_after_ms {
        headers.insert(header::RETRY_AFTER, ms.div_ceil(1_000).into());
    }
    if is_unauthorized {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Returns the body for a 204 or 304 response. It reports no length, because `Content-Length` would
/// have to be that of the client's cached response (RFC 9110, 8.6).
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
