//! `GET /connection/uni_sse`: a connection whose only command is in its URL.

use std::sync::Arc;

use axum::response::Response;
use fanfare_core::limit::DEFAULT_HEARTBEAT;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Validity;
use fanfare_edge::session::{Mode, SubscribeRequest};
use fanfare_protocol::sse;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::TRANSPORT;
use super::client_id::ClientId;
use super::codec::Format;
use super::command::Connect;
use super::config::Settings;
use super::connection::Connection;
use super::errors::{close_code, malformed};
use super::proxy::{Caller, Proxies};
use super::publication::Encoding;
use super::reply::Reply;
use super::sink::Sink;
use super::wire::CentrifugoWire;
use crate::call::Call;
use crate::problem::{invalid, problem};
use crate::route::{FailedRequest, Rejection, Route};
use crate::router::Routes;
use crate::stream::{self, Output};

pub(super) fn add_routes(
    routes: &mut Routes,
    path: &str,
    settings: Arc<Settings>,
    proxies: Option<Arc<Proxies>>,
) {
    let route = Route {
        streaming: true,
        ..Route::dialect("GET, OPTIONS", render_error)
    };
    routes.add(path, route, move |call, _| {
        accept(settings.clone(), proxies.clone(), call)
    });
}

async fn accept(
    settings: Arc<Settings>,
    proxies: Option<Arc<Proxies>>,
    call: Call,
) -> Result<Response, Rejection> {
    let connect = connect_command(call.query())?;
    let (edge, client) = (call.edge(), call.client.clone());
    // The connection's task opens the session and subscribes, as on a WebSocket.
    let mode = Mode::Interactive(edge.admit(&client, None)?);
    let request = SubscribeRequest::new(TRANSPORT, mode, DEFAULT_HEARTBEAT);
    let access = edge.access();
    let principal = access.principal(None, Arc::default(), Validity::default(), client)?;

    let (output, wake) = (Output::new(&call), Arc::new(Notify::new()));
    let format = Format::Events {
        chunked: output.is_chunked(),
    };
    let sink = Sink::Stream {
        output,
        wake: Arc::clone(&wake),
        is_closed: false,
    };
    let (id, naming) = (ClientId::random(&*edge.deps().rng), settings.naming);
    let wire = CentrifugoWire::new(sink, Encoding { format, naming }, id);
    let session = edge.subscribe(principal, request, wire).await?;

    let caller = proxies.map(|proxies| Caller::new(proxies, &call, id, format));
    let connection = Connection::new(settings, caller, format, id);
    let serving = connection.serve_stream(call.gateway().clone(), session.control(), connect, wake);
    let ended = CancellationToken::new();
    let tasks = edge.deps().tracker.without_panic_handler();
    let serving = edge.deps().admission.task(serving);
    tasks.spawn(ended.clone().run_until_cancelled_owned(serving));
    let body = stream::body(&call, session, ended.drop_guard());
    Ok(stream::response(body, sse::CONTENT_TYPE))
}

fn connect_command(query: &str) -> Result<Connect, Refusal> {
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    let Some((_, json)) = pairs.find(|(name, json)| name == "cf_connect" && !json.is_empty())
    else {
        return Ok(Connect::default());
    };
    Connect::from_json(json.as_bytes()).map_err(|error| invalid(malformed("`cf_connect`", error)))
}

/// An `EventSource` never reconnects after a status other than 200. A temporary error is therefore
/// sent as a stream that contains only `disconnect`.
fn render_error(request: &FailedRequest<'_>, why: &Refusal) -> Response {
    if !why.is_retryable() {
        return problem(why, request.id);
    }
    let mut body = Vec::new();
    sse::put_retry(&mut body, stream::retry_delay(request.gateway, why));
    let push = Reply::disconnect(close_code(why.code), &why.detail);
    Format::Events { chunked: false }.put_frame(&mut body, &push);
    stream::response(body.into(), sse::CONTENT_TYPE)
}
