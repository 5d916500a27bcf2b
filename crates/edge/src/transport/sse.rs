//! Server-sent events: the stream is a session whose pump is the response body.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use fanfare_core::injected::bug;
use fanfare_core::receipt::Refusal;
use fanfare_host::Rng;
use fanfare_http::ResponseChannel;
use fanfare_protocol::query::{BodyFormat, ReadQuery};
use fanfare_protocol::run::Carrier;
use fanfare_protocol::sse;
use http::HeaderName;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

use super::wait::{OnDrain, guarded};
use super::{presented, wanted};
use crate::auth::Bearer;
use crate::presence::Visits;
use crate::session::attach::attach_all;
use crate::session::body::{BodyWire, SessionBody};
use crate::session::wire::SessionEvent;
use crate::sessions::{Opening, Sessions};

/// Opens a stream of events; `Err` has a status of its own. `bearer` has not been asked for the
/// topics yet.
pub(crate) async fn serve(
    sessions: &Sessions,
    query: ReadQuery,
    bearer: Bearer,
    way: ResponseChannel,
) -> Result<Response, Refusal> {
    let carrier = match query.format {
        BodyFormat::Json => Carrier::Sse,
        BodyFormat::Html => Carrier::Html,
    };
    let mut first = Vec::new();
    sse::put_retry(&mut first, 1_000 + sessions.state.deps.rng.below(2_001));
    let wire = BodyWire::new(carrier, way.socket(), &first).beating(query.heartbeats);
    match stream(sessions, query, bearer, way, wire).await {
        Ok(body) => Ok(answer(body)),
        Err(refusal) => refused(&*sessions.state.deps.rng, &refusal).ok_or(refusal),
    }
}

/// The answer for a refusal met before `serve`: an EventSource gives up for ever on any status but
/// 200, so what may be tried again is a short stream. `None`: answer with the status.
pub(crate) fn refused(rng: &dyn Rng, refusal: &Refusal) -> Option<Response> {
    if !refusal.may_pass() {
        return None;
    }
    let delay = refusal.retry_after_ms.unwrap_or(1_000) + rng.below(1_000);
    let refusal = refusal.clone().retry_after(delay);
    let code = refusal.code;
    let end = SessionEvent::Disconnect {
        why: refusal,
        cursor: None,
    };
    let mut answer = answer(Body::from(end.said(Carrier::Sse)));
    answer.extensions_mut().insert(code);
    Some(answer)
}

fn answer(body: Body) -> Response {
    streamed(body, sse::CONTENT_TYPE)
}

/// The head of an answer that goes on: nobody on the way may keep, change or hold back its bytes.
pub(super) fn streamed(body: Body, content_type: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store, no-transform"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (headers, body).into_response()
}

/// Opens a session that is a response body, or goes on by itself beside an empty one.
pub(super) async fn stream(
    sessions: &Sessions,
    query: ReadQuery,
    bearer: Bearer,
    ResponseChannel {
        reset: cut,
        takeover: direct,
    }: ResponseChannel,
    wire: BodyWire,
) -> Result<Body, Refusal> {
    let admission = sessions.admit(&bearer)?;
    for topic in &query.topics {
        if !bug("B17") || presented(&query, topic).is_none() {
            sessions.state.access.may_subscribe(&bearer, topic)?;
        }
    }
    let joins = &query.joins.joins;
    Visits::check(&sessions.state, &bearer, joins, None)?;
    // Before the topics, which may wait for a leader: a client that comes back must be in time for its grace.
    let visits = Visits::of_request(&sessions.state, &bearer, joins, None)?;
    let (cursor, requests) = wanted(&query);
    let attaching = attach_all(sessions.common(), requests);
    let attached = guarded(&sessions.state, &bearer.rights, OnDrain::Refuse, attaching).await?;
    let opening = Opening {
        transport: wire.transport(),
        bearer,
        heartbeat: query.heartbeat,
        open: true,
        cursor: None,
        cut,
        attached,
        requests: Vec::new(),
        visits,
    };
    let vitals = sessions.vitals(&opening, false);
    vitals.set_name(query.client.as_deref());
    let opened = sessions.open(admission, opening, vitals, cursor, wire);
    let body = SessionBody::new(opened);
    let Some(direct) = direct else {
        return Ok(Body::new(body));
    };
    let stream = direct.stream().clone();
    direct.take_over(Box::new(move |begun| {
        Box::pin(body.run(stream, begun.head))
    }));
    Ok(Body::empty())
}
