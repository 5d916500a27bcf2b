//! From a request to its route: guards, credentials, query, and the headers of every answer.

use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::{ConnectInfo, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_host::Rng;
use fanfare_http::ResponseChannel;
use fanfare_protocol::header::prefers_html;
use fanfare_protocol::limit::Limits;
use fanfare_protocol::query::{BodyFormat, MembersQuery, ReadQuery, ReadRoute};
use http::header::{self, HeaderName, HeaderValue};
use http::{Method, Request};

use crate::cors::{Origin, wrong_host};
use crate::problem::{RequestId, problem};
use crate::routes::{HOME, Route, explain};
use crate::state::EdgeState;
use crate::transport;
use crate::transport::poll::{Again, Polled, Poller};
use crate::{batch, presence, single};

mod asked;
pub(crate) mod call;
mod early;
mod follow_up;
mod revoke;
use asked::Asked;
use call::{Call, Front};
pub use early::{Missing, early};
use follow_up::FollowUp;
pub use follow_up::Shortcut;

/// Where a connection comes from, as the edge sees it.
const SEEN_FROM: HeaderName = HeaderName::from_static("fanfare-seen-from");

/// Answers every request of the edge listener.
pub(crate) async fn serve(State(front): State<Front>, request: Request<Body>) -> Response {
    let asked = Asked::new(&front, &request);
    let response = guarded(&front, request, &asked.id, &asked.origin).await;
    if let Some(code) = response.extensions().get::<Code>() {
        front.state.deps.metrics.refusals.note(*code);
    }
    let mut response = asked.answered(&front.state.config.origins, response);
    if let Some(polled) = response.extensions_mut().remove::<Polled>() {
        let follow_up = FollowUp::new(&front, asked.origin, polled);
        response.extensions_mut().insert(Shortcut::FollowUp(follow_up));
    } else if let Some(again) = response.extensions_mut().remove::<Again>() {
        response.extensions_mut().insert(Shortcut::Again(again));
    }
    response
}

/// Answers for a path of a mode (`dev`), which is guarded and dressed like all others.
pub(crate) async fn page(
    State(front): State<Front>,
    request: Request<Body>,
    next: Next,
) -> Response {
    let asked = Asked::new(&front, &request);
    let response = if let Some(wrong) = wrong_host(&request, &front.state.config.hosts) {
        problem(&wrong, &asked.id)
    } else if request.method() == Method::OPTIONS {
        let route = Route::of(request.uri().path());
        let allow = route.map_or("GET, HEAD, POST, OPTIONS", Route::allow);
        asked.origin.preflight(allow, request.headers())
    } else {
        next.run(request).await
    };
    asked.answered(&front.state.config.origins, response)
}

/// Asks what may be asked before a route knows of the request: host, method, origin.
async fn guarded(
    front: &Front,
    request: Request<Body>,
    id: &RequestId,
    origin: &Origin,
) -> Response {
    let route = Route::of(request.uri().path());
    let posted = request.method() == Method::POST;
    let refuse = |refusal: Refusal| {
        front.state.deps.metrics.requests_refused.inc();
        problem(
            &if posted {
                refusal.as_publish()
            } else {
                refusal
            },
            id,
        )
    };
    // What is the same for everybody needs no guard: monitors name a host of their own there.
    let fixed = matches!(
        route,
        Some(Route::Home | Route::Ready | Route::Error(_) | Route::Script(_))
    );
    let wrong = wrong_host(&request, &front.state.config.hosts);
    if let Some(wrong) = wrong.filter(|_| !fixed) {
        return refuse(wrong);
    }
    if *origin == Origin::Refused && !fixed {
        let now = front.state.deps.clock.now();
        front.state.strangers.on_refused(now, request.headers());
    }
    if request.method() == Method::OPTIONS {
        let allow = route.map_or("OPTIONS", Route::allow);
        return origin.preflight(allow, request.headers());
    }
    let Some(route) = route else {
        let why = "there is nothing at this path";
        return refuse(Refusal::new(Code::NoRoute, why));
    };
    if !route.takes(request.method()) {
        let why = "this route does not support this method";
        let mut response = refuse(Refusal::new(Code::MethodNotAllowed, why));
        let allow = HeaderValue::from_static(route.allow());
        response.headers_mut().insert(header::ALLOW, allow);
        return response;
    }
    // A browser's page may send both without asking first; a stream would be held for a page that
    // cannot read it, as it can read no other answer.
    let streams = matches!(route, Route::Ws | Route::Sse | Route::Tail);
    if *origin == Origin::Refused && (posted || streams) {
        let why = "the page's Origin is not in `edge.allowed_origins`";
        return refuse(Refusal::new(Code::OriginNotAllowed, why));
    }
    routed(front, route, request, id, origin).await
}

async fn routed(
    front: &Front,
    route: Route,
    request: Request<Body>,
    id: &RequestId,
    origin: &Origin,
) -> Response {
    if route == Route::Ready {
        // Never refused for its number, by which all clients would lose this node.
        return ready::answer(&front.state.deps);
    }
    let from = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let from = from.map(|from| from.0);
    let peer = from.map(|from| from.ip());
    let way = ResponseChannel::from_request(&request);
    let EdgeState { deps, limiter, .. } = &*front.state;
    let call = Call {
        front,
        client: limiter.client(peer, request.headers()),
        query: request.uri().query().unwrap_or("").to_owned(),
        method: request.method().clone(),
        headers: request.headers().clone(),
        trusted: origin.trusted(request.headers()),
    };
    if let Err(refusal) = limiter.admit(deps.clock.now(), &call.client) {
        deps.metrics.requests_refused.inc();
        return refused(&call, route, refusal, id);
    }
    let sessions = &front.sessions;
    let answer = async {
        Ok::<Response, Refusal>(match route {
            Route::Home => {
                call.bearer(None).await?;
                text("text/html; charset=utf-8", HOME)
            }
            Route::Error(code) => {
                call.bearer(None).await?;
                let mut page = text("text/plain; charset=utf-8", explain(code));
                // By it who asks sees whether anything lies between.
                let from = from.and_then(|from| HeaderValue::from_str(&from.to_string()).ok());
                let seen = from.map(|from| (SEEN_FROM, from));
                page.headers_mut().extend(seen);
                page
            }
            Route::Ready => ready::answer(deps),
            Route::Script(script) => script.answer(call.text(&header::IF_NONE_MATCH)),
            Route::Publish => single::publish(&call, request.into_body(), id).await,
            Route::Batch => batch::publish(&call, request.into_body(), id).await,
            Route::Revoke => revoke::serve(&call, request.into_body(), id).await?,
            Route::Ws => {
                let opening = call.reader(ReadRoute::Ws).await;
                transport::ws::serve(sessions, request, &call.client, opening)?
            }
            Route::Sse => {
                let (query, bearer) = call.reader(ReadRoute::Sse).await?;
                transport::sse::serve(sessions, query, bearer, way).await?
            }
            Route::Tail => {
                let (query, bearer) = call.reader(ReadRoute::Tail).await?;
                transport::tail::serve(sessions, query, bearer, way).await?
            }
            Route::Poll => {
                let judged = front.state.access.seen();
                let (query, bearer) = call.reader(ReadRoute::Poll).await?;
                let seen = call.text(&header::IF_NONE_MATCH);
                let head = call.method == Method::HEAD;
                transport::poll::serve(sessions, query, bearer, judged, seen, head).await?
            }
            Route::Members => {
                let asked = MembersQuery::read(&call.query, call.text(&header::ACCEPT))?;
                presence::list::serve(sessions, &asked, &call.bearer(None).await?).await?
            }
        })
    };
    let answer = answer.await;
    answer.unwrap_or_else(|refusal| refused(&call, route, refusal, id))
}

fn refused(call: &Call<'_>, route: Route, refusal: Refusal, id: &RequestId) -> Response {
    let asked = Refused {
        rng: &*call.front.state.deps.rng,
        query: &call.query,
        accept: call.text(&header::ACCEPT),
        limits: call.limits(),
    };
    asked.answer(route, refusal, id)
}

/// A request whose refusal depends on what it asked for.
struct Refused<'a> {
    rng: &'a dyn Rng,
    query: &'a str,
    accept: Option<&'a str>,
    limits: Limits,
}

impl Refused<'_> {
    /// A refusal as the route tells it: SSE keeps its browser trying, a poll may be HTML, a publish
    /// says what became of it.
    fn answer(&self, route: Route, refusal: Refusal, id: &RequestId) -> Response {
        match route {
            Route::Publish | Route::Batch => problem(&single::of_publish(refusal), id),
            Route::Sse => {
                transport::sse::refused(self.rng, &refusal).unwrap_or_else(|| problem(&refusal, id))
            }
            Route::Poll => self.of_poll(&refusal, id),
            Route::Members => self.of_members(&refusal, id),
            Route::Ws => transport::ws::refused(&refusal, id),
            Route::Home
            | Route::Ready
            | Route::Error(_)
            | Route::Script(_)
            | Route::Tail
            | Route::Revoke => problem(&refusal, id),
        }
    }

    fn of_poll(&self, refusal: &Refusal, id: &RequestId) -> Response {
        let query = ReadQuery::read(ReadRoute::Poll, self.query, self.accept, &self.limits).ok();
        let poller = query.as_ref().and_then(|query| Poller::of(&id.base, query));
        self.of_page(query.map(|query| query.format), poller, refusal, id)
    }

    fn of_members(&self, refusal: &Refusal, id: &RequestId) -> Response {
        let query = MembersQuery::read(self.query, self.accept).ok();
        let poller = query.as_ref().and_then(|query| {
            Some(Poller {
                url: query.url(&id.base),
                follow: query.follow?,
                // So htmx 2 keeps the list that it shows.
                goes_on: true,
            })
        });
        self.of_page(query.map(|query| query.format), poller, refusal, id)
    }

    /// `format`: of a query that could be parsed.
    fn of_page(
        &self,
        format: Option<BodyFormat>,
        poller: Option<Poller>,
        refusal: &Refusal,
        id: &RequestId,
    ) -> Response {
        let mut pairs = self.query.split('&');
        // A query that does not parse is answered in the format it seems to want.
        let html = match format {
            Some(format) => format == BodyFormat::Html,
            None => {
                pairs.clone().any(|pair| pair == "format=html")
                    || self.accept.is_some_and(prefers_html)
            }
        };
        if !html {
            return problem(refusal, id);
        }
        let follows = pairs.any(|pair| pair.starts_with("follow="));
        let mut page = transport::poll::refused(poller, follows, refusal);
        page.extensions_mut().insert(refusal.code);
        page
    }
}

fn text(content_type: &'static str, body: impl Into<Body>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
    ];
    (headers, body.into()).into_response()
}

mod ready;
#[cfg(test)]
mod saved_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod wire_tests;
