//! The server API under `/api`: its routes, authentication and envelopes.

mod methods;
pub(super) mod params;
mod sequence;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::code::{Code, WireCode};
use fanfare_core::grant::Grants;
use fanfare_core::limit::BATCH_BYTES;
use fanfare_core::receipt::Refusal;
use fanfare_edge::admission::checkpoint;
use fanfare_edge::auth::{Principal, Validity};
use fanfare_protocol::json::strip_bom;
use futures_util::FutureExt as _;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, StatusCode};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use super::codec::to_json;
use super::config::Settings;
use super::errors::{TOO_MANY_REQUESTS, transport_status};
use super::reply;
use crate::call::Call;
use crate::messages::with_delay;
use crate::problem::{refusal_response, status_of, unauthenticated};
use crate::route::{FailedRequest, Route};
use crate::router::Routes;

/// A shorter key is refused while its address is over the limit, so that the limit slows guessing.
const UNGUESSABLE_KEY_BYTES: usize = 16;

/// The result of one command, as JSON.
type Outcome = Result<Box<RawValue>, reply::Error>;

/// An authenticated request.
struct Backend {
    settings: Arc<Settings>,
    call: Call,
    principal: Principal,
}

pub(super) fn add_routes(routes: &mut Routes, path: &str, settings: &Arc<Settings>) {
    let methods = format!("{path}/{{method}}");
    for path in [path, &methods] {
        let (route, settings) = (
            Route::backend("POST, OPTIONS", render_error),
            settings.clone(),
        );
        routes.add(path, route, move |call, body| {
            handle(settings.clone(), call, body).map(Ok)
        });
    }
}

async fn handle(settings: Arc<Settings>, call: Call, body: Body) -> Response {
    let (principal, body) = match read(&settings, &call, body).await {
        Ok(both) => both,
        Err(why) => return call.failed().render(render_error, &why),
    };
    let backend = Backend {
        settings,
        call,
        principal,
    };
    let result = backend.run(strip_bom(&body)).await;
    result.unwrap_or_else(|why| backend.call.failed().render(render_error, &why))
}

async fn read(settings: &Settings, call: &Call, body: Body) -> Result<(Principal, Bytes), Refusal> {
    let principal = authenticate(settings, call).await?;
    checkpoint().await;
    Ok((principal, crate::body::read(call, body, BATCH_BYTES).await?))
}

impl Backend {
    /// Returns true if the failure of the request's command gets an error status.
    fn reports_by_status(&self) -> bool {
        wants_status(&self.call.headers) && self.call.raw_param("method") != params::BATCH
    }

    async fn run(&self, body: &[u8]) -> Result<Response, Refusal> {
        let method = self.call.raw_param("method");
        let stream = self.call.edge().publish_stream(&self.principal);
        let begun = stream
            .begin(estimate_messages(method, body), 0, None)
            .await?;
        let commands = params::commands(method, body)?;
        let outcomes = match sequence::run(self, &commands, stream, begun).await {
            Ok(outcomes) => outcomes,
            Err(why) => {
                let mut response = render_error(&self.call.failed(), &why);
                // The refusal of each message has been counted already.
                response.extensions_mut().remove::<WireCode>();
                return Ok(response);
            }
        };
        let body = if method == params::BATCH {
            let replies = commands.iter().zip(outcomes);
            let replies = replies.map(|(command, outcome)| envelope(&command.method, outcome));
            to_json(&member("replies", &Vec::from_iter(replies)))
        } else if let [Err(error)] = &outcomes[..]
            && self.reports_by_status()
        {
            return Ok(respond(transport_status(error), to_json(error)));
        } else if let [Err(error)] = &outcomes[..]
            && error.code == u32::from(TOO_MANY_REQUESTS)
        {
            // Centrifugo has no such limit, so backends do not look for its error.
            let body = to_json(&member("error", error));
            return Ok(respond(StatusCode::TOO_MANY_REQUESTS, body));
        } else {
            let lines = outcomes.into_iter();
            let lines = lines.map(|outcome| to_json(&envelope("result", outcome)));
            // Clients parse every line, so the last one has no line feed.
            Vec::from_iter(lines).join(&b'\n')
        };
        Ok(respond(StatusCode::OK, body))
    }
}

/// Estimates how many messages a request publishes, without parsing it.
fn estimate_messages(method: &str, body: &[u8]) -> u64 {
    let count = |text: &str| memchr::memmem::find_iter(body, text).count() as u64;
    match method {
        "publish" => 1,
        // The first letter of a name may be a capital.
        _ if count("hannels\"") + count("HANNELS\"") > 0 => count(","),
        _ => count("hannel\"") + count("HANNEL\""),
    }
}

/// Authenticates a request, and counts it against its address unless it is a backend's.
async fn authenticate(settings: &Settings, call: &Call) -> Result<Principal, Refusal> {
    let (edge, client) = (call.edge(), call.client.clone());
    let in_query = key_in_query(settings, call);
    match (
        presented_key(call).or(in_query.as_deref()),
        &settings.api_key,
    ) {
        (Some(key), Some(own)) if own.equals(key.as_bytes()) => {
            if key.len() < UNGUESSABLE_KEY_BYTES {
                edge.limiter().check(edge.deps().clock.now(), &client)?;
            }
            let grants = Grants::open().into();
            let principal = edge
                .access()
                .principal(None, grants, Validity::default(), client)?;
            Ok(principal.as_backend("the Centrifugo API key"))
        }
        (Some(key), _) => {
            let native = edge.authenticate(Some(key), client).await;
            let is_backend = |one: &Principal| one.rights.key.is_some() || one.rights.grants.admin;
            if !native.as_ref().is_ok_and(is_backend) {
                call.count()?;
            }
            native.map_err(|why| {
                if why.code != Code::Unauthenticated {
                    return why;
                }
                unauthenticated(
                    "the key is not `centrifugo.api_key`, or a valid native key or token",
                )
            })
        }
        (None, None) if edge.access().is_open() => {
            call.count()?;
            edge.access().authenticate(None, client)
        }
        (None, _) => {
            call.count()?;
            Err(unauthenticated("send the key in the header `X-API-Key`"))
        }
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

/// Returns the parameter `api_key` if it is `centrifugo.api_key`. Native keys must stay out of URLs.
fn key_in_query<'a>(settings: &Settings, call: &'a Call) -> Option<Cow<'a, str>> {
    let mut pairs = form_urlencoded::parse(call.query().as_bytes());
    let (_, key) = pairs.find(|(name, _)| name == "api_key")?;
    settings
        .api_key
        .as_ref()?
        .equals(key.as_bytes())
        .then_some(key)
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

/// Returns true if the backend wants a failed command to have an error status, and no envelope.
fn wants_status(headers: &HeaderMap) -> bool {
    let mode = headers.get("x-centrifugo-error-mode");
    mode.is_some_and(|mode| mode.as_bytes().eq_ignore_ascii_case(b"transport"))
}

/// Renders the refusal of a whole request. Many backends take the status 200 for a success, and
/// cent.js ignores the status and looks only for `error`.
fn render_error(request: &FailedRequest<'_>, why: &Refusal) -> Response {
    let why = &with_delay(why.clone());
    let error = reply::Error::from(why.clone());
    let mut body = if request.headers.is_some_and(wants_status) {
        to_json(&error)
    } else if why.code == Code::Overloaded {
        // Centrifugo's error cannot say that nothing was stored, or when to try again.
        let (code, delay) = (why.code.as_str(), why.retry_after_ms);
        to_json(&serde_json::json!({"error": error, "code": code, "retry_after_ms": delay}))
    } else {
        to_json(&member("error", &error))
    };
    // A pipeline of cent.js ignores `error` too. It fails only on a line that is not JSON, such as the
    // empty one after this line feed.
    body.push(b'\n');
    refusal_response(why, respond(status_of(why), body))
}

fn respond(status: StatusCode, body: Vec<u8>) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
    ];
    (status, headers, body).into_response()
}
