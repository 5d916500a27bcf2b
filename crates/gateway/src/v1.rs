//! Version 1 of fanfare's own protocol. To add a route, write its module and list it in [`router`].

mod batch;
mod encode;
mod htmx;
mod members;
mod ndjson;
mod pages;
mod poll;
mod publish;
mod read;
mod ready;
mod revoke;
mod scripts;
mod sse;
mod stream;
mod ws;

use axum::Router;
use fanfare_edge::config::SessionLimits;
use fanfare_edge::token::MAX_DATA_DEPTH;
use fanfare_protocol::{limit, presence};

use crate::Gateway;
pub use poll::PollShortcut;

// The edge does not depend on the protocol, so each has its own copy of these limits.
const _: () = assert!(SessionLimits::MAX_TOPICS == limit::MAX_TOPICS);
const _: () = assert!(MAX_DATA_DEPTH == presence::MAX_DATA_DEPTH);

pub(crate) fn router(gateway: &Gateway) -> Router {
    let routers = [
        batch::router,
        members::router,
        ndjson::router,
        pages::router,
        poll::router,
        publish::router,
        ready::router,
        revoke::router,
        scripts::router,
        sse::router,
        ws::router,
    ];
    let routers = routers.into_iter().map(|router| router(gateway));
    routers.fold(Router::new(), Router::merge)
}
