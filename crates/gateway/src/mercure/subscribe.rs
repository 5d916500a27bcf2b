//! `GET /.well-known/mercure`.

use std::borrow::Cow;
use std::sync::Arc;

use axum::response::Response;
use fanfare_core::gap::Since;
use fanfare_core::limit::DEFAULT_HEARTBEAT;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::session::{Mode, SubscribeRequest};
use fanfare_protocol::sse;
use http::HeaderValue;
use http::header::CACHE_CONTROL;

use super::audience::Interest;
use super::auth::authenticate;
use super::claims::{Action, Scope};
use super::errors::Failure;
use super::hub::Hub;
use super::query::{Query, start_of};
use super::selector::{Budget, Selection};
use super::wire::{LastId, MercureWire};
use super::{EARLIEST, TRANSPORT, subscription};
use crate::call::Call;
use crate::stream;

pub(super) async fn subscribe(hub: &Arc<Hub>, call: &Call) -> Result<Response, Failure> {
    let edge = call.edge();
    let (principal, scope) = match authenticate(hub, call, Action::Subscribe) {
        Err(Failure::NoToken(_)) if hub.config.anonymous => (
            hub.log.principal(edge, call.client.clone())?,
            Scope::ANONYMOUS,
        ),
        result => result?,
    };
    let trace = |why: &Refusal| {
        if let Some(subject) = &principal.rights.subject {
            edge.trace_subject(subject, &call.client, TRANSPORT, why);
        }
    };
    let query = Query::parse(call.query().as_bytes()).inspect_err(trace)?;
    let selected = Selection::compile(
        &query.selectors,
        &hub.subscribers.patterns,
        &mut Budget::default(),
    );
    let interest = Interest {
        selected: selected.inspect_err(trace)?,
        allowed: scope.selection(),
    };
    let id = id_in_header(call)?.or(query.last_event_id);
    let (since, last_id) = find_start(hub, edge, id.as_deref())
        .await
        .inspect_err(trace)?;
    let joins = Ok(Vec::new());
    let request = SubscribeRequest {
        topics: hub.log.start(since),
        ..SubscribeRequest::new(TRANSPORT, Mode::Stream { joins }, DEFAULT_HEARTBEAT)
    };
    let wire = MercureWire::new(hub, call, interest, last_id);
    let session = edge.subscribe(principal, request, wire).await?;
    let recovered = session.handle().with_wire(|wire| wire.recovered);
    let announcements = match hub.config.subscriptions {
        true => subscription::announce(call.gateway(), query.selectors, &scope)?,
        false => Box::default(),
    };
    let mut response = stream::response(
        stream::body(call, session, announcements),
        sse::CONTENT_TYPE,
    );
    let headers = response.headers_mut();
    // The specification asks for `private`, because the URL may contain a token.
    headers.insert(
        CACHE_CONTROL,
        const { HeaderValue::from_static("private, no-store, no-transform") },
    );
    if let Some(id) = id {
        let given = HeaderValue::from_bytes(id.as_bytes())
            .ok()
            .filter(|_| recovered);
        let value = given.unwrap_or(HeaderValue::from_static(EARLIEST));
        headers.insert("last-event-id", value.clone());
        headers.insert("mercure-last-event-id", value);
    }
    Ok(response)
}

/// An EventSource sends the id as UTF-8, but libraries that use `fetch` send Latin-1.
fn id_in_header(call: &Call) -> Result<Option<Cow<'_, str>>, Refusal> {
    let header = call
        .single_header("Last-Event-ID")?
        .filter(|bytes| !bytes.is_empty());
    Ok(header.map(|bytes| match str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }))
}

async fn find_start(hub: &Hub, edge: &Edge, id: Option<&str>) -> Result<(Since, LastId), Refusal> {
    hub.log.rules.apply(edge).await?;
    let Some(id) = id else {
        return Ok((Since::Latest, LastId::Hub));
    };
    if let Some(since) = start_of(id) {
        return Ok((since, LastId::Hub));
    }
    // The future is large, and few requests need it.
    Ok(match Box::pin(hub.ids.find(edge, &hub.log, id)).await? {
        Some(at) => (Since::After(at), LastId::Publisher),
        None => (Since::Latest, LastId::Unknown),
    })
}
