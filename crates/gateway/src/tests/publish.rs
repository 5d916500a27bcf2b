//! Every outcome of a publish over HTTP.

use std::time::Duration;

use fanfare_core::code::Outcome;
use futures_util::StreamExt as _;

use crate::testing::Fixture;
use axum::body::Body;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::config::EdgeConfig;
use fanfare_edge::testing::LeaderBehavior;
use http::Request;

const NEWS: &str = "/v1/publish?topic=news";
const BATCH: &str = "/v1/publish/batch";

fn post(uri: &str) -> http::request::Builder {
    Request::post(uri)
}

#[tokio::test(start_paused = true)]
async fn a_publish_returns_its_position() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let answer = fixture.send(post(NEWS), "hi").await;
    assert_eq!(answer.status, 200);
    assert_eq!(
        answer.body.strip_suffix('\n'),
        Some(
            r#"{"topic":"news","position":"101-1","class":"durable","reached":"durable","duplicate":false}"#
        )
    );
    let keyed = || post(NEWS).header("Idempotency-Key", "\"a1\"");
    assert_eq!(
        fixture.send(keyed(), "two").await.json()["dedup"]["remaining_ms"],
        120_000
    );
    let untouched = post(NEWS).header("Content-Encoding", "identity");
    let again = untouched.header("Idempotency-Key", "a1");
    let again = fixture.send(again, "two").await;
    assert_eq!(again.json()["duplicate"], true);
    assert_eq!(again.json()["position"], "101-2");
    assert_eq!(fixture.cluster.placed("news"), ["hi", "two"]);
}

#[tokio::test(start_paused = true)]
async fn ack_none_is_202_and_placed_in_the_background() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let answer = fixture
        .send(post("/v1/publish?topic=news&ack=none"), "quiet")
        .await;
    assert_eq!(answer.status, 202);
    assert_eq!(
        answer.body.strip_suffix('\n'),
        Some(r#"{"topic":"news","class":"durable","reached":"none"}"#),
        "a line, for terminals"
    );
    fixture.edge.publisher().idle().await;
    assert_eq!(fixture.cluster.placed("news"), ["quiet"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_error_is_named_and_nothing_is_placed() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let json = |body: &'static str| (post(NEWS).header("Content-Type", "application/json"), body);
    let cases = [
        ((post("/v1/publish"), "x"), 400, "invalid_argument", "topic"),
        (
            (post("/v1/publish?topic=a..b"), "x"),
            400,
            "invalid_topic",
            "topic",
        ),
        (
            (post("/v1/publish?topic=$sys.a"), "x"),
            400,
            "invalid_topic",
            "topic",
        ),
        (
            (post("/v1/publish?topic=news&colour=red"), "x"),
            400,
            "invalid_argument",
            "colour",
        ),
        (
            (post("/v1/publish?topic=news&timeout=31"), "x"),
            400,
            "invalid_argument",
            "timeout",
        ),
        (
            (post("/v1/publish?topic=news&event=$gap"), "x"),
            400,
            "invalid_argument",
            "event",
        ),
        (
            (post("/v1/publish?topic=news&tag=A:1"), "x"),
            400,
            "invalid_argument",
            "tag",
        ),
        (json("{oops"), 400, "invalid_payload", "body"),
        (
            (post(NEWS).header("Idempotency-Key", ""), "x"),
            400,
            "invalid_argument",
            "Idempotency-Key",
        ),
        (
            (post(NEWS).header("Idempotency-Age", "5"), "x"),
            400,
            "invalid_argument",
            "Idempotency-Age",
        ),
        (
            (post(NEWS).header("Content-Type", "nonsense"), "x"),
            400,
            "invalid_argument",
            "Content-Type",
        ),
        (
            (post(NEWS).header("Content-Encoding", "gzip"), "x"),
            415,
            "invalid_argument",
            "Content-Encoding",
        ),
        ((post(BATCH), "{}"), 400, "invalid_argument", "Content-Type"),
    ];
    for ((request, body), status, code, field) in cases {
        let answer = fixture.send(request, body).await;
        let (s, c, outcome, advice) = answer.problem();
        assert_eq!(
            (s, &*c, &*outcome, &*advice),
            (status, code, "not_placed", "give_up"),
            "{field}"
        );
        assert_eq!(answer.json()["field"], field);
    }
    let twice = post(NEWS)
        .header("Idempotency-Key", "a")
        .header("Idempotency-Key", "b");
    assert_eq!(
        fixture.send(twice, "x").await.json()["field"],
        "Idempotency-Key"
    );
    assert_eq!(fixture.cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_payload_above_the_limit_is_413_with_and_without_a_length() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let fits = "x".repeat(64 << 10);
    assert_eq!(fixture.send(post(NEWS), fits.clone()).await.status, 200);
    let answer = fixture.send(post(NEWS), fits.clone() + "x").await;
    assert_eq!(answer.problem().0, 413);
    let parts = futures_util::stream::iter([fits, "x".to_owned()]).map(Ok::<_, std::io::Error>);
    let answer = fixture.send(post(NEWS), Body::from_stream(parts)).await;
    assert_eq!(
        answer.problem(),
        (
            413,
            "payload_too_large".into(),
            "not_placed".into(),
            "give_up".into()
        )
    );
    let sized = post(NEWS).header("Content-Length", (64 << 10) + 1);
    assert_eq!(
        fixture.send(sized, Body::empty()).await.problem().0,
        413,
        "before the body is read"
    );
}

#[tokio::test(start_paused = true)]
async fn refusals_of_the_leader_keep_code_status_outcome_and_advice() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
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
        let answer = fixture.send(post(NEWS), "x").await;
        let outcome = code.publish_outcome();
        let said = (
            status,
            code.to_string(),
            outcome.as_str().to_owned(),
            advice.to_owned(),
        );
        assert_eq!(answer.problem(), said);
        assert_eq!(answer.header("retry-after"), "2", "seconds, rounded up");
        assert_eq!(answer.header("cache-control"), "no-store");
        assert_ne!(outcome, Outcome::None);
    }
}

#[tokio::test(start_paused = true)]
async fn expectations_and_keys_are_checked_by_the_leader() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let first = "/v1/publish?topic=news&expect=0-0";
    assert_eq!(fixture.send(post(first), "a").await.status, 200);
    let answer = fixture.send(post(first), "b").await;
    assert_eq!(answer.problem().0, 412);
    assert_eq!(answer.json()["head"], "101-1");
    let keyed = || post(NEWS).header("Idempotency-Key", "k");
    fixture.send(keyed(), "c").await;
    let answer = fixture.send(keyed(), "another body").await;
    assert_eq!(
        (answer.problem().0, answer.problem().1),
        (422, "idempotency_mismatch".to_owned())
    );
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_is_504_and_an_unsent_message_is_503() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let url = "/v1/publish?topic=news&timeout=2";
    fixture.cluster.set_behavior(LeaderBehavior::Ignore);
    let answer = fixture.send(post(url), "x").await;
    assert_eq!(
        answer.problem(),
        (
            504,
            "outcome_unknown".into(),
            "unknown".into(),
            "retry_same_key".into()
        )
    );
    assert_eq!(answer.json()["topic"], "news");
    fixture.cluster.elect(None);
    fixture.cluster.set_behavior(LeaderBehavior::Serve);
    let answer = fixture.send(post(url), "x").await;
    assert_eq!(
        answer.problem(),
        (
            503,
            "no_quorum".into(),
            "not_placed".into(),
            "retry_later".into()
        )
    );
}

#[tokio::test(start_paused = true)]
async fn a_body_timeout_is_408_without_a_body() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    let never = futures_util::stream::pending::<Result<Vec<u8>, std::io::Error>>();
    let answer = fixture.send(post(NEWS), Body::from_stream(never)).await;
    assert_eq!((answer.status, answer.body.as_str()), (408, ""));
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_sends_publishers_elsewhere() {
    let fixture = Fixture::open(EdgeConfig::default()).await;
    fixture.edge.drain(Duration::from_secs(1)).await;
    let answer = fixture.send(post(NEWS), "x").await;
    assert_eq!(
        answer.problem(),
        (
            503,
            "draining".into(),
            "not_placed".into(),
            "reroute".into()
        )
    );
}
