//! `GET /v1/ws`: the WebSocket handshake.

mod decode;
mod opening;
mod wire;

use axum::response::Response;
use fanfare_protocol::header::{Offer, SUBPROTOCOL, subprotocol, wrong_subprotocol};
use fanfare_protocol::query::ReadRoute;

use super::read;
use crate::call::Call;
use crate::route::{Rejection, Route};
use crate::router::Routes;
use crate::socket::{self, handshake};
use opening::Accepted;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        render_error: handshake::render_error,
        ..Route::stream()
    };
    routes.add("/v1/ws", route, |call, _| upgrade(call));
}

async fn upgrade(call: Call) -> Result<Response, Rejection> {
    // Browsers hide the response to a failed handshake. An invalid query or credential is therefore
    // reported after the upgrade, with `disconnect` and a close code.
    let request = read::parse(&call, ReadRoute::Ws).await;
    let principal = request.as_ref().ok().map(|(_, principal)| principal);
    let subject = principal.and_then(|principal| principal.rights.subject.as_ref());
    let accepted = Box::new(Accepted {
        gateway: call.gateway().clone(),
        admission: call
            .edge()
            .admit(&call.client, subject)
            .inspect_err(|why| read::trace_refusal(&call, ReadRoute::Ws, why))?,
        request,
    });
    let accept = handshake::accept_key(&call.headers)?;
    let confirmed = match subprotocol(handshake::offers(&call.headers)) {
        Offer::None => None,
        Offer::Ours => Some(SUBPROTOCOL),
        Offer::Others => return Err(wrong_subprotocol().into()),
    };
    let serve = move |stream, handover| socket::run(opening::open(accepted, stream, handover));
    handshake::upgrade(call.gateway(), &call.extensions, accept, confirmed, serve)
        .map_err(Rejection)
}
