//! Which paths reach which route, and what a handler sees of them.

use std::future::ready;

use axum::response::IntoResponse as _;

use super::*;
use crate::dialect::Dialect;
use crate::route::Route;
use crate::router::Routes;
use crate::testing::call;
use crate::{HttpRouter, centrifugo, mercure, pusher};

/// Returns a fixture whose routes respond with the parameter `x`, raw and decoded.
async fn echoing(paths: &[&str], frequent: bool) -> Fixture {
    let mut fixture = Fixture::start().await;
    let mut routes = Routes::new(&fixture.gateway);
    for path in paths {
        let route = Route {
            frequent,
            ..Route::get()
        };
        routes.add(path, route, |call, _| {
            let text = format!("{} {}", call.raw_param("x"), call.param("x"));
            ready(Ok(text.into_response()))
        });
    }
    fixture.router = HttpRouter::new(routes);
    fixture
}

#[tokio::test(start_paused = true)]
async fn a_parameter_is_one_segment_or_the_rest_and_never_empty() {
    let fixture = echoing(&["/a/{x}", "/a/{x}/b", "/c/{*x}"], false).await;
    for (path, expected) in [
        ("/a/1", "1 1"),
        ("/a/1%2F2/b", "1%2F2 1/2"),
        ("/a/%FF", "%FF \u{fffd}"),
        ("/c/1%2F2//3/", "1%2F2//3/ 1/2//3/"),
    ] {
        assert_eq!(get(&fixture, path).await.body, expected);
    }
    for path in [
        "/", "/a", "/a/", "/a/1/", "/a//b", "/a/1/c", "/%61/1", "/c", "/c/", "/%FF", "*",
    ] {
        let problem = get(&fixture, path).await.problem();
        assert_eq!(problem, "404 no_route none give_up", "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_frequent_route_responds_like_any_other() {
    let (frequent, other) = (echoing(&["/a"], true).await, echoing(&["/a"], false).await);
    for method in ["GET", "HEAD", "OPTIONS", "POST", "CONNECT", "BREW"] {
        for uri in ["/a", "/a?b", "/a/", "/ab"] {
            let send = async |fixture: &Fixture| {
                let request = Request::builder().method(method).uri(uri);
                let mut response = fixture.send(request, "").await;
                let id = response.headers.remove("fanfare-request-id").unwrap();
                let body = response.body.replace(id.to_str().unwrap(), "");
                (response.status, response.headers, body)
            };
            assert_eq!(send(&frequent).await, send(&other).await, "{method} {uri}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_dialects_share_a_router_whatever_path_is_configured() {
    let (centrifugo, pusher) = (centrifugo::Config::default(), pusher::Config::default());
    for (configured, served) in [
        ("/", ""),
        ("/.well-known/mercure", "/.well-known/mercure"),
        ("/:a/*b", "/:a/*b"),
        ("/{a}/{*b}/{", "/%7Ba%7D/%7B*b%7D/%7B"),
        ("//a//b/", "//a//b"),
        ("/../%2e%2e/v1/publish", "/v1/publish"),
    ] {
        let mercure = mercure::Config {
            audience: format!("https://hub.example{configured}"),
            subscriptions: true,
            ..mercure::Config::default()
        };
        let dialects: [&dyn Dialect; 3] = [&centrifugo, &mercure, &pusher];
        let fixture = Fixture::start().await;
        let router = fixture.gateway.router_with(dialects);
        let request = Request::get(format!("/.well-known/oauth-protected-resource{served}"));
        let response = HttpResponse::read(call(&router, request, "").await).await;
        assert_eq!(response.json()["resource"], mercure.audience);
    }
}
