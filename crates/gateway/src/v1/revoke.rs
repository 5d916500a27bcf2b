//! `POST /v1/revoke`: an administrator invalidates all tokens that a subject or a tenant has now,
//! and removes its push registrations.

use std::ops::ControlFlow;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::{Operator, token};
use fanfare_rpc::keys::NewRevocation;
use fanfare_rpc::tenants::TenantRevocation;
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
        let why = "this route has no query parameters: send `subject` or `tenant` in a JSON body";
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
    let operator = Operator::from_client(edge, &principal.client, principal.rights, request_id);
    let (mut response, revocation) = match request {
        Request::Subject(request) => {
            let response = json!({ "subject": request.subject });
            (response, edge.revoke(operator, request).await?)
        }
        Request::Tenant(request) => {
            let response = json!({ "tenant": request.tenant.as_str() });
            let revoked = Box::pin(edge.revoke_tenant(&operator, request));
            (response, revoked.await?)
        }
    };
    response["revoked_ms"] = revocation.revoked_ms.into();
    if let Some(ends_ms) = revocation.ends_ms {
        response["ends_ms"] = ends_ms.into();
    }
    Ok(json_body::respond(&response))
}

#[derive(Debug, PartialEq, Eq)]
enum Request {
    Subject(NewRevocation),
    Tenant(TenantRevocation),
}

/// The members stay untyped, so that an error can name the one that is wrong.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members {
    #[serde(default)]
    subject: Value,
    #[serde(default)]
    tenant: Value,
    #[serde(default)]
    topics: Value,
    #[serde(default)]
    duration: Value,
}

fn parse(body: &[u8]) -> Result<Request, Refusal> {
    let Members {
        subject,
        tenant,
        topics,
        duration,
    } = json_body::parse(body, r#"{"subject":"anna"}"#)?;
    if !tenant.is_null() {
        if !subject.is_null() || !topics.is_null() {
            let why =
                "`tenant` stands for all of its users and topics: leave out `subject` and `topics`";
            return Err(invalid("tenant", why));
        }
        let mut request = TenantRevocation::new(json_body::tenant(&tenant)?);
        request.duration = parse_duration(&duration)?;
        return Ok(Request::Tenant(request));
    }
    let Value::String(subject) = subject else {
        let why = r#"without `tenant`, `subject` is required and must be a string, even for a number: "17""#;
        return Err(invalid("subject", why));
    };
    let mut request = NewRevocation::new(subject);
    if !topics.is_null() {
        let parsed = token::patterns(&topics);
        request.topics = parsed.map_err(|why| invalid("topics", format!("`topics` {why}")))?;
    }
    request.duration = parse_duration(&duration)?;
    Ok(Request::Subject(request))
}

fn parse_duration(value: &Value) -> Result<Option<Duration>, Refusal> {
    if value.is_null() {
        return Ok(None);
    }
    let parsed = (value.as_str()).and_then(|text| crate::duration::parse(text).ok());
    let why = r#"`duration` must be a number with its unit, such as "10s""#;
    parsed.map(Some).ok_or_else(|| invalid("duration", why))
}

#[cfg(test)]
mod tests;
