//! Reads and writes the JSON bodies of administrative and push requests.

use std::fmt::Display;
use std::ops::ControlFlow;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::quota::TenantName;
use fanfare_core::receipt::Refusal;
use http::{StatusCode, header};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::publish::reject_encoding;
use crate::body::{BodyError, collect};
use crate::call::Call;
use crate::problem::problem;

/// The largest body, in bytes. A subject and a full list of the longest patterns fit into it.
const MAX_BODY: usize = 64 << 10;

/// Returns the whole body of a request, or else the error response.
pub(super) async fn read(call: &Call, body: Body) -> ControlFlow<Response, Bytes> {
    if let Some(response) = reject_encoding(call) {
        return ControlFlow::Break(response);
    }
    ControlFlow::Break(match collect(call, body, MAX_BODY).await {
        Ok(body) => return ControlFlow::Continue(body),
        Err(BodyError::Refused(refusal)) => problem(&refusal, &call.context.id),
        Err(BodyError::Incomplete) => StatusCode::BAD_REQUEST.into_response(),
        Err(BodyError::TimedOut) => StatusCode::REQUEST_TIMEOUT.into_response(),
    })
}

/// Parses a body that must be a JSON object like `example`.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Refusal> {
    let text = str::from_utf8(body)
        .ok()
        .filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| invalid("body", "the body must be encoded as UTF-8"))?;
    let text = text.trim_start_matches('\u{feff}');
    if !text.trim_start().starts_with('{') {
        let why = format!("the body must be a JSON object, such as {example}");
        return Err(invalid("body", why));
    }
    serde_json::from_str(text)
        .map_err(|why| invalid("body", format!("the body is not valid: {why}")))
}

/// Parses the member `tenant`.
pub(super) fn tenant(value: &Value) -> Result<TenantName, Refusal> {
    let why = r#"`tenant` is required and must be the prefix of its topics, such as "t.acme""#;
    let text = value.as_str().ok_or_else(|| invalid("tenant", why))?;
    text.parse::<TenantName>()
        .map_err(|why| invalid("tenant", why))
}

pub(super) fn invalid(field: &str, why: impl Display) -> Refusal {
    Refusal::new(Code::InvalidArgument, why.to_string()).field(field)
}

pub(super) fn respond(body: &Value) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, format!("{body}\n")).into_response()
}
