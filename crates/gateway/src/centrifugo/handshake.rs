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
use super::publication::Encoding;
use super::wire::CentrifugoWire;
use crate::call::Call;
use crate::router::Routes;
use crate::socket::{Endpoint, put_close};

static ENDPOINT: Endpoint = Endpoint {
    transport: TRANSPORT,
    subprotocols: &[Format::Json.subprotocol(), Format::Protobuf.subprotocol()],
    max_message: limit::FRAME,
    binary: true,
    put_refusal: |out, why| put_close(out, close_code(why.code), &why.detail),
};

pub(super) fn add_routes(routes: &mut Routes, settings: Arc<Settings>) {
    routes.add("/connection/websocket", ENDPOINT.route(), move |call, _| {
        ready(Ok(accept(settings.clone(), &call)))
    });
}

fn accept(settings: Arc<Settings>, call: &Call) -> Response {
    let is_protobuf = ENDPOINT.subprotocol(&call.headers) == Some(Format::Protobuf.subprotocol())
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
    ENDPOINT.accept(call, Connection::new(settings, format, id), move |frames| {
        CentrifugoWire::new(frames, encoding, id)
    })
}
