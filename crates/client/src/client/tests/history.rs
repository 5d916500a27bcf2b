//! History, deletions and default rules, where the responses come from an older node or a proxy.

use http_body_util::BodyExt as _;

use super::*;
use crate::{
    Admin, AdminError, NewKey, PatternRules, RuleLayer, StateRequest, StateRule, TopicPattern,
};

#[tokio::test(start_paused = true)]
async fn the_admin_calls_that_an_older_node_lacks_are_refused_as_unsupported() {
    let older = FakeEdge::routes(|_, uri| {
        // An empty message answers the ping that precedes each call.
        let mut response = respond(200, "\0\0\0\0\0");
        if ["TopicAdmin", "History", "FeatureLevel"]
            .iter()
            .any(|part| uri.contains(part))
        {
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
    let mut with_state = PatternRules::default();
    with_state.state = Some(StateRule::Shared);
    let mut key = NewKey::new("backend");
    key.author = vec![TopicPattern::all()];
    let request = StateRequest::new("news".parse().unwrap());
    let errors = [
        admin.state(&request).await.unwrap_err(),
        admin
            .trim(&request.topic, Position::new(7, 1))
            .await
            .unwrap_err(),
        admin.create_key(&key).await.unwrap_err(),
        admin
            .put_pattern(&TopicPattern::all(), &with_state)
            .await
            .unwrap_err(),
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
async fn history_state_and_trimming_are_unsupported_on_an_older_node() {
    let older = FakeEdge::start(|_| respond(404, &problem("no_route", "give_up")));
    let error = client(&[&older]).history("news").await.unwrap_err();
    assert_eq!(error.code(), "unsupported");
    let error = client(&[&older]).state("news").await.err().unwrap();
    assert_eq!(error.code(), "unsupported");

    let unknown =
        json!({"code": "invalid_argument", "field": "through", "detail": "unknown parameter"});
    let older = FakeEdge::start(move |_| respond(400, &unknown.to_string()));
    let error = client(&[&older]).trim("news", Position::new(7, 1)).await;
    assert_eq!(error.unwrap_err().code(), "unsupported");
    assert_eq!(older.uris(), ["/v1/messages?topic=news&through=7-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_page_from_a_proxy_does_not_count_as_a_deletion() {
    for body in ["<h1>Sign in</h1>", "{}"] {
        let proxy = FakeEdge::start(move |_| respond(200, body));
        let error = client(&[&proxy]).delete_topic("news").await.unwrap_err();
        assert_eq!(error.code(), "outcome_unknown");
    }
}
