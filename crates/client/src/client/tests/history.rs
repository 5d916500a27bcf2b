//! History, deletions and default rules, where the responses come from an older node or a proxy.

use http_body_util::BodyExt as _;

use super::*;
use crate::{Admin, AdminError, PatternRules, RuleLayer, TopicPattern};

#[tokio::test(start_paused = true)]
async fn the_admin_calls_that_an_older_node_lacks_are_refused_as_unsupported() {
    let older = FakeEdge::routes(|_, uri| {
        // An empty message answers the ping that precedes each call.
        let mut response = respond(200, "\0\0\0\0\0");
        if uri.contains("TopicAdmin") {
            response = respond(200, "");
            let unimplemented = http::HeaderValue::from_static("12");
            response.headers_mut().insert("grpc-status", unimplemented);
        }
        let grpc = http::HeaderValue::from_static("application/grpc");
        response.headers_mut().insert("content-type", grpc);
        response.map(|body| {
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
            body.with_trailers(std::future::ready(Some(Ok(trailers))))
                .boxed_unsync()
        })
    });
    let endpoints = Endpoints::read(&[], &[&older.server.url]).unwrap();
    let admin = Admin::new(machine(), &endpoints);
    let mut rules = PatternRules::default();
    rules.retain_last = Some(1);
    let errors = [
        admin.defaults().await.unwrap_err(),
        admin.set_defaults(&RuleLayer::default()).await.unwrap_err(),
        admin
            .put_pattern(&TopicPattern::all(), &rules)
            .await
            .unwrap_err(),
    ];
    for error in errors {
        let AdminError::Refused(why) = &error else {
            panic!("not a refusal: {error}")
        };
        assert_eq!(why.problem.code.as_str(), "unsupported");
    }
}

#[tokio::test(start_paused = true)]
async fn history_is_unsupported_on_an_older_node() {
    let older = FakeEdge::start(|_| respond(404, &problem("no_route", "give_up")));
    let error = client(&[&older]).history("news").await.unwrap_err();
    assert_eq!(error.code(), "unsupported");
}

#[tokio::test(start_paused = true)]
async fn a_page_from_a_proxy_does_not_count_as_a_deletion() {
    for body in ["<h1>Sign in</h1>", "{}"] {
        let proxy = FakeEdge::start(move |_| respond(200, body));
        let error = client(&[&proxy]).delete_topic("news").await.unwrap_err();
        assert_eq!(error.code(), "outcome_unknown");
    }
}
