//! Finds the route of a request, and calls its handler if the middleware admits the request.
//!
//! Every path is a constant, so one table lookup is enough. A general router would allocate and
//! clone for each of its layers and extractors, on every request.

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
use crate::middleware;
use crate::middleware::context::RequestContext;
use crate::route::{FailedRequest, Rejection, Route};

type ResponseFuture = BoxFuture<'static, Result<Response, Infallible>>;
type Handler = Box<dyn Fn(Call, Body, Reply) -> ResponseFuture + Send + Sync>;

/// The routes of the client listener, by path.
#[derive(Default)]
pub(crate) struct Routes(HashMap<String, (Route, Handler)>);

impl Routes {
    /// Returns each path with its methods, as listed in `Allow`.
    #[cfg(test)]
    pub(crate) fn list(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.0
            .iter()
            .map(|(path, (route, _))| (path.as_str(), route.allow))
    }

    /// Serves one path behind the middleware, which also decides about methods.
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
        let replaced = self.0.insert(path.to_owned(), (route, handler));
        assert!(replaced.is_none(), "two routes have the path {path}");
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
        let reply = Reply::to(&self.gateway, &request);
        let response = match self.routes.0.get(request.uri().path()) {
            None => middleware::no_route(&reply.context, &request),
            Some((route, handler)) => match middleware::check(&reply.context, route, &request) {
                ControlFlow::Break(response) => response,
                ControlFlow::Continue(client) => {
                    let (parts, body) = request.into_parts();
                    let call = Call::new(Arc::clone(&reply.context), client, parts);
                    return handler(call, body, reply);
                }
            },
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
    is_head: bool,
    version: Version,
}

impl Reply {
    fn to(gateway: &Gateway, request: &Request) -> Self {
        Self {
            context: Arc::new(RequestContext::of(gateway.clone(), request)),
            uri: request.uri().clone(),
            accept: request.headers().get(ACCEPT).cloned(),
            is_head: request.method() == Method::HEAD,
            version: request.version(),
        }
    }

    fn error(
        &self,
        render: fn(&FailedRequest<'_>, &Refusal) -> Response,
        refusal: &Refusal,
    ) -> Response {
        let failed = FailedRequest {
            gateway: &self.context.gateway,
            id: &self.context.id,
            uri: &self.uri,
            accept: self.accept.as_ref(),
        };
        render(&failed, refusal)
    }

    fn finish(&self, response: Response) -> Response {
        let mut response = self.context.finish(response);
        // The HTTP/1.1 servers state the length of a body that they send. HTTP/2 would omit that of
        // an empty one.
        if (self.is_head || self.version != Version::HTTP_11)
            && let Some(length) = response.body().size_hint().exact()
        {
            let header = response.headers_mut().entry(CONTENT_LENGTH);
            header.or_insert_with(|| length.into());
        }
        if self.is_head {
            *response.body_mut() = Body::empty();
        }
        response
    }
}
