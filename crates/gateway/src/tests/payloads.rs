//! Payloads with unusual encodings, cuts and content types. Every transport treats them alike, and
//! a refusal says where the fault is.

use fanfare_edge::testing::draft;
use fanfare_rpc::public::{Caller, Publisher as _};

use axum::body::Body;
use fanfare_core::receipt::Refusal;

use super::*;

async fn json(fixture: &Fixture, body: impl Into<Body>) -> HttpResponse {
    let request = Request::post(NEWS).header("Content-Type", "application/json");
    fixture.send(request, body).await
}

async fn grpc(fixture: &Fixture, content_type: &str, payload: &str) -> Result<(), Refusal> {
    let draft = draft("news", content_type, payload);
    let within = Duration::from_secs(5);
    let response = fixture.grpc.publish(Caller::default(), draft, within).await;
    response.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_byte_order_mark_before_json_is_dropped() {
    let fixture = Fixture::start().await;
    assert_eq!(json(&fixture, "\u{feff}{\"n\":1}").await.status, 200);
    let line = "\u{feff}{\"topic\":\"news\",\"data\":{\"n\":2}}\r\n\u{feff}\n";
    assert_contains(&fixture.send(batch(), line).await.body, "\"ack\"");
    grpc(&fixture, "application/json", "\u{feff}{\"n\":3}")
        .await
        .unwrap();
    assert_eq!(
        fixture.cluster.placed("news"),
        ["{\"n\":1}", "{\"n\":2}", "{\"n\":3}"]
    );
}

#[tokio::test(start_paused = true)]
async fn invalid_json_is_refused_on_every_transport() {
    let fixture = Fixture::start().await;
    let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
    let detail = "more than 100 levels of lists and objects, at column 101";
    let response = json(&fixture, deep.clone()).await;
    assert_contains(&response.problem(), " invalid_payload ");
    assert_contains(&response.body, detail);
    let line = format!("{{\"topic\":\"news\",\"data\":{deep}}}");
    let response = fixture.send(batch(), line).await;
    assert_contains(&response.body, detail);
    let refusal = grpc(&fixture, "application/json", &deep).await.unwrap_err();
    assert_contains(&refusal.detail, detail);
    assert_eq!(fixture.cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_of_json_says_what_is_wrong_and_where() {
    let fixture = Fixture::start().await;
    let response = json(&fixture, "{\n  \"temp\": NaN\n}").await;
    let detail = "`NaN` is not valid JSON, at line 2, column 11";
    assert!(
        response.json()["detail"]
            .as_str()
            .unwrap()
            .ends_with(detail)
    );
    let lines = "{\"topic\":\"news\",\"data\":\"a\"}\n{\"topic\":\"news\",\"data\":\"b\",}";
    let response = fixture.send(batch(), lines).await;
    let detail = "a comma with nothing after it, at column 28";
    assert_contains(&response.body, detail);
    assert_eq!(fixture.cluster.placed("news"), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_not_ndjson_gets_one_error() {
    let fixture = Fixture::start().await;
    let object = "{\"topic\":\"news\",\"data\":\"a\"}";
    let wide = |text: &str| {
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>()
    };
    for (body, detail) in [
        (
            format!("[\n  {object},\n  {object}\n]").into_bytes(),
            "a JSON list",
        ),
        (format!("[{object},{object}]").into_bytes(), "a JSON list"),
        (
            format!("```json\n{object}\n```\n").into_bytes(),
            "a Markdown fence",
        ),
        (
            "{\n  \"topic\": \"news\",\n  \"data\": 1\n}\n".into(),
            "several lines",
        ),
        (wide(&format!("\u{feff}{object}\r\n{object}\r\n")), "UTF-16"),
        (wide(&format!("{object}\n{object}\n")), "UTF-16"),
    ] {
        let response = fixture.send(batch(), body).await;
        assert_eq!(response.body.lines().count(), 1, "{}", response.body);
        let problem = &response.json()["error"];
        assert!(
            problem["detail"].as_str().unwrap().contains(detail),
            "{problem}"
        );
        assert_eq!(problem["outcome"], "not_placed");
    }
    assert_eq!(fixture.cluster.received(), 0);
}

#[tokio::test(start_paused = true)]
async fn ndjson_has_several_content_types() {
    let fixture = Fixture::start().await;
    let line = "{\"topic\":\"news\",\"data\":\"a\"}";
    for (name, status) in [
        ("Application/JSONL; charset=utf-8", 200),
        ("application/ndjson", 200),
        ("application/json", 400),
    ] {
        let request = Request::post("/v1/publish/batch").header("Content-Type", name);
        assert_eq!(fixture.send(request, line).await.status, status, "{name}");
    }
}
