//! Errors as HTML, for pages that poll with htmx.

use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::header::prefers_html;
use fanfare_protocol::html;
use fanfare_protocol::query::BodyFormat;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};

use crate::problem::{refusal_response, status_of};
use crate::route::FailedRequest;

/// The element with which a page retries after a temporary error.
pub(super) struct Poller {
    pub(super) url: String,
    pub(super) follow: Duration,
    /// True if the element that sent the request will send it again unless it is replaced.
    pub(super) repeats: bool,
}

/// Returns true if the error should be HTML. `format` is `None` if the query did not parse, and the
/// format is then guessed.
pub(super) fn wants_html(request: &FailedRequest<'_>, format: Option<BodyFormat>) -> bool {
    let Some(format) = format else {
        let mut pairs = request.query().split('&');
        return pairs.any(|pair| pair == "format=html")
            || request.accept().is_some_and(prefers_html);
    };
    format == BodyFormat::Html
}

/// Returns true if the query has a `follow` parameter, even an invalid one.
pub(super) fn follows(request: &FailedRequest<'_>) -> bool {
    let mut pairs = request.query().split('&');
    pairs.any(|pair| pair.starts_with("follow="))
}

pub(super) fn error(poller: Option<Poller>, follows: bool, refusal: &Refusal) -> Response {
    let mut body = Vec::new();
    // htmx 2 swaps in a response only if its status is 2xx.
    let must_swap = match poller {
        Some(poller) if refusal.is_retryable() => {
            // Unlike the end of a long poll, an error must not be retried immediately.
            html::put_poller(&mut body, &poller.url, poller.follow, Duration::ZERO, b"");
            !poller.repeats
        }
        // The error replaces the old poller, which ends the polling.
        _ => {
            html::put_error(&mut body, refusal);
            follows
        }
    };
    let status = match must_swap {
        true => StatusCode::OK,
        false => status_of(refusal),
    };
    let headers = [
        (CONTENT_TYPE, html::CONTENT_TYPE),
        (CONTENT_SECURITY_POLICY, html::SECURITY_POLICY),
        (CACHE_CONTROL, "no-store"),
    ];
    refusal_response(refusal, (status, headers, body).into_response())
}
