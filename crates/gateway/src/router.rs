//! Finds the route of a request with axum, and calls its handler if the middleware admits it.
//!
//! axum only matches paths. Its layers and extractors would allocate and clone on every request,
//! and its responses to an unknown method would bypass the middleware.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::ready;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Client;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::header::{ACCEPT, CONTENT_LENGTH};
use http::{HeaderValue, Method, Uri, Version};
use http_body::Body as _;
use tower::{Service, service_fn};

use crate::call::{Call, path_params};
use crate::middleware::context::RequestContext;
use crate::middleware::readiness::{self, HeldFor};
use crate::route::{FailedRequest, OriginRule, Rejection, RenderError, Route};
use crate::{Gateway, middleware};

type ResponseFuture = BoxFuture<'static, Result<Response, Infallible>>;
type Handler = Box<dyn Fn(Call, Body, Reply) -> ResponseFuture + Send + Sync>;

/// The routes of the client listener.
pub struct Routes {
    gateway: Gateway,
    router: Router,
    /// The [frequent](Route::frequent) routes, which `router` has too.
    frequent: Vec<Arc<Endpoint>>,
    /// The paths that the [console](Route::console) may use.
    console: Vec<String>,
    /// The paths of the dialects' health checks.
    pub(crate) health_checks: BTreeSet<String>,
    /// Each path with its methods, as listed in `Allow`.
    #[cfg(test)]
    pub(crate) list: Vec<(String, &'static str)>,
}

impl Routes {
    pub(crate) fn new(gateway: &Gateway) -> Self {
        let fallback = {
            let gateway = gateway.clone();
            service_fn(move |request| no_route(&gateway, &request))
        };
        Self {
            gateway: gateway.clone(),
            // A segment of a configured path may start with `:` or `*`, at which axum would panic.
            router: Router::new()
                .without_v07_checks()
                .fallback_service(fallback),
            frequent: Vec::new(),
            console: Vec::new(),
            health_checks: BTreeSet::new(),
            #[cfg(test)]
            list: Vec::new(),
        }
    }

    /// Serves one path behind the middleware, which also decides about methods. In the path,
    /// `{name}` is one segment, and a final `{*name}` is the rest. Neither can be empty.
    ///
    /// This panics if two paths conflict. A path from the configuration must therefore have a
    /// prefix of its own, and its braces must be percent-encoded.
    pub(crate) fn add<F>(
        &mut self,
        path: &str,
        route: Route,
        handler: impl Fn(Call, Body) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<Response, Rejection>> + Send + 'static,
    {
        let render_error = route.render_error;
        let handler: Handler = Box::new(move |call, body, reply| {
            let respond = move |result: Result<Response, Rejection>| {
                let rendered = |Rejection(refusal)| reply.error(render_error, &refusal);
                Ok(reply.finish(result.unwrap_or_else(rendered)))
            };
            handler(call, body).map(respond).boxed()
        });
        self.insert(path, route, handler);
    }

    /// This is not generic, so that axum's code is compiled once for all handlers.
    fn insert(&mut self, path: &str, route: Route, handler: Handler) {
        #[cfg(test)]
        self.list.push((path.to_owned(), route.allow));
        if route.console {
            self.console.push(path.to_owned());
        }
        let endpoint = Arc::new(Endpoint {
            gateway: self.gateway.clone(),
            path: path.into(),
            has_params: path.contains('{'),
            route,
            handler,
        });
        if endpoint.route.frequent {
            self.frequent.push(Arc::clone(&endpoint));
        }
        let service = service_fn(move |request| endpoint.respond(request));
        self.router = std::mem::take(&mut self.router).route_service(path, service);
    }
}

/// A route with its handler.
struct Endpoint {
    gateway: Gateway,
    path: Arc<str>,
    has_params: bool,
    route: Route,
    handler: Handler,
}

impl Endpoint {
    fn respond(self: &Arc<Self>, mut request: Request) -> ResponseFuture {
        // axum accepts an empty parameter in the middle of a path.
        if self.has_params
            && path_params(&self.path, request.uri().path()).any(|(_, value)| value.is_empty())
        {
            return no_route(&self.gateway, &request);
        }
        let Some(hold) = readiness::hold(&self.gateway, &self.route, &request) else {
            return self.admit(request);
        };
        let this = Arc::clone(self);
        Box::pin(async move {
            let held = HeldFor(hold.await);
            request.extensions_mut().insert(held);
            this.admit(request).await
        })
    }

    fn admit(self: &Arc<Self>, request: Request) -> ResponseFuture {
        let reply = Reply::to(&self.gateway, &request, self.route.origins);
        let client = match middleware::check(&reply.context, &self.route, &request) {
            ControlFlow::Break(response) => return ready(Ok(reply.finish(response))).boxed(),
            ControlFlow::Continue(client) => client,
        };
        let wait = || self.gateway.edge().session_wait(&client);
        let Some(wait) = self
            .route
            .opens_session(request.method())
            .then(wait)
            .flatten()
        else {
            return self.handle(request, client, reply);
        };
        let this = Arc::clone(self);
        Box::pin(async move {
            let Err(why) = wait.await else {
                return this.handle(request, client, reply).await;
            };
            let response = (this.route).refuse(&this.gateway, &reply.context.id, &request, &why);
            Ok(reply.finish(response))
        })
    }

    fn handle(&self, request: Request, client: Client, reply: Reply) -> ResponseFuture {
        let template = self.has_params.then(|| Arc::clone(&self.path));
        let (parts, body) = request.into_parts();
        let call = Call::new(Arc::clone(&reply.context), client, parts, template);
        (self.handler)(call, body, reply)
    }
}

fn no_route(gateway: &Gateway, request: &Request) -> ResponseFuture {
    let reply = Reply::to(gateway, request, OriginRule::Edge);
    let response = middleware::no_route(&reply.context, request);
    ready(Ok(reply.finish(response))).boxed()
}

/// The tower service for every path of the client listener. Clones share their routes.
#[derive(Clone)]
pub struct HttpRouter(Arc<Routes>);

impl HttpRouter {
    pub(crate) fn new(routes: Routes) -> Self {
        Self(Arc::new(routes))
    }

    /// Returns the paths that the operator's console may use.
    pub fn console_paths(&self) -> &[String] {
        &self.0.console
    }

    /// Handles a request. Unlike [`Service::call`], this needs no mutable reference.
    pub fn respond(&self, request: Request) -> ResponseFuture {
        let path = request.uri().path();
        match self.0.frequent.iter().find(|one| *one.path == *path) {
            Some(endpoint) => endpoint.respond(request),
            None => self.0.router.clone().call(request).boxed(),
        }
    }
}

impl Service<Request> for HttpRouter {
    type Response = Response;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> ResponseFuture {
        self.respond(request)
    }
}

/// What is needed to complete a response after the handler has consumed the request.
struct Reply {
    context: Arc<RequestContext>,
    uri: Uri,
    accept: Option<HeaderValue>,
    method: Method,
    version: Version,
}

impl Reply {
    fn to(gateway: &Gateway, request: &Request, origins: OriginRule) -> Self {
        Self {
            context: Arc::new(RequestContext::of(gateway.clone(), request, origins)),
            uri: request.uri().clone(),
            accept: request.headers().get(ACCEPT).cloned(),
            method: request.method().clone(),
            version: request.version(),
        }
    }

    fn error(&self, render: RenderError, refusal: &Refusal) -> Response {
        let failed = FailedRequest {
            gateway: &self.context.gateway,
            id: &self.context.id,
            method: &self.method,
            uri: &self.uri,
            accept: self.accept.as_ref(),
            headers: None,
        };
        failed.render(render, refusal)
    }

    fn finish(&self, response: Response) -> Response {
        let mut response = self.context.finish(response);
        let is_head = self.method == Method::HEAD;
        // The HTTP/1.1 servers state the length of a body that they send. HTTP/2 would omit that of
        // an empty one.
        if (is_head || self.version != Version::HTTP_11)
            && let Some(length) = response.body().size_hint().exact()
        {
            let header = response.headers_mut().entry(CONTENT_LENGTH);
            header.or_insert_with(|| length.into());
        }
        if is_head {
            *response.body_mut() = Body::empty();
        }
        response
    }
}
