//! Accepts or refuses the WebSocket of a dialect.
//!
//! Clients cannot read the response to a failed handshake, and some wait long after one. A refusal
//! is therefore sent after the upgrade, with a close code that the client knows.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Validity;
use fanfare_edge::session::{Mode, SubscribeRequest};
use fanfare_host::Stream;
use fanfare_http::Handover;
use http::{Extensions, HeaderMap};

use super::connection::{Connection, run};
use super::frames::Frames;
use super::handshake::{accept_key, offers, render_error, send_and_close, upgrade};
use super::protocol::Protocol;
use super::reader::MessageLimits;
use crate::Gateway;
use crate::call::Call;
use crate::route::Route;

/// The heartbeat interval until the protocol has opened the session with its own.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// The properties of a dialect's WebSocket route.
pub(crate) struct Endpoint {
    /// The transport's name, for logs and operators.
    pub(crate) transport: &'static str,
    /// The subprotocols that are confirmed. A client need not offer any.
    pub(crate) subprotocols: &'static [&'static str],
    /// The size limit of an incoming message.
    pub(crate) max_message: usize,
    /// True if clients may send binary messages.
    pub(crate) binary: bool,
    /// Appends the frames for a client that gets no session. The last one must be a Close.
    pub(crate) put_refusal: fn(&mut Vec<u8>, &Refusal),
}

impl Endpoint {
    pub(crate) fn route(&'static self) -> Route {
        Route {
            is_dialect: true,
            render_error,
            refuse_upgraded: Some(Box::new(|gateway, request, refusal| {
                self.send_refusal(gateway, request.headers(), request.extensions(), refusal)
                    .ok()
            })),
            ..Route::stream()
        }
    }

    /// Returns the first of the offered subprotocols that the endpoint has.
    pub(crate) fn subprotocol(&self, headers: &HeaderMap) -> Option<&'static str> {
        let known = || self.subprotocols.iter().copied();
        let mut names = offers(headers).flat_map(|list| list.split(','));
        names.find_map(|name| known().find(|known| *known == name.trim()))
    }

    /// Upgrades the connection only to send `frames`, the last of which must be a Close.
    pub(crate) fn refuse(&self, call: &Call, frames: Vec<u8>) -> Response {
        self.send(call.gateway(), &call.headers, &call.extensions, frames)
            .unwrap_or_else(|why| render_error(&call.failed(), &why))
    }

    /// Upgrades the connection, and runs `protocol` on a session that has no grants yet.
    pub(crate) fn accept<P: Protocol>(
        &'static self,
        call: &Call,
        protocol: P,
        wire: impl FnOnce(Frames) -> P::Wire + Send + 'static,
    ) -> Response {
        // If the handshake itself is invalid, sending the refusal fails with the same error.
        self.try_accept(call, protocol, wire)
            .or_else(|why| self.send_refusal(call.gateway(), &call.headers, &call.extensions, &why))
            .unwrap_or_else(|why| render_error(&call.failed(), &why))
    }

    fn try_accept<P: Protocol>(
        &'static self,
        call: &Call,
        protocol: P,
        wire: impl FnOnce(Frames) -> P::Wire + Send + 'static,
    ) -> Result<Response, Refusal> {
        let accept = accept_key(&call.headers)?;
        let (edge, client) = (call.edge(), call.client.clone());
        let mode = Mode::Interactive(edge.admit(&client, None)?);
        let request = SubscribeRequest::new(self.transport, mode, HEARTBEAT);
        let access = edge.access();
        let principal = access.principal(None, Arc::default(), Validity::default(), client)?;
        let limits = MessageLimits {
            first: self.max_message,
            usual: self.max_message,
            own: None,
            binary: self.binary,
        };
        let gateway = call.gateway().clone();
        // The box keeps these values out of the task that serves a connection from hyper.
        let serve = Box::new(move |stream: Stream, Handover { head, early }| {
            run(async move {
                let mut frames = Frames::new(stream.socket().clone(), head);
                frames.release();
                let session = gateway.edge().subscribe(principal, request, wire(frames));
                // This cannot fail, because an interactive session reports its errors as events.
                let session = session.await.ok()?;
                Some(Connection::open(
                    gateway, stream, &early, limits, session, protocol,
                ))
            })
        });
        let subprotocol = self.subprotocol(&call.headers);
        upgrade(call.gateway(), &call.extensions, accept, subprotocol, serve)
    }

    fn send_refusal(
        &self,
        gateway: &Gateway,
        headers: &HeaderMap,
        extensions: &Extensions,
        refusal: &Refusal,
    ) -> Result<Response, Refusal> {
        let mut frames = Vec::new();
        (self.put_refusal)(&mut frames, refusal);
        let mut response = self.send(gateway, headers, extensions, frames)?;
        response.extensions_mut().insert(refusal.wire_code());
        Ok(response)
    }

    fn send(
        &self,
        gateway: &Gateway,
        headers: &HeaderMap,
        extensions: &Extensions,
        frames: Vec<u8>,
    ) -> Result<Response, Refusal> {
        let (accept, subprotocol) = (accept_key(headers)?, self.subprotocol(headers));
        let clock = gateway.deps().clock.clone();
        let serve = move |stream, Handover { head, .. }| async move {
            send_and_close(&*clock, stream, [head, frames].concat()).await;
        };
        upgrade(gateway, extensions, accept, subprotocol, serve)
    }
}
