//! `GET /connection/websocket` and `/connection/uni_websocket`: chooses the format, and starts a
//! connection.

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
use super::reply::Reply;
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

static UNIDIRECTIONAL: Endpoint = Endpoint {
    transport: TRANSPORT,
    subprotocols: &[],
    max_message: limit::FRAME,
    binary: true,
    put_refusal: |out, why| {
        let code = close_code(why.code);
        Format::Pushes.put_frame(out, &Reply::disconnect(code, &why.detail));
        put_close(out, code, &why.detail);
    },
};

pub(super) fn add_routes(
    routes: &mut Routes,
    path: &str,
    settings: Arc<Settings>,
    proxies: Option<Arc<Proxies>>,
) {
    routes.add(path, ENDPOINT.route(), move |call, _| {
        let (settings, proxies) = (settings.clone(), proxies.clone());
        ready(Ok(accept(
            &ENDPOINT,
            requested_format(&call),
            settings,
            proxies,
            &call,
        )))
    });
}

pub(super) fn add_unidirectional_route(
    routes: &mut Routes,
    path: &str,
    settings: Arc<Settings>,
    proxies: Option<Arc<Proxies>>,
) {
    let route = UNIDIRECTIONAL.route();
    routes.add(path, route, move |call, _| {
        let (settings, proxies) = (settings.clone(), proxies.clone());
        ready(Ok(accept(
            &UNIDIRECTIONAL,
            Format::Pushes,
            settings,
            proxies,
            &call,
        )))
    });
}

fn requested_format(call: &Call) -> Format {
    let is_protobuf = ENDPOINT.subprotocol(&call.headers) == Some(Format::Protobuf.name())
        || call
            .query()
            .split('&')
            .any(|pair| matches!(pair, "format=protobuf" | "cf_protocol=protobuf"));
    if is_protobuf {
        Format::Protobuf
    } else {
        Format::Json
    }
}

fn accept(
    endpoint: &'static Endpoint,
    format: Format,
    settings: Arc<Settings>,
    proxies: Option<Arc<Proxies>>,
    call: &Call,
) -> Response {
    let encoding = Encoding {
        format,
        naming: settings.naming,
    };
    let id = ClientId::random(&*call.edge().deps().rng);
    let caller = proxies.map(|proxies| Caller::new(proxies, call, id, format));
    let connection = Connection::new(settings, caller, format, id);
    endpoint.accept(call, connection, move |frames| {
        CentrifugoWire::new(Sink::Socket(frames), encoding, id)
    })
}
