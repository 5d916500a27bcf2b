//! Finds the route of a request, and calls its handler if the middleware admits the request.
//!
//! Most paths are constants, for which one table lookup is enough. A general router would allocate
//! and clone for each of its layers and extractors, on every request.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::ready;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use fanfare_core::receipt::Refusal;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::header::{ACCEPT, CONTENT_LENGTH};
use http::{HeaderValue, Method, Uri, Version};
use http_body::Body as _;
use tower::Service;

use crate::Gateway;
use crate::call::Call;
use crate::middleware::context::RequestContext;
use crate::route::{FailedRequest, OriginRule, Rejection, RenderError, Route};
use crate::{middleware, path};

type ResponseFuture = BoxFuture<'static, Result<Response, Infallible>>;
type Handler = Box<dyn Fn(Call, Body, Reply) -> ResponseFuture + Send + Sync>;

/// The routes of the client listener, by path.
#[derive(Default)]
pub struct Routes {
    exact: HashMap<String, (Route, Handler)>,
    /// The paths with parameters. The first one that matches is used.
    templates: Vec<(Arc<str>, Route, Handler)>,
}

impl Routes {
    /// Returns each path with its methods, as listed in `Allow`.
    #[cfg(test)]
    pub(crate) fn list(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.exact
            .iter()
            .map(|(path, (route, _))| (path.as_str(), route.allow))
    }

    /// Serves one path behind the middleware, which also decides about methods. The path may have
    /// [parameters](crate::path).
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
        if path.contains('{') {
            return self.templates.push((path.into(), route, handler));
        }
        let replaced = self.exact.insert(path.to_owned(), (route, handler));
        assert!(replaced.is_none(), "two routes have the path {path}");
    }

    /// Returns the route of a path, with its template if it has parameters.
    fn find(&self, path: &str) -> Option<(&Route, &Handler, Option<&Arc<str>>)> {
        if let Some((route, handler)) = self.exact.get(path) {
            return Some((route, handler, None));
        }
        let mut all = self.templates.iter();
        let (template, route, handler) =
            all.find(|(template, ..)| path::matches(template, path))?;
        Some((route, handler, Some(template)))
    }
}

/// The tower service for every path of the client listener. Clones share their routes.
#[derive(Clone)]
pub struct HttpRouter {
    gateway: Gateway,
    routes: Arc<Routes>,
}

impl HttpRouter {
    pub(crate) fn new(gateway: Gateway, routes: Routes) -> Self {
        let routes = Arc::new(routes);
        Self { gateway, routes }
    }

    /// Handles a request. Unlike [`Service::call`], this needs no mutable reference.
    pub fn respond(&self, request: Request) -> ResponseFuture {
        let found = self.routes.find(request.uri().path());
        let origins = found.map_or(OriginRule::Edge, |(route, ..)| route.origins);
        let reply = Reply::to(&self.gateway, &request, origins);
        let response = match found {
            None => middleware::no_route(&reply.context, &request),
            Some((route, handler, template)) => {
                match middleware::check(&reply.context, route, &request) {
                    ControlFlow::Break(response) => response,
                    ControlFlow::Continue(client) => {
                        let (parts, body) = request.into_parts();
                        let call =
                            Call::new(Arc::clone(&reply.context), client, parts, template.cloned());
                        return handler(call, body, reply);
                    }
                }
            }
        };
        ready(Ok(reply.finish(response))).boxed()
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
