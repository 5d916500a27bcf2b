//! Decides whether a request may reach its handler.
//!
//! A check that depends only on the bytes of the request belongs in [`run`]. A check whose result
//! can change between two identical requests belongs in [`admit`], which the shortcut of polls and
//! the gRPC services call too.

use std::net::SocketAddr;
use std::ops::ControlFlow;

use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::auth::{Client, Principal};
use fanfare_protocol::header::bearer;
use http::Method;
use http::header::{self, HeaderName, HeaderValue};

use super::context::RequestContext;
use super::host::wrong_host;
use super::origin::Origin;
use crate::problem::problem;
use crate::route::Route;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The sender of a request.
#[derive(Clone, Copy)]
pub(crate) enum Requester<'a> {
    /// A client that the handler will authenticate.
    New(&'a Client),
    /// A client that repeats a request on its connection, and is not authenticated again.
    Repeating(&'a Principal),
}

/// Admits one request, whether it came through the router, a shortcut or gRPC.
pub(crate) fn admit(edge: &Edge, requester: Requester<'_>) -> Result<(), Refusal> {
    let client = match requester {
        Requester::New(client) => client,
        Requester::Repeating(principal) => {
            edge.access().check_reusable(principal)?;
            &principal.client
        }
    };
    // The rate limit comes last. A request that a shortcut refuses goes on to the router, and must
    // not be counted twice.
    edge.limiter().admit(edge.deps().clock.now(), client)
}

/// Admits a new request, and counts its refusal in the metrics.
pub(crate) fn count(edge: &Edge, client: &Client) -> Result<(), Refusal> {
    admit(edge, Requester::New(client)).inspect_err(|_| edge.deps().metrics.requests_refused.inc())
}

/// Returns the client of a request that passes every check, or else the response.
pub(super) fn run(
    context: &RequestContext,
    route: &Route,
    request: &Request,
) -> ControlFlow<Response, Client> {
    let checked = check_source(context, route, request);
    if let Some(response) = checked.or_else(|| check_use(context, route, request)) {
        return ControlFlow::Break(response);
    }
    let edge = context.gateway.edge();
    let client = client_of(edge, route, request);
    if route.rate_limited
        && let Err(refusal) = count(edge, &client)
    {
        return ControlFlow::Break(route.refuse(&context.gateway, &context.id, request, &refusal));
    }
    ControlFlow::Continue(client)
}

/// Returns the policy for paths that have no route.
pub(super) fn unknown_route() -> Route {
    Route::allowing("OPTIONS")
}

pub(super) fn not_found(context: &RequestContext, request: &Request) -> Response {
    let route = &unknown_route();
    check_source(context, route, request).unwrap_or_else(|| {
        let refusal = Refusal::new(Code::NoRoute, "there is nothing at this path");
        refuse(context, route, request, refusal)
    })
}

/// Guards pages that have their own routing, and no rate limit.
pub(super) fn check_page(context: &RequestContext, request: &Request) -> Option<Response> {
    let allow = match request.uri().path() {
        "/" => Route::get().allow,
        _ => "GET, HEAD, POST, OPTIONS",
    };
    check_host_and_preflight(context, &Route::allowing(allow), request)
}

/// Responds to a wrong host or a preflight. Unlike the other checks, this needs no edge.
pub(super) fn check_host_and_preflight(
    context: &RequestContext,
    route: &Route,
    request: &Request,
) -> Option<Response> {
    match wrong_host(request, route, &context.gateway.config().hosts) {
        Some(refusal) => Some(problem(&refusal, &context.id)),
        None => preflight(context, route.allow, request),
    }
}

/// Responds to a wrong host or a preflight, and logs a rejected origin.
fn check_source(context: &RequestContext, route: &Route, request: &Request) -> Option<Response> {
    let gateway = &context.gateway;
    if !route.public {
        if let Some(refusal) = wrong_host(request, route, &gateway.config().hosts) {
            return Some(refuse(context, route, request, refusal));
        }
        if context.origin == Origin::Refused {
            let now = gateway.edge().deps().clock.now();
            gateway.0.rejected_origins.log(now, request.headers());
        }
    }
    preflight(context, route.allow, request)
}

fn preflight(context: &RequestContext, allow: &'static str, request: &Request) -> Option<Response> {
    let respond = || context.origin.preflight(allow, request.headers());
    (request.method() == Method::OPTIONS).then(respond)
}

/// Refuses a method that the route does not support, or that the origin may not use.
fn check_use(context: &RequestContext, route: &Route, request: &Request) -> Option<Response> {
    if !route.allows(request.method()) {
        let why = "this route does not support this method";
        let mut response = refuse(
            context,
            route,
            request,
            Refusal::new(Code::MethodNotAllowed, why),
        );
        let allow = HeaderValue::from_static(route.allow);
        response.headers_mut().insert(header::ALLOW, allow);
        return Some(response);
    }
    // Browsers send these without a preflight. CORS would hide the response from the page, but a
    // POST would still take effect, and a stream would still hold a session. A PUT or DELETE has
    // a preflight, but a proxy in front may approve that for any origin.
    let has_effect = !request.method().is_safe() || route.streaming;
    (context.origin == Origin::Refused && has_effect).then(|| {
        let why = "the page's Origin is not in `edge.allowed_origins`";
        refuse(
            context,
            route,
            request,
            Refusal::new(Code::OriginNotAllowed, why),
        )
    })
}

fn refuse(
    context: &RequestContext,
    route: &Route,
    request: &Request,
    refusal: Refusal,
) -> Response {
    context.gateway.edge().deps().metrics.requests_refused.inc();
    // A POST may be a publish, whose sender must learn that nothing was published.
    let refusal = match request.method() == Method::POST {
        true => refusal.as_publish(),
        false => refusal,
    };
    match route.renders_all_errors {
        true => route.refuse(&context.gateway, &context.id, request, &refusal),
        false => problem(&refusal, &context.id),
    }
}

/// Identifies the sender of a request. The result decides whether the limits per address apply, also
/// to the request's session and to its repetitions through a shortcut.
fn client_of(edge: &Edge, route: &Route, request: &Request) -> Client {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let headers = request.headers();
    let forwarded = headers.get_all(FORWARDED_FOR).into_iter();
    let forwarded: Vec<&str> = forwarded.filter_map(|value| value.to_str().ok()).collect();
    let agent = headers.get(header::USER_AGENT).map(HeaderValue::as_bytes);
    let peer = peer.map(|peer| peer.ip());
    let client = edge.limiter().client(peer, &forwarded, agent);
    // A dialect has secrets of its own, which the holder of a key must not be able to guess faster.
    let authorization = headers
        .get(header::AUTHORIZATION)
        .filter(|_| !route.is_dialect);
    match authorization.and_then(|value| bearer(value.as_bytes()).ok()?) {
        Some(credential) => edge.access().exempt_api_key(client, credential.expose()),
        None => client,
    }
}
