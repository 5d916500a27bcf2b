use fanfare_core::readiness::Reason;
use http::Request;

use super::PATHS;
use crate::dialect::Dialect;
use crate::mercure;
use crate::testing::{Config, Fixture, assert_contains};

#[tokio::test(start_paused = true)]
async fn a_node_with_a_dialect_reports_its_readiness_at_the_paths_of_other_servers() {
    let mut fixture = Fixture::with(Config::list_host).await;
    for path in PATHS {
        assert_ne!(fixture.send(Request::get(path), "").await.status, 200);
    }
    let dialect: &dyn Dialect = &mercure::Config::default();
    fixture.router = fixture.gateway.router_with([dialect]);
    for path in PATHS {
        let response = fixture.send(Request::get(path), "").await;
        assert_eq!(
            (response.status, response.body.as_str()),
            (200, r#"{"health":"OK"}"#)
        );
    }
    *fixture.readiness.lock() = Err(Reason::CutOff);
    let response = fixture.send(Request::get("/up"), "").await;
    assert_eq!(response.status, 503);
    assert_contains(&response.body, r#"{"health":"not ready: "#);
}
