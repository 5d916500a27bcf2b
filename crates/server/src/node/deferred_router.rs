//! A router that is replaced once during startup, so that a port can be open before its services
//! exist.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use fanfare_http::HttpService;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::SetOnce;
use tower::Service;

/// Services that are available before the others, for paths with a prefix and while a condition
/// holds.
struct Interim {
    path: &'static str,
    services: Router,
    condition: Box<dyn Fn() -> bool + Send + Sync>,
}

type ResponseFuture = BoxFuture<'static, Result<Response, Infallible>>;

/// Sends requests to a startup router until the real one is set. Clones share their state.
#[derive(Clone)]
pub(crate) struct DeferredRouter {
    early: Arc<dyn Fn(Request) -> ResponseFuture + Send + Sync>,
    interim: Arc<SetOnce<Interim>>,
    services: Arc<SetOnce<Router>>,
}

impl DeferredRouter {
    /// Builds the startup router with `early`, which receives the cell for the real router and may
    /// wait for it.
    pub(crate) fn new<S: HttpService>(early: impl FnOnce(Arc<SetOnce<Router>>) -> S) -> Self {
        let services = Arc::new(SetOnce::new());
        let early = early(Arc::clone(&services));
        Self {
            early: Arc::new(move |request| early.clone().call(request).boxed()),
            interim: Arc::default(),
            services,
        }
    }

    /// Until the real router is set, sends requests whose path starts with `path` to `services`
    /// whenever `condition` returns true.
    pub(crate) fn serve_interim(
        &self,
        path: &'static str,
        services: Router,
        condition: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let interim = Interim {
            path,
            services,
            condition: Box::new(condition),
        };
        self.interim.set(interim).ok();
    }

    /// Sets the real router. Only the first call has an effect.
    pub(crate) fn serve(&self, services: Router) {
        self.services.set(services).ok();
    }
}

impl Service<Request> for DeferredRouter {
    type Response = Response;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // A router is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let interim = || {
            let interim = self.interim.get()?;
            let applies = request.uri().path().starts_with(interim.path) && (interim.condition)();
            applies.then_some(&interim.services)
        };
        match self.services.get().or_else(interim) {
            Some(router) => router.clone().call(request).boxed(),
            None => (self.early)(request),
        }
    }
}
