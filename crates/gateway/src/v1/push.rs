//! `/v1/push`: the configured providers, the registration of devices, and receipts.

mod parse;

use std::future::ready;
use std::ops::ControlFlow;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::push::device::Provider;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Principal;
use http::{StatusCode, header};
use serde_json::json;

use super::json_body;
use crate::call::Call;
use crate::route::{Rejection, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    routes.add("/v1/push", Route::get(), |call, _| ready(providers(&call)));
    routes.add("/v1/push/device", Route::post(), register);
    routes.add("/v1/push/seen", Route::post(), seen);
}

fn providers(call: &Call) -> Result<Response, Rejection> {
    let mut listed = json!({});
    if let Some(providers) = call.edge().push_providers()? {
        if let Some(key) = providers.web_key() {
            listed["web"] = json!({ "key": key });
        }
        for provider in [Provider::Fcm, Provider::Apns] {
            if providers.has(provider) {
                listed[provider.as_str()] = json!({});
            }
        }
    }
    Ok(json_body::respond(&listed))
}

async fn register(call: Call, body: Body) -> Result<Response, Rejection> {
    let principal = authenticate_user(&call).await?;
    let (address, topics) = match json_body::read(&call, body).await {
        ControlFlow::Continue(body) => parse::registration(&body, call.header(&header::ORIGIN))?,
        ControlFlow::Break(response) => return Ok(response),
    };
    call.edge()
        .register_device(&principal, &call.context.id.text, &address, &topics)
        .await?;
    let topics: Vec<_> = topics.iter().map(TopicName::as_str).collect();
    let registered = json!({ "id": address.id().to_string(), "topics": topics });
    Ok(json_body::respond(&registered))
}

async fn seen(call: Call, body: Body) -> Result<Response, Rejection> {
    let principal = authenticate_user(&call).await?;
    let (topic, position) = match json_body::read(&call, body).await {
        ControlFlow::Continue(body) => parse::receipt(&body)?,
        ControlFlow::Break(response) => return Ok(response),
    };
    call.edge()
        .report_seen(&principal, &topic, position)
        .await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Makes the checks that need no body.
async fn authenticate_user(call: &Call) -> Result<Principal, Refusal> {
    let principal = call.authenticate(None).await?;
    call.edge().push_subject(&principal)?;
    if !call.query().is_empty() {
        let why = "this route has no query parameters: send a JSON body";
        return Err(Refusal::new(Code::InvalidArgument, why));
    }
    Ok(principal)
}
