use fanfare_core::readiness::Reason;
use fanfare_edge::config::EdgeConfig;

use super::*;
use crate::config::GatewayConfig;
use crate::testing::{HttpResponse, NEWS, assert_contains, call, gateway, post};

#[tokio::test]
async fn each_route_asks_for_a_retry_in_its_own_format() {
    let (config, edge_config) = (GatewayConfig::default(), EdgeConfig::default());
    let router = gateway(config, &edge_config, || Err(Reason::Recovering)).router();
    let send = async |request| HttpResponse::read(call(&router, request, "").await).await;
    for (request, outcome) in [
        (post(NEWS), "not_placed"),
        (post("/v1/publish/batch"), "not_placed"),
        (Request::get("/v1/poll?topic=news"), "none"),
        (Request::get("/v1/tail?topic=news"), "none"),
        (Request::get("/v1/ws?topic=news"), "none"),
        // Load balancers probe either this path or `/v1/ready`.
        (Request::get("/"), "none"),
    ] {
        let response = send(request).await;
        assert_eq!(
            response.problem(),
            format!("503 not_ready {outcome} reroute")
        );
        assert_eq!(response.header("retry-after"), "1");
    }
    let response = send(Request::get("/v1/ready")).await;
    let body = format!("not ready: {}\n", Reason::Recovering);
    assert_eq!((response.status, response.body), (503, body));
    for (uri, part) in [
        // A browser's EventSource tries again only after a stream.
        ("/v1/sse?topic=news", "not_ready"),
        // A page that is polling keeps polling.
        ("/v1/poll?topic=news&format=html&follow=5", "hx-get"),
        ("/v1/errors/not_ready", "not_ready"),
        ("/v1/client/index.js", "export"),
    ] {
        let response = send(Request::get(uri)).await;
        assert_eq!(response.status, 200, "{uri}");
        assert_contains(&response.body, part);
    }
}
