//! The control API of `fanfare dev`: `GET /dev/cluster` and `POST
//! /dev/nodes/{i}/{kill,start,stop,pause,resume}`. Only its own pages and programs may use it.

use std::sync::Weak;

use axum::extract::{Path, Query, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use http::{HeaderValue, StatusCode, header};
use serde::Deserialize;

use super::{Act, Callers, Cluster, status};

/// Returns the routes, which work for as long as the cluster exists.
pub(super) fn router(cluster: Weak<Cluster>, callers: Callers) -> Router {
    Router::new()
        .route("/dev/cluster", get(cluster_status))
        .route("/dev/nodes/{node}/{act}", post(act))
        .with_state(cluster)
        .route_layer(middleware::from_fn_with_state(callers, guard))
}

/// Middleware that refuses requests from foreign pages.
async fn guard(State(callers): State<Callers>, request: Request, next: Next) -> Response {
    let origin = request.headers().get(header::ORIGIN).cloned();
    if !callers.allow(request.uri(), request.headers()) {
        let why = "origin_not_allowed: only pages and programs on this machine may do this; \
                   see `--listen` and `--allow-host` in `fanfare dev --help`\n";
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("Origin"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(origin) = origin {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    response
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StatusQuery {
    /// Comma-separated topic names.
    #[serde(default)]
    topics: String,
}

async fn cluster_status(
    State(cluster): State<Weak<Cluster>>,
    Query(query): Query<StatusQuery>,
) -> Response {
    match cluster.upgrade() {
        Some(cluster) => Json(status::collect(&cluster, &query.topics)).into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the cluster is stopping\n").into_response(),
    }
}

async fn act(
    State(cluster): State<Weak<Cluster>>,
    Path((node, act)): Path<(String, String)>,
) -> Response {
    let number: Option<usize> = node.parse().ok().filter(|n| *n > 0);
    let act = match act.as_str() {
        "kill" => Some(Act::Kill),
        "start" => Some(Act::Start),
        "stop" => Some(Act::Stop),
        "pause" => Some(Act::Pause),
        "resume" => Some(Act::Resume),
        _ => None,
    };
    let (Some(number), Some(act), Some(cluster)) = (number, act, cluster.upgrade()) else {
        let how = "POST /dev/nodes/NUMBER/kill, start, stop, pause or resume\n";
        return (StatusCode::NOT_FOUND, how).into_response();
    };
    // This needs its own thread, because the action may kill or pause the node that serves this
    // request.
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        // The action may have killed the task that waits for the result.
        drop(done.send(cluster.act(number - 1, act)));
    });
    match result.await {
        Ok(Ok(())) => "done\n".into_response(),
        Ok(Err(why)) => (StatusCode::CONFLICT, format!("{why:#}\n")).into_response(),
        Err(_) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            "the node failed to do this\n",
        )
            .into_response(),
    }
}
