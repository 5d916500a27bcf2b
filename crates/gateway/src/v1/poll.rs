//! `GET /v1/poll`: short and long polls.

mod cache;
mod response;
mod shortcut;

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use fanfare_core::receipt::Refusal;
use fanfare_edge::fetch::FetchRequest;
use fanfare_protocol::poll::next_url;
use fanfare_protocol::query::{ReadQuery, ReadRoute};
use http::Method;
use http::header::IF_NONE_MATCH;

use super::htmx::{self, Poller};
use super::read;
use crate::call::Call;
use crate::problem::problem;
use crate::route::{FailedRequest, Rejection, Route};
use crate::router::Routes;
use cache::ResponseCache;
use response::respond;
pub use shortcut::PollShortcut;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        frequent: true,
        render_error,
        ..Route::get()
    };
    let cache = Arc::new(ResponseCache::default());
    routes.add("/v1/poll", route.for_console(), move |call, _| {
        poll(call, Arc::clone(&cache))
    });
}

async fn poll(call: Call, cache: Arc<ResponseCache>) -> Result<Response, Rejection> {
    let (gateway, edge) = (call.gateway(), call.edge());
    let (mut query, principal) = read::parse(&call, ReadRoute::Poll).await?;
    read::date_member_data(edge, &mut query);
    // HEAD neither waits nor joins.
    let head = (call.method == Method::HEAD).then(|| {
        Box::new(ReadQuery {
            wait: Duration::ZERO,
            ..query.clone()
        })
    });
    let request = FetchRequest {
        dry_run: head.is_some(),
        ..fetch_request(head.as_deref().unwrap_or(&query))
    };
    let result = edge.fetch(&principal, &request).await?;
    let mut response = respond(
        gateway,
        &cache,
        &query,
        &result,
        call.header(&IF_NONE_MATCH),
    );
    let shortcut = if head.is_some() || !query.patterns.is_empty() {
        None
    } else if query.wait.is_zero() {
        let snapshot = edge.snapshot(&principal, &request, &result);
        snapshot.map(|snapshot| PollShortcut::for_short(gateway, principal, snapshot))
    } else {
        PollShortcut::for_long(&call.context, cache, principal, query, &result)
    };
    if let Some(shortcut) = shortcut {
        response.extensions_mut().insert(shortcut);
    }
    Ok(response)
}

fn fetch_request(query: &ReadQuery) -> FetchRequest<'_> {
    FetchRequest {
        topics: read::topics(query, query.polled_since()),
        patterns: &query.patterns,
        cursor: query.cursor.as_ref(),
        limit: query.limit,
        wait: query.wait,
        joins: &query.joins.joins,
        stay: query.joins.stay,
        is_poll: true,
        ..FetchRequest::default()
    }
}

fn render_error(request: &FailedRequest<'_>, refusal: &Refusal) -> Response {
    let limits = request.gateway.limits();
    let query = ReadQuery::read(ReadRoute::Poll, request.query(), request.accept(), &limits).ok();
    if !htmx::wants_html(request, query.as_ref().map(|query| query.format)) {
        return problem(refusal, request.id);
    }
    let poller = query.and_then(|query| poller(&request.id.base, &query));
    htmx::error(poller, htmx::follows(request), refusal)
}

/// Returns the element that repeats this poll, if the query has `follow`.
fn poller(base: &str, query: &ReadQuery) -> Option<Poller> {
    let cursor = query.cursor.as_ref().map(ToString::to_string);
    Some(Poller {
        follow: query.follow?,
        url: next_url(base, query, cursor.as_deref()),
        repeats: cursor.is_some(),
    })
}
