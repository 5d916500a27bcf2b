//! Renders refusals as Mercure clients expect them.

use axum::response::Response;
use fanfare_core::code::{Code, Outcome};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::sse;
use http::header::{ACCESS_CONTROL_EXPOSE_HEADERS, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, StatusCode};

use super::config::Config;
use super::{HUB_PATH, Version};
use crate::call::Call;
use crate::problem::{problem, with_status};
use crate::route::FailedRequest;
use crate::stream;

const EXPOSED: &str =
    "Last-Event-ID, Mercure-Last-Event-ID, Link, WWW-Authenticate, Retry-After, Fanfare-Request-Id";

/// The failure of a request. Each variant has another challenge in RFC 6750.
pub(super) enum Failure {
    NoToken(&'static str),
    SeveralTokens(Refusal),
    /// The token is valid, but does not allow the request.
    NotAllowed(Version, String),
    Refused(Refusal),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// Completes the response of a handler.
pub(super) fn respond(config: &Config, call: &Call, result: Result<Response, Failure>) -> Response {
    let mut response = result.unwrap_or_else(|failure| challenge(config, call, failure));
    let exposed = const { HeaderValue::from_static(EXPOSED) };
    response
        .headers_mut()
        .insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    response
}

fn challenge(config: &Config, call: &Call, failure: Failure) -> Response {
    let (refusal, error) = match failure {
        Failure::NoToken(why) => (Refusal::new(Code::Unauthenticated, why), None),
        Failure::SeveralTokens(refusal) => (refusal, Some("invalid_request")),
        Failure::NotAllowed(version, why) => {
            let code = match version {
                Version::V0 => Code::Unauthenticated,
                Version::V1 => Code::Forbidden,
            };
            (Refusal::new(code, why), Some("insufficient_scope"))
        }
        Failure::Refused(why) if matches!(why.code, Code::Unauthenticated | Code::TokenExpired) => {
            (why, Some("invalid_token"))
        }
        Failure::Refused(why) => return call.failed().render(render, &why),
    };
    let mut parameters = Vec::from_iter(error.map(|error| format!(" error=\"{error}\"")));
    parameters.extend(
        config
            .metadata_url()
            .map(|url| format!(" resource_metadata=\"{url}\"")),
    );
    let mut response = call.failed().render(render, &refusal);
    if let Ok(value) = format!("Bearer{}", parameters.join(",")).try_into() {
        response.headers_mut().insert(WWW_AUTHENTICATE, value);
    }
    response
}

pub(super) fn render(request: &FailedRequest<'_>, refusal: &Refusal) -> Response {
    // An EventSource never reconnects after a status other than 200.
    if refusal.is_retryable() && request.method == Method::GET && request.uri.path() == HUB_PATH {
        let detail = refusal.detail.replace(char::is_control, " ");
        let mut body = format!(": {}: {detail}\n", refusal.code.as_str()).into_bytes();
        sse::put_retry(&mut body, stream::retry_delay(request.gateway, refusal));
        return stream::response(body.into(), sse::CONTENT_TYPE);
    }
    let mut refusal = refusal.clone();
    if request.method == Method::POST && refusal.outcome == Outcome::None {
        refusal = refusal.as_publish();
    }
    // The status 503 asks for a repeat, which could store an update twice.
    match refusal.code == Code::Internal && refusal.outcome != Outcome::Unknown {
        true => with_status(&refusal, StatusCode::SERVICE_UNAVAILABLE, request.id),
        false => problem(&refusal, request.id),
    }
}
