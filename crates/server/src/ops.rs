//! The operator's endpoint: `/healthz`, `/readyz`, `/metrics`, and the one explicit act that makes a
//! cluster. Pages of browsers reach loopback too, so a request from one is refused.

mod gate;

use std::sync::Arc;

use axum::Extension;
use axum::Json;
use axum::Router;
use axum::extract::{Query, Request, State};
use axum::middleware;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use fanfare_cluster::{Cluster, InitError};
use fanfare_edge::Operator;
use fanfare_rpc::public::Remote;
use http::{HeaderMap, StatusCode, header};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;
use tower::Service as _;

use crate::health::Health;
use crate::metrics::Exposition;

use gate::guard;
pub(crate) use gate::{Gate, host_is_local, is_local};

/// What the operator's endpoint shows and does.
pub(crate) struct Ops {
    pub(crate) health: Health,
    pub(crate) metrics: Exposition,
    pub(crate) cluster: Cluster,
    /// The node closes its endpoints: nothing is waited for any more.
    pub(crate) close: CancellationToken,
}

/// The routes; `extra` are those of a mode (`dev`).
pub(crate) fn router(ops: Arc<Ops>, extra: Router, gate: Gate) -> Router {
    let health = ops.health.clone();
    Router::new()
        .route("/metrics", get(metrics))
        .route("/cluster/init", post(init))
        .with_state(ops)
        .merge(looks(health))
        .merge(extra)
        .layer(middleware::from_fn_with_state(gate, guard))
}

/// Whether the node lives, and whether clients should be sent to it.
fn looks(health: Health) -> Router {
    Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .with_state(health)
}

/// The same while the node reads its log. Who asks for anything else waits for `later`, which has it.
pub(crate) fn early(health: Health, later: Arc<SetOnce<Router>>, gate: Gate) -> Router {
    let waits = async move |request: Request| {
        let mut router = later.wait().await.clone();
        router.call(request).await
    };
    looks(health)
        .fallback(waits)
        .layer(middleware::from_fn_with_state(gate, guard))
}

async fn ready(State(health): State<Health>) -> Response {
    match health.explain() {
        Ok(()) => "ok\n".into_response(),
        Err(why) => {
            let body = format!("not ready: {why}\n");
            (StatusCode::SERVICE_UNAVAILABLE, body).into_response()
        }
    }
}

async fn metrics(State(ops): State<Arc<Ops>>) -> Response {
    const KIND: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, KIND)], ops.metrics.text()).into_response()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InitQuery {
    shards: u32,
}

async fn init(
    State(ops): State<Arc<Ops>>,
    Query(query): Query<InitQuery>,
    remote: Option<Extension<Remote>>,
    headers: HeaderMap,
) -> Response {
    if !(1..=1024).contains(&query.shards) {
        return problem(
            StatusCode::BAD_REQUEST,
            "invalid_argument",
            "`shards` must be from 1 to 1024",
        );
    }
    let made = tokio::select! { biased;
        () = ops.close.cancelled() => Err(InitError::Stopped),
        made = ops.cluster.init(query.shards) => made,
    };
    match made {
        Ok(cluster) => {
            let agent = headers.get(header::USER_AGENT);
            let operator = Operator {
                address: remote.map(|Extension(Remote(address))| address.to_string()),
                agent: agent.and_then(|agent| Some(agent.to_str().ok()?.to_owned())),
                ..Operator::default()
            };
            let touched = format!("{} shards", query.shards);
            operator.did("cluster created", &cluster, &touched, &Ok(()));
            Json(json!({ "cluster": cluster.to_string(), "shards": query.shards })).into_response()
        }
        Err(e) => refuse_init(e),
    }
}

fn refuse_init(error: InitError) -> Response {
    let mut body = json!({ "code": "not_ready" });
    if let InitError::Member { cluster } = &error {
        body["cluster"] = json!(cluster.to_string());
    }
    body["detail"] = json!(format!("{:#}", anyhow::Error::from(error)));
    (StatusCode::CONFLICT, Json(body)).into_response()
}

fn problem(status: StatusCode, code: &str, detail: &str) -> Response {
    (status, Json(json!({ "code": code, "detail": detail }))).into_response()
}
