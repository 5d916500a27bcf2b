//! `GET /v1/history`: one page of a topic, read backwards.

use axum::response::{IntoResponse as _, Response};
use fanfare_edge::fetch::BackwardRequest;
use fanfare_protocol::history::put_body;
use fanfare_protocol::query::HistoryQuery;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

use crate::call::Call;
use crate::route::{Rejection, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::get().for_console();
    routes.add("/v1/history", route, |call, _| page(call));
}

async fn page(call: Call) -> Result<Response, Rejection> {
    let query = HistoryQuery::read(call.query())?;
    let principal = call.authenticate(None).await?;
    let request = BackwardRequest {
        topic: query.topic,
        before: query.before,
        limit: query.limit,
        min_position: None,
        exact: false,
    };
    let result = call.edge().fetch_backward(&principal, &request).await?;
    let mut body = Vec::new();
    put_body(&mut body, &request.topic, &result.page);
    body.push(b'\n');
    let headers = [
        (CONTENT_TYPE, "application/json"),
        // Even an old page changes when one of its messages is deleted.
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, body).into_response())
}
