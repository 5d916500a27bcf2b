//! The operator's console at `/console` on the ops port. `ops::gate` decides who may reach it.

mod assets;
mod forward;
mod overview;
mod problems;

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::middleware::map_response;
use axum::response::{Redirect, Response};
use axum::routing::{any, get};
use fanfare_gateway::HttpRouter;
use fanfare_host::Clock;
use http::HeaderValue;
use tokio_util::sync::CancellationToken;

use crate::admin::Admin;
use crate::config::Config;
use crate::health::Health;
use crate::metrics::Metrics;

/// With Trusted Types and no policy, browsers refuse every API that would parse a string as HTML.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
     img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
     frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// The console of one node. Clones share their state.
#[derive(Clone)]
pub(crate) struct Console(Arc<ConsoleState>);

struct ConsoleState {
    /// The router of the client port.
    gateway: HttpRouter,
    config: Config,
    health: Health,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    /// Cancelled when the node closes its listeners.
    close: CancellationToken,
    /// Set once the node has joined its cluster.
    admin: OnceLock<Arc<Admin>>,
}

impl Console {
    pub(crate) fn new(
        gateway: HttpRouter,
        config: &Config,
        health: Health,
        metrics: Arc<Metrics>,
        clock: Arc<dyn Clock>,
        close: CancellationToken,
    ) -> Self {
        Self(Arc::new(ConsoleState {
            gateway,
            config: config.clone(),
            health,
            metrics,
            clock,
            close,
            admin: OnceLock::new(),
        }))
    }

    /// Makes the overview show the whole cluster instead of only this node.
    pub(crate) fn start(&self, admin: Arc<Admin>) {
        self.0.admin.get_or_init(|| admin);
    }

    pub(crate) fn routes(&self) -> Router {
        // All URLs are relative, so that a proxy can serve the console below a prefix.
        Router::new()
            .route("/console", get(assets::index))
            .route("/console/", get(async || Redirect::to("../console")))
            .route("/console/assets/{*name}", get(assets::file))
            .route("/console/api/overview", get(overview::get))
            .route("/console/api/v1/{route}", any(forward::to_gateway))
            .with_state(Arc::clone(&self.0))
            .route_layer(map_response(add_security_headers))
    }
}

async fn add_security_headers(mut response: Response) -> Response {
    for (name, value) in [
        ("content-security-policy", CONTENT_SECURITY_POLICY),
        ("cache-control", "no-store"),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "no-referrer"),
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "DENY"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}
