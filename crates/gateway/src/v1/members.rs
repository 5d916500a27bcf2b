//! `GET /v1/members`: lists the members of a topic.

use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::html;
use fanfare_protocol::presence::put_html;
use fanfare_protocol::query::{BodyFormat, MembersQuery};
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};

use super::htmx::{self, Poller};
use crate::call::Call;
use crate::problem::problem;
use crate::route::{FailedRequest, Rejection, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        render_error,
        ..Route::get()
    };
    routes.add("/v1/members", route.for_console(), |call, _| list(call));
}

async fn list(call: Call) -> Result<Response, Rejection> {
    let request = MembersQuery::read(call.query(), call.header(&ACCEPT))?;
    let principal = call.authenticate(None).await?;
    let list = call
        .edge()
        .members(&principal, request.query.clone())
        .await?;
    let topic = &request.query.topic;
    let mut body = Vec::new();
    let content_type = match request.format {
        BodyFormat::Json => {
            body = list.json(topic).into_bytes();
            "application/json"
        }
        BodyFormat::Html => {
            put_html(&mut body, topic, &list);
            html::CONTENT_TYPE
        }
    };
    if let Some(follow) = request.follow {
        let url = request.url(&call.gateway().config().base_path);
        let list = std::mem::take(&mut body);
        html::put_poller(&mut body, &url, follow, Duration::ZERO, &list);
    }
    body.push(b'\n');
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, html::SECURITY_POLICY),
    ];
    Ok((headers, body).into_response())
}

fn render_error(request: &FailedRequest<'_>, refusal: &Refusal) -> Response {
    let query = MembersQuery::read(request.query(), request.accept()).ok();
    if !htmx::wants_html(request, query.as_ref().map(|query| query.format)) {
        return problem(refusal, request.id);
    }
    let poller = query.and_then(|query| {
        Some(Poller {
            url: query.url(&request.id.base),
            follow: query.follow?,
            // The error status makes htmx 2 keep the list that it is showing.
            repeats: true,
        })
    });
    htmx::error(poller, htmx::follows(request), refusal)
}
