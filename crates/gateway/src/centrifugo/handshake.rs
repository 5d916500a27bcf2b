//! `GET /connection/websocket`: chooses the format, and starts a connection.

use std::future::ready;
use std::sync::Arc;

use axum::response::Response;
use fanfare_core::limit;

use super::TRANSPORT;
use super::client_id::ClientId;
use super::codec::Format;
use super::config::Settings;
use super::connection::Connection;
use super::errors::close_code;
use super::proxy::{Caller, Proxies};
use super::publication::Encoding;
use super::sink::Sink;
use super::wire::CentrifugoWire;
use crate::call::Call;
use crate::router::Routes;
use crate::socket::{Endpoint, put_close};

static ENDPOINT: Endpoint = Endpoint {
    transport: TRANSPORT,
    subprotocols: &[Format::Json.name(), Format::Protobuf.name()],
    max_message: limit::FRAME,
    binary: true,
    put_refusal: |out, why| put_close(out, close_code(why.code), &why.detail),
};

pub(super) fn add_routes(
    routes: &mut Routes,
    settings: Arc<Settings>,
    proxies: Option<Arc<Proxies>>,
) {
    routes.add("/connection/websocket", ENDPOINT.route(), move |call, _| {
        ready(Ok(accept(settings.clone(), proxies.clone(), &call)))
    });
}

fn accept(settings: Arc<Settings>, proxies: Option<Arc<Proxies>>, call: &Call) -> Response {
    let is_protobuf = ENDPOINT.subprotocol(&call.headers) == Some(Format::Protobuf.name())
        || call
            .query()
            .split('&')
            .any(|pair| matches!(pair, "format=protobuf" | "cf_protocol=protobuf"));
    let format = if is_protobuf {
        Format::Protobuf
    } else {
        Format::Json
    };
    let encoding = Encoding {
        format,
        naming: settings.naming,
    };
    let id = ClientId::random(&*call.edge().deps().rng);
    let caller = proxies.map(|proxies| Caller::new(proxies, call, id, format));
    let connection = Connection::new(settings, caller, format, id);
    ENDPOINT.accept(call, connection, move |frames| {
        CentrifugoWire::new(Sink::Socket(frames), encoding, id)
    })
}
