//! The admin routes. They translate between JSON and the services that gRPC uses too.

pub(crate) mod erasure;
pub(crate) mod hooks;
mod quotas;
pub(crate) mod revocations;
mod rules;
pub(crate) mod sessions;
mod topics;

use std::net::SocketAddr;
use std::ops::ControlFlow;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use fanfare_core::receipt::Refusal;
use fanfare_protocol::query::AdminQuery;
use fanfare_rpc::public::Caller;
use http::header::{AUTHORIZATION, COOKIE};
use serde_json::Value;

use super::json_body;
use crate::AdminServices;
use crate::call::Call;
use crate::route::Rejection;
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    erasure::add_routes(routes);
    hooks::add_routes(routes);
    quotas::add_routes(routes);
    revocations::add_routes(routes);
    rules::add_routes(routes);
    sessions::add_routes(routes);
    topics::add_routes(routes);
}

/// The request of an administrator.
struct AdminCall {
    call: Call,
    body: Bytes,
    services: AdminServices,
}

impl AdminCall {
    fn query(&self, known: &[&str]) -> Result<AdminQuery<'_>, Refusal> {
        AdminQuery::read(self.call.query(), known)
    }

    /// Returns the caller for a service, which verifies the credential again. So one that has
    /// expired while the body was arriving is refused.
    fn caller(&self) -> Caller {
        let Call {
            client, context, ..
        } = &self.call;
        Caller {
            authorization: self.call.header(&AUTHORIZATION).map(str::to_owned),
            agent: client.agent.as_deref().map(str::to_owned),
            remote: client.address.map(|address| SocketAddr::new(address, 0)),
            request_id: context.id.text.clone(),
        }
    }
}

/// Runs `handler` for an administrator. Other callers are refused before their request is parsed.
async fn handle<F>(
    mut call: Call,
    body: Body,
    handler: impl FnOnce(AdminCall) -> F,
) -> Result<Response, Rejection>
where
    F: Future<Output = Result<Value, Refusal>>,
{
    // A browser sends its cookie for every script of an allowed page.
    call.headers.remove(COOKIE);
    call.authenticate(None).await?.rights.check_admin()?;
    let gateway = call.gateway();
    let services = gateway.0.admin.get().cloned();
    let services = services.ok_or_else(|| (gateway.deps().starting)())?;
    let body = match json_body::read(&call, body).await {
        ControlFlow::Continue(body) => body,
        ControlFlow::Break(response) => return Ok(response),
    };
    let result = handler(AdminCall {
        call,
        body,
        services,
    })
    .await?;
    Ok(json_body::respond(&result))
}
