//! `GET /app/KEY`: accepts a WebSocket.
//!
//! Refusals follow the upgrade, because a client cannot see why a handshake has failed.

use std::sync::Arc;

use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::limit;
use http::header::ORIGIN;

use super::app::App;
use super::connection::Connection;
use super::errors::{UNAUTHORIZED, UNKNOWN_APP, UNSUPPORTED_PROTOCOL};
use super::socket_id::SocketId;
use super::wire::PusherWire;
use super::{Apps, TRANSPORT, encode};
use crate::call::Call;
use crate::route::{OriginRule, Route};
use crate::router::Routes;
use crate::socket::Endpoint;

static ENDPOINT: Endpoint = Endpoint {
    transport: TRANSPORT,
    subprotocols: &["pusher-channels-protocol-7"],
    max_message: limit::FRAME,
    binary: false,
    put_refusal: encode::put_refusal,
};

pub(super) fn add_routes(routes: &mut Routes, prefix: &str, apps: Apps) {
    let route = Route {
        origins: OriginRule::Any,
        ..ENDPOINT.route()
    };
    routes.add(&format!("{prefix}/app/{{key}}"), route, move |call, _| {
        std::future::ready(Ok(connect(&apps, &call)))
    });
}

fn connect(apps: &[Arc<App>], call: &Call) -> Response {
    let refuse = |code, close_code, why| {
        call.edge().deps().metrics.refusals.note(code);
        ENDPOINT.refuse(call, encode::rejection(close_code, why))
    };
    let key = call.param("key");
    let Some(app) = apps.iter().find(|app| app.config.key == key).cloned() else {
        return refuse(
            Code::Unauthenticated,
            UNKNOWN_APP,
            "no app has this key: check `pusher.key`",
        );
    };
    let mut query = form_urlencoded::parse(call.query().as_bytes());
    // Reverb and soketi need no `protocol`, so clients without an SDK leave it out.
    let protocol = query.find(|(name, _)| name == "protocol");
    if protocol.is_some_and(|(_, version)| !matches!(&*version, "5" | "6" | "7")) {
        return refuse(
            Code::ProtocolError,
            UNSUPPORTED_PROTOCOL,
            "`protocol` must be 5, 6 or 7",
        );
    }
    // A client without an origin is not a browser, and could have sent any.
    if let Some(origin) = call.headers.get(ORIGIN)
        && !app.allows_origin(origin.to_str().unwrap_or_default())
    {
        let why = "this origin is not in the app's `allowed_origins`";
        return refuse(Code::OriginNotAllowed, UNAUTHORIZED, why);
    }
    let socket = SocketId::random(&*call.edge().deps().rng);
    let connection = Connection::new(app.clone(), socket);
    ENDPOINT.accept(call, connection, move |frames| {
        PusherWire::new(frames, app, socket)
    })
}
