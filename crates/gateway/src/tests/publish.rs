//! Every outcome of a publish over HTTP.

use fanfare_core::code::Outcome;
use futures_util::StreamExt as _;

use axum::body::Body;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::testing::LeaderBehavior;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_publish_returns_its_position() {
    let fixture = Fixture::start().await;
    let response = fixture.send(post(NEWS), "hi").await;
    assert_eq!(response.status, 200);
    let ack = r#"{"topic":"news","position":"101-1","class":"durable","reached":"durable","duplicate":false}"#;
    assert_eq!(response.body, format!("{ack}\n"));
    let keyed = post(NEWS).header("Idempotency-Key", "\"a1\"");
    let first = fixture.send(keyed, "two").await;
    assert_eq!(first.json()["dedup"]["remaining_ms"], 120_000);
    let untouched = post(NEWS).header("Content-Encoding", "identity");
    let again = untouched.header("Idempotency-Key", "a1");
    let again = fixture.send(again, "two").await;
    assert_eq!(again.json()["duplicate"], true);
    assert_eq!(again.json()["position"], "101-2");
    assert_eq!(fixture.cluster.placed("news"), ["hi", "two"]);
}

#[tokio::test(start_paused = true)]
async fn ack_none_is_202_and_placed_in_the_background() {
    let fixture = Fixture::start().await;
    let response = fixture
        .send(post("/v1/publish?topic=news&ack=none"), "quiet")
        .await;
    assert_eq!(response.status, 202);
    let ack = r#"{"topic":"news","class":"durable","reached":"none"}"#;
    assert_eq!(response.body, format!("{ack}\n"), "a line, for terminals");
    fixture.edge.publisher().idle().await;
    assert_eq!(fixture.cluster.placed("news"), ["quiet"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_error_is_named_and_nothing_is_placed() {
    let fixture = Fixture::start().await;
    let refused = async |request, body: &'static str, status_and_code: &str, field: &str| {
        let response = fixture.send(request, body).await;
        let expected = format!("{status_and_code} not_placed give_up");
        assert_eq!(response.problem(), expected, "{field}");
        assert_eq!(response.json()["field"], field);
    };
    const INVALID: &str = "400 invalid_argument";
    for (query, problem, field) in [
        ("", INVALID, "topic"),
        ("?topic=a..b", "400 invalid_topic", "topic"),
        ("?topic=$sys.a", "400 invalid_topic", "topic"),
        ("?topic=news&colour=red", INVALID, "colour"),
        ("?topic=news&timeout=31", INVALID, "timeout"),
        ("?topic=news&event=$gap", INVALID, "event"),
        ("?topic=news&tag=A:1", INVALID, "tag"),
    ] {
        refused(post(&format!("/v1/publish{query}")), "x", problem, field).await;
    }
    for (name, value, problem) in [
        ("Idempotency-Key", "", INVALID),
        ("Idempotency-Age", "5", INVALID),
        ("Content-Type", "nonsense", INVALID),
        ("Content-Encoding", "gzip", "415 invalid_argument"),
    ] {
        refused(post(NEWS).header(name, value), "x", problem, name).await;
    }
    let json = post(NEWS).header("Content-Type", "application/json");
    refused(json, "{oops", "400 invalid_payload", "body").await;
    refused(post("/v1/publish/batch"), "{}", INVALID, "Content-Type").await;
    let twice = post(NEWS)
        .header("Idempotency-Key", "a")
        .header("Idempotency-Key", "b");
    refused(twice, "x", INVALID, "Idempotency-Key").await;
    assert_eq!(fixture.cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_payload_above_the_limit_is_413_with_and_without_a_length() {
    let fixture = Fixture::start().await;
    let fits = "x".repeat(64 << 10);
    assert_eq!(fixture.send(post(NEWS), fits.clone()).await.status, 200);
    let response = fixture.send(post(NEWS), fits.clone() + "x").await;
    assert_contains(&response.problem(), "413 ");
    let parts = futures_util::stream::iter([fits, "x".to_owned()]).map(Ok::<_, std::io::Error>);
    let response = fixture.send(post(NEWS), Body::from_stream(parts)).await;
    assert_eq!(
        response.problem(),
        "413 payload_too_large not_placed give_up"
    );
    let sized = post(NEWS).header("Content-Length", (64 << 10) + 1);
    // The declared length is refused before the body is read.
    assert_contains(&fixture.send(sized, Body::empty()).await.problem(), "413 ");
}

#[tokio::test(start_paused = true)]
async fn refusals_of_the_leader_keep_code_status_outcome_and_advice() {
    let fixture = Fixture::start().await;
    let cases = [
        (Code::NoQuorum, 503, "retry_later"),
        (Code::Overloaded, 503, "retry_later"),
        (Code::StorageFull, 507, "retry_later"),
        (Code::RateLimited, 429, "retry_later"),
        (Code::DeadlineExceeded, 503, "retry_later"),
        (Code::IdempotencyExpired, 422, "give_up"),
        (Code::TopicNotFound, 404, "give_up"),
        (Code::LimitExceeded, 403, "give_up"),
        (Code::NotReady, 503, "reroute"),
        (Code::OutcomeUnknown, 504, "retry_same_key"),
        (Code::Internal, 500, "retry_same_key"),
    ];
    for (code, status, advice) in cases {
        let refusal = Refusal::for_publish(code, "as a test wants").retry_after(1_500);
        fixture
            .cluster
            .set_behavior(LeaderBehavior::Refuse(refusal));
        let response = fixture.send(post(NEWS), "x").await;
        let outcome = code.publish_outcome();
        let expected = format!("{status} {code} {} {advice}", outcome.as_str());
        assert_eq!(response.problem(), expected);
        assert_eq!(response.header("retry-after"), "2", "seconds, rounded up");
        assert_eq!(response.header("cache-control"), "no-store");
        assert_ne!(outcome, Outcome::None);
    }
}

#[tokio::test(start_paused = true)]
async fn expectations_and_keys_are_checked_by_the_leader() {
    let fixture = Fixture::start().await;
    let first = "/v1/publish?topic=news&expect=0-0";
    assert_eq!(fixture.send(post(first), "a").await.status, 200);
    let response = fixture.send(post(first), "b").await;
    assert_contains(&response.problem(), "412 ");
    assert_eq!(response.json()["head"], "101-1");
    let keyed = || post(NEWS).header("Idempotency-Key", "k");
    fixture.send(keyed(), "c").await;
    let response = fixture.send(keyed(), "another body").await;
    assert_contains(&response.problem(), "422 idempotency_mismatch");
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_is_504_and_an_unsent_message_is_503() {
    let fixture = Fixture::start().await;
    let url = "/v1/publish?topic=news&timeout=2";
    fixture.cluster.set_behavior(LeaderBehavior::Ignore);
    let response = fixture.send(post(url), "x").await;
    assert_eq!(
        response.problem(),
        "504 outcome_unknown unknown retry_same_key"
    );
    assert_eq!(response.json()["topic"], "news");
    fixture.cluster.elect(None);
    fixture.cluster.set_behavior(LeaderBehavior::Serve);
    let response = fixture.send(post(url), "x").await;
    assert_eq!(response.problem(), "503 no_quorum not_placed retry_later");
}

#[tokio::test(start_paused = true)]
async fn a_body_timeout_is_408_without_a_body() {
    let fixture = Fixture::start().await;
    let never = futures_util::stream::pending::<Result<Vec<u8>, std::io::Error>>();
    let response = fixture.send(post(NEWS), Body::from_stream(never)).await;
    assert_eq!((response.status, response.body.as_str()), (408, ""));
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_sends_publishers_elsewhere() {
    let fixture = Fixture::start().await;
    fixture.edge.drain(Duration::from_secs(1)).await;
    let response = fixture.send(post(NEWS), "x").await;
    assert_eq!(response.problem(), "503 draining not_placed reroute");
}
