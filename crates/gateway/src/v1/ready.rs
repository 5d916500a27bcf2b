//! `GET /v1/ready`: the health check for load balancers.
//!
//! It gives the same reason as the operator's endpoint, but without the addresses of other nodes.

use std::future::ready;

use axum::response::Response;
use http::{HeaderValue, StatusCode, header};

use super::pages::{PLAIN_TEXT, text};
use crate::Gateway;
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        public: true,
        // A refused health check would take the node away from all clients.
        rate_limited: false,
        while_starting: Some(Box::new(|gateway, _, _| respond(gateway))),
        ..Route::get()
    };
    let handler = |call: Call, _| ready(Ok(respond(call.gateway())));
    routes.add("/v1/ready", route, handler);
}

/// Returns 200 if clients should be sent to this node, or else 503 with the reason.
fn respond(gateway: &Gateway) -> Response {
    let (status, body) = match (gateway.deps().ready)() {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {why}\n"),
        ),
    };
    let mut response = text(PLAIN_TEXT, body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use axum::extract::ConnectInfo;
    use fanfare_core::readiness::Reason;
    use fanfare_edge::limits::Rate;
    use http::Request;

    use crate::testing::Fixture;

    #[tokio::test(start_paused = true)]
    async fn readiness_checks_are_not_rate_limited() {
        let fixture = Fixture::with(|config| {
            config.edge.requests = Rate::of(1);
            config.list_host();
        })
        .await;
        // Only a public address is rate limited. The request also names a host that is not listed.
        let from = ConnectInfo(std::net::SocketAddr::from(([192, 0, 2, 1], 1)));
        let ask = || fixture.send(Request::get("/v1/ready").extension(from), "");
        for _ in 0..5 {
            let response = ask().await;
            assert_eq!((response.status, response.body.as_str()), (200, "ok\n"));
        }
        *fixture.readiness.lock() = Err(Reason::CutOff);
        let response = ask().await;
        assert_eq!(response.status, 503);
        assert_eq!(response.header("cache-control"), "no-store");
        assert_eq!(response.body, format!("not ready: {}\n", Reason::CutOff));
        // A client that connects anyway is still served where possible.
        assert_eq!(fixture.send(Request::get("/"), "").await.status, 200);
    }
}
