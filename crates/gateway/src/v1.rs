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

use crate::Gateway;
pub use poll::PollShortcut;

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
