//! `POST /v1/revoke`: an administrator invalidates all tokens that a subject has now, and removes
//! its push registrations.

use std::ops::ControlFlow;

use axum::body::Body;
use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::{Operator, token};
use fanfare_rpc::keys::NewRevocation;
use serde::Deserialize;
use serde_json::{Value, json};

use super::json_body::{self, invalid};
use crate::call::Call;
use crate::route::{Rejection, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    routes.add("/v1/revoke", Route::post().for_console(), revoke);
}

async fn revoke(call: Call, body: Body) -> Result<Response, Rejection> {
    let edge = call.edge();
    let principal = call.authenticate(None).await?;
    edge.access().check_admin(&principal)?;
    if !call.query().is_empty() {
        let why = "this route has no query parameters: send `subject` and `topics` in a JSON body";
        return Err(Refusal::new(Code::InvalidArgument, why).into());
    }
    let body = match json_body::read(&call, body).await {
        ControlFlow::Continue(body) => body,
        ControlFlow::Break(response) => return Ok(response),
    };
    let request = parse(&body)?;
    // The credential may have expired or been revoked while the body was arriving.
    edge.access().check_still_valid(&principal.rights)?;
    let request_id = call.context.id.text.clone();
    let operator = Operator::from_client(&principal.client, principal.rights, request_id);
    let mut response = json!({ "subject": request.subject });
    let revocation = edge.revoke(operator, request).await?;
    response["revoked_ms"] = revocation.revoked_ms.into();
    if let Some(ends_ms) = revocation.ends_ms {
        response["ends_ms"] = ends_ms.into();
    }
    Ok(json_body::respond(&response))
}

/// The members stay untyped, so that an error can name the one that is wrong.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members {
    #[serde(default)]
    subject: Value,
    #[serde(default)]
    topics: Value,
    #[serde(default)]
    duration: Value,
}

fn parse(body: &[u8]) -> Result<NewRevocation, Refusal> {
    let Members {
        subject,
        topics,
        duration,
    } = json_body::parse(body, r#"{"subject":"anna"}"#)?;
    let Value::String(subject) = subject else {
        let why = r#"`subject` is required and must be a string, even for a number: "17""#;
        return Err(invalid("subject", why));
    };
    let topics = match topics.is_null() {
        true => Ok(Vec::new()),
        false => token::patterns(&topics),
    };
    let topics = topics.map_err(|why| invalid("topics", format!("`topics` {why}")))?;
    let mut request = NewRevocation::new(subject);
    request.topics = topics;
    if !duration.is_null() {
        let parsed = duration
            .as_str()
            .and_then(|text| humantime::parse_duration(text).ok());
        let why = r#"`duration` must be a number with its unit, such as "10s""#;
        request.duration = Some(parsed.ok_or_else(|| invalid("duration", why))?);
    }
    Ok(request)
}

#[cfg(test)]
mod tests;
