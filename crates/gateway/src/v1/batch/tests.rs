//! Tests of batch publishes over HTTP.

use futures_util::StreamExt as _;
use serde_json::Value;

use super::*;
use crate::testing::{Fixture, HttpResponse, assert_contains, batch, call};

fn lines(response: &HttpResponse) -> Vec<Value> {
    response
        .body
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_bad_line_of_a_batch_fails_alone() {
    let fixture = Fixture::start().await;
    let long = format!(r#"{{"topic":"news","data":"{}"}}"#, "x".repeat(130 << 10));
    let rows = [
        (r#"{"topic":"news","data":{"n": 1},"key":"k1"}"#, "durable"),
        ("not json", "invalid_argument"),
        (r#"{"topic":"news","data":"a","x":1}"#, "invalid_argument"),
        (r#"{"topic":"$sys.x","data":"a"}"#, "invalid_topic"),
        (&long, "payload_too_large"),
        (r#"{"topic":"news","data":"b","ack":"none"}"#, "none"),
        (r#"{"topic":"chat.7","data_base64":"aGk="}"#, "durable"),
        (r#"{"topic":"news","data":"c"}"#, "durable"),
    ];
    // Empty lines get no result.
    let body = rows.map(|(line, _)| line).join("\n\n");
    let response = fixture.send(batch(), body).await;
    assert_eq!(response.status, 200);
    assert_eq!(response.header("content-type"), "application/x-ndjson");
    let lines = lines(&response);
    assert_eq!(lines.len(), rows.len());
    for (index, (line, (_, expected))) in lines.iter().zip(rows).enumerate() {
        assert_eq!(line["index"], index);
        if let Some(error) = line.get("error") {
            assert_eq!(error["code"], expected, "{line}");
            assert_eq!(error["outcome"], "not_placed", "{line}");
        } else {
            assert_eq!(line["ack"]["reached"], expected, "{line}");
        }
    }
    assert_eq!(fixture.cluster.placed("news"), [r#"{"n":1}"#, "b", "c"]);
    assert_eq!(fixture.cluster.placed("chat.7"), ["hi"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_has_its_limits() {
    let fixture = Fixture::with(|config| {
        config.edge.publish.batch_lines = 2;
        config.edge.publish.batch_bytes = 200;
    })
    .await;
    let line = |n: usize| format!("{{\"topic\":\"news\",\"data\":\"{n}\"}}\n");
    let response = fixture
        .send(batch(), (0..4).map(line).collect::<String>())
        .await;
    let ends = lines(&response);
    assert_eq!(ends.len(), 3);
    assert_eq!(ends[2]["error"]["code"], "payload_too_large");
    assert_eq!(fixture.cluster.placed("news"), ["0", "1"]);
    let response = fixture
        .send(batch().header("Content-Length", 201), Body::empty())
        .await;
    assert_contains(&response.problem(), "413 ");
    let large = format!("{{\"topic\":\"news\",\"data\":\"{}\"}}", "x".repeat(200));
    let parts = futures_util::stream::iter([large]).map(Ok::<_, std::io::Error>);
    let response = fixture.send(batch(), Body::from_stream(parts)).await;
    assert_eq!(lines(&response)[0]["error"]["code"], "payload_too_large");
}

#[tokio::test(start_paused = true)]
async fn a_line_gets_its_response_before_the_next_is_sent() {
    let fixture = Fixture::start().await;
    let (client, lines) = mpsc::channel::<Result<String, std::io::Error>>(1);
    let body = Body::from_stream(tokio_stream::wrappers::ReceiverStream::new(lines));
    let response = call(&fixture.router, batch(), body).await;
    let mut responses = response.into_body().into_data_stream();
    let mut next_result = async || -> Value {
        let line = responses.next().await.unwrap().unwrap();
        serde_json::from_slice(&line).unwrap()
    };
    for n in 0..3 {
        // The second line is incomplete, so it is not processed yet.
        let text = format!("{{\"topic\":\"news\",\"data\":\"{n}\"}}\n{{");
        client.send(Ok(text)).await.unwrap();
        let good = next_result().await;
        assert_eq!(good["index"], 2 * n);
        assert_eq!(good["ack"]["position"], format!("101-{}", n + 1));
        client.send(Ok("}\n".to_owned())).await.unwrap();
        assert_eq!(next_result().await["error"]["field"], "topic");
    }
    drop(client);
    assert!(responses.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_truncated_batch_publishes_no_partial_line() {
    let fixture = Fixture::start().await;
    let sent = "{\"topic\":\"news\",\"data\":\"whole\"}\n{\"topic\":\"news\",\"data\":\"cut\"}";
    let parts = stream::iter([Ok(sent), Err(std::io::Error::other("reset"))]);
    let response = fixture.send(batch(), Body::from_stream(parts)).await;
    assert_eq!(lines(&response).len(), 1);
    assert_eq!(fixture.cluster.placed("news"), ["whole"]);
}

/// Sends a batch of one line, with its length.
async fn send_small(fixture: &Fixture, request: http::request::Builder) -> HttpResponse {
    let line = r#"{"topic":"news","data":"small"}"#;
    let request = request.header("Content-Length", line.len());
    fixture.send(request, line).await
}

#[tokio::test(start_paused = true)]
async fn a_small_batch_that_is_not_admitted_gets_503_unless_a_page_sent_it() {
    let fixture = Fixture::start().await;
    fixture.fill_queue("news").await;
    let response = send_small(&fixture, batch()).await;
    assert_eq!(response.status, 503, "{}", response.body);
    assert_contains(&response.problem(), " not_placed retry_later");
    let page = batch().header("Origin", "https://edge.example");
    let response = send_small(&fixture, page).await;
    assert_eq!(response.status, 200);
    assert_eq!(lines(&response)[0]["error"]["status"], 503);
}

#[tokio::test(start_paused = true)]
async fn a_longer_timeout_lets_a_batch_wait_longer() {
    let fixture = Fixture::start().await;
    let body = "{\"topic\":\"news\",\"data\":\"large\"}\n".repeat(500);
    let patient = batch().uri("/v1/publish/batch?timeout=30");
    let request = fixture.send(patient.header("Content-Length", body.len()), body);
    assert_eq!(fixture.after_waiting(20_000, request).await.status, 200);
    assert_eq!(fixture.cluster.placed("news").len(), 500);
}

#[tokio::test(start_paused = true)]
async fn the_upload_of_a_small_batch_does_not_count_as_waiting() {
    let fixture = Fixture::start().await;
    let line = r#"{"topic":"news","data":"slow"}"#;
    let late = fixture.deps.clock.sleep(Duration::from_secs(8));
    let body = stream::once(late.map(move |()| Ok::<_, std::io::Error>(line)));
    let request = batch().header("Content-Length", line.len());
    fixture.send(request, Body::from_stream(body)).await;
    assert_eq!(fixture.cluster.placed("news"), ["slow"]);
}
