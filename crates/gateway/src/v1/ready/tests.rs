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
