//! Responds with `not_ready` while the node is starting, in the format that makes each route's
//! clients retry.

use axum::extract::Request;
use axum::response::Response;
use http::header;

use super::context::RequestContext;
use super::guard::check_host_and_preflight;
use crate::route::{FailedRequest, Route};

/// Returns the response for a node that is starting, or `None` once it has started.
pub(super) fn check(
    context: &RequestContext,
    route: &Route,
    request: &Request,
) -> Option<Response> {
    let RequestContext { gateway, id, .. } = context;
    if gateway.started().is_some() {
        return None;
    }
    if let Some(respond) = &route.while_starting {
        return Some(respond(gateway, id, request));
    }
    check_host_and_preflight(context, route.allow, request).or_else(|| {
        let failed = FailedRequest {
            gateway,
            id,
            uri: request.uri(),
            accept: request.headers().get(header::ACCEPT),
        };
        Some((route.render_error)(&failed, &(gateway.deps().starting)()))
    })
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use fanfare_core::readiness::Reason;
    use fanfare_edge::config::EdgeConfig;

    use super::*;
    use crate::config::GatewayConfig;
    use crate::testing::{Answer, call, gateway};

    async fn respond_to(method: &str, uri: &str) -> (u16, String, String) {
        let (config, edge_config) = (GatewayConfig::default(), EdgeConfig::default());
        let router = gateway(config, &edge_config, || Err(Reason::Recovering)).router();
        let request = Request::builder().method(method).uri(uri);
        let answer = Answer::read(call(&router, request, Body::empty()).await).await;
        (
            answer.status,
            answer.header("retry-after").to_owned(),
            answer.body,
        )
    }

    #[tokio::test]
    async fn each_route_asks_for_a_retry_in_its_own_format() {
        for (method, uri, outcome) in [
            (
                "POST",
                "/v1/publish?topic=news",
                "\"outcome\":\"not_placed\"",
            ),
            ("POST", "/v1/publish/batch", "\"outcome\":\"not_placed\""),
            ("GET", "/v1/poll?topic=news", "reroute"),
            ("GET", "/v1/tail?topic=news", "reroute"),
            ("GET", "/v1/ws?topic=news", "reroute"),
        ] {
            let (status, after, body) = respond_to(method, uri).await;
            assert_eq!((status, after.as_str()), (503, "1"), "{uri}: {body}");
            assert!(
                body.contains("\"not_ready\"") && body.contains(outcome),
                "{body}"
            );
        }
        // A browser's EventSource tries again only after a stream.
        let (status, _, body) = respond_to("GET", "/v1/sse?topic=news").await;
        assert!(
            status == 200 && body.contains("not_ready"),
            "{status} {body}"
        );
        // A page that is polling keeps polling.
        let page = "/v1/poll?topic=news&format=html&follow=5";
        let (status, _, body) = respond_to("GET", page).await;
        assert!(status == 200 && body.contains("hx-get"), "{status} {body}");
        // Balancers leave it alone, whichever of the two they ask for.
        let (status, after, _) = respond_to("GET", "/").await;
        assert_eq!((status, after.as_str()), (503, "1"));
        let (status, _, body) = respond_to("GET", "/v1/ready").await;
        let why = Reason::Recovering;
        assert_eq!((status, body), (503, format!("not ready: {why}\n")));
        let (status, _, body) = respond_to("GET", "/v1/errors/not_ready").await;
        assert!(status == 200 && body.contains("not_ready"), "{body}");
        let (status, _, body) = respond_to("GET", "/v1/client/index.js").await;
        assert!(status == 200 && body.contains("export"), "{body}");
    }
}
