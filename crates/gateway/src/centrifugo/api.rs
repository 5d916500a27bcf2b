//! The server API under `/api`: its routes, authentication and envelopes.

mod methods;
pub(super) mod params;
mod sequence;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::grant::Grants;
use fanfare_core::limit::BATCH_BYTES;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::{Principal, Validity};
use fanfare_protocol::json::strip_bom;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderName, StatusCode};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use super::codec::to_json;
use super::config::Settings;
use super::errors::unauthenticated;
use super::reply;
use crate::call::Call;
use crate::problem::{refusal_response, status_of};
use crate::route::{FailedRequest, Rejection, Route};
use crate::router::Routes;

/// The result of one command, as JSON.
type Outcome = Result<Box<RawValue>, reply::Error>;

/// An authenticated request.
struct Backend {
    settings: Arc<Settings>,
    call: Call,
    principal: Principal,
}

pub(super) fn add_routes(routes: &mut Routes, settings: &Arc<Settings>) {
    for path in ["/api", "/api/{method}"] {
        let (route, settings) = (
            Route::dialect("POST, OPTIONS", render_error),
            settings.clone(),
        );
        routes.add(path, route, move |call, body| {
            handle(settings.clone(), call, body)
        });
    }
}

async fn handle(settings: Arc<Settings>, call: Call, body: Body) -> Result<Response, Rejection> {
    let principal = authenticate(&settings, &call).await?;
    let body = crate::body::read(&call, body, BATCH_BYTES).await?;
    let backend = Backend {
        settings,
        call,
        principal,
    };
    let method = backend.call.raw_param("method");
    let commands = params::commands(method, strip_bom(&body))?;
    let outcomes = sequence::run(&backend, &commands).await.into_iter();
    let body = if method == params::BATCH {
        let replies = commands.iter().zip(outcomes);
        let replies = replies.map(|(command, outcome)| envelope(&command.method, outcome));
        to_json(&member("replies", &Vec::from_iter(replies)))
    } else {
        // Clients parse every line, so the last one has no line feed.
        Vec::from_iter(outcomes.map(|outcome| to_json(&envelope("result", outcome)))).join(&b'\n')
    };
    Ok(respond(StatusCode::OK, body))
}

async fn authenticate(settings: &Settings, call: &Call) -> Result<Principal, Refusal> {
    let (edge, client) = (call.edge(), call.client.clone());
    match (presented_key(call), &settings.api_key) {
        (Some(key), Some(own)) if own.equals(key.as_bytes()) => {
            edge.access()
                .principal(None, Grants::open().into(), Validity::default(), client)
        }
        (Some(key), _) => edge.authenticate(Some(key), client).await.map_err(|why| {
            match why.code == Code::Unauthenticated {
                true => unauthenticated(
                    "the key is not `centrifugo.api_key`, or a valid native key or token",
                ),
                false => why,
            }
        }),
        (None, None) if edge.access().is_open() => edge.access().authenticate(None, client),
        (None, _) => Err(unauthenticated("send the key in the header `X-API-Key`")),
    }
}

fn presented_key(call: &Call) -> Option<&str> {
    let authorization = || {
        let (scheme, key) = call.header(&AUTHORIZATION)?.split_once(' ')?;
        scheme
            .eq_ignore_ascii_case("apikey")
            .then(|| key.trim_start())
    };
    let header = call.header(&HeaderName::from_static("x-api-key"));
    header.filter(|key| !key.is_empty()).or_else(authorization)
}

fn json(value: &impl Serialize) -> Box<RawValue> {
    to_raw_value(value).expect("results consist of plain JSON values")
}

/// Returns an object with one member.
fn member(name: &str, value: &impl Serialize) -> Box<RawValue> {
    json(&BTreeMap::from([(name, value)]))
}

/// Returns an object that has the result under `name`, or else the error.
fn envelope(name: &str, outcome: Outcome) -> Box<RawValue> {
    match outcome {
        Ok(result) => member(name, &result),
        Err(error) => member("error", &error),
    }
}

/// The SDKs read an error's code only if the status is 200.
fn render_error(_: &FailedRequest<'_>, why: &Refusal) -> Response {
    let has_status = matches!(
        why.code,
        Code::Unauthenticated
            | Code::TokenExpired
            | Code::MethodNotAllowed
            | Code::OriginNotAllowed
    );
    let status = if has_status {
        status_of(why)
    } else {
        StatusCode::OK
    };
    let body = member("error", &reply::Error::from(why.clone()));
    refusal_response(why, respond(status, to_json(&body)))
}

fn respond(status: StatusCode, body: Vec<u8>) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
    ];
    (status, headers, body).into_response()
}
