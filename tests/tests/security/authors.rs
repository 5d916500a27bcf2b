//! The author of a message is set by the cluster, never by the publisher.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::pb::history_client::HistoryClient;
use fanfare_tests::wire::grpc::pb::item::Item;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http::HttpResponse;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::{code, get, operate, published, setup};
use crate::support::{TIMEOUT, expect_status, open_stream, post_batch, post_text, send_as, token};

use ::http::Method;

/// Everybody may use `open.…`.
fn half_open() -> Setup {
    let mut setup = setup(1);
    let open = vec!["open.>".to_owned()];
    setup.auth.anonymous.subscribe.clone_from(&open);
    setup.auth.anonymous.publish = open;
    setup
}

/// Publishes with an idempotency key.
async fn keyed(cluster: &Cluster, who: Option<&str>, key: &str) -> Result<HttpResponse> {
    let headers = [("content-type", "text/plain"), ("idempotency-key", key)];
    let path = "/v1/publish?topic=open.keyed&timeout=30";
    let edge = &cluster.node(0).edge;
    send_as(edge, Method::POST, path, who, &headers, "hello").await
}

#[test]
fn s83_a_message_names_its_author_on_every_transport() -> Result<()> {
    Cluster::run_with(half_open(), async |cluster| {
        let anna = token("anna", Value::Null);
        let key = operate(cluster, 0, "token key create billing --publish=open.>").await?;
        for who in [Some(anna.as_str()), Some(key.as_str()), None] {
            published(cluster, "open.a", who).await?;
        }
        let wanted = [json!("anna"), json!(null), json!(null)];
        let authors = |items: &Value| -> Vec<Value> {
            let items = items.as_array().into_iter().flatten();
            items.map(|item| item["by"].clone()).collect()
        };
        let query = "topic=open.a&from=earliest";
        let poll = get(cluster, &format!("/v1/poll?{query}"), None)
            .await?
            .json()?;
        ensure!(authors(&poll["items"]) == wanted, "{poll}");
        let html = get(cluster, &format!("/v1/poll?{query}&format=html"), None)
            .await?
            .text();
        ensure!(
            html.matches("data-by=").count() == 1 && html.contains("data-by=\"anna\""),
            "{html}"
        );

        let mut ws = Ws::open(&cluster.node(0).edge, query).await?;
        let mut received = Vec::new();
        while received.len() < wanted.len() {
            received.extend(authors(&ws.frame().await?["items"]));
        }
        ensure!(received == wanted, "{received:?}");
        for route in ["sse", "tail"] {
            let path = format!("/v1/{route}?{query}");
            let edge = &cluster.node(0).edge;
            let response = open_stream(edge, &path, &[]);
            let text = within(route, TIMEOUT, three(response.await?.into_body())).await??;
            ensure!(text.matches("\"by\":").count() == 1, "{route}: {text}");
            ensure!(text.contains("\"by\":\"anna\""), "{route}: {text}");
        }
        let page = pb::PageRequest {
            topic: "open.a".to_owned(),
            ..pb::PageRequest::default()
        };
        let mut history = HistoryClient::new(grpc::channel(&cluster.node(0).grpc).await?);
        let items = history.page(page).await?.into_inner().items;
        let by = items.into_iter().filter_map(|item| match item.item? {
            Item::Message(message) => Some(message.by),
            Item::Gap(_) => None,
        });
        ensure!(by.eq(["anna", "", ""]));
        Ok(())
    })
}

/// The text of a stream up to its third message.
async fn three(mut body: hyper::body::Incoming) -> Result<String> {
    use http_body_util::BodyExt as _;
    let mut text = String::new();
    while text.matches("\"type\":\"message\"").count() < 3 {
        let frame = body
            .frame()
            .await
            .with_context(|| format!("ended: {text}"))??;
        if let Ok(data) = frame.into_data() {
            text.push_str(std::str::from_utf8(&data)?);
        }
    }
    Ok(text)
}

#[test]
fn s83_the_author_cannot_be_forged() -> Result<()> {
    Cluster::run_with(half_open(), async |cluster| {
        let anna = token("anna", Value::Null);
        let ben = token("ben", Value::Null);
        let edge = &cluster.node(0).edge;
        let response = post_text(edge, "topic=open.a&by=ben", "x").await?;
        expect_status(&response, 400)?;
        // An exported message can be published again unchanged, by any caller.
        let lines = [
            json!({ "topic": "open.a", "data": "x", "by": "ben" }),
            json!({
                "type": "message", "topic": "open.a", "position": "7-1", "time": "2026-03-01T10:15:30Z",
                "by": "ben", "content_type": "text/plain", "data": "x",
            }),
        ];
        let lines = lines.map(|line| format!("{line}\n")).concat();
        let responses = post_batch(edge, Some(&anna), &lines).await?.text();
        let responses: Vec<&str> = responses.lines().collect();
        ensure!(
            responses[0].contains("invalid_argument") && responses[1].contains("position"),
            "{responses:?}"
        );
        let read = get(cluster, "/v1/poll?topic=open.a&from=earliest", None)
            .await?
            .json()?;
        ensure!(read["items"][0]["by"] == "anna", "{read}");

        // A key belongs to one author. Anybody may repeat the key of a message without an author.
        for (who, key, wanted) in [
            (Some(anna.as_str()), "k1", 200),
            (Some(anna.as_str()), "k1", 200),
            (Some(ben.as_str()), "k1", 422),
            (None, "k1", 422),
            (None, "k2", 200),
            (Some(ben.as_str()), "k2", 200),
        ] {
            let response = keyed(cluster, who, key).await?;
            expect_status(&response, wanted).context(key)?;
            if wanted != 200 {
                ensure!(code(&response)? == "idempotency_mismatch");
            }
        }
        Ok(())
    })
}

#[test]
fn a_cluster_can_hide_authors() -> Result<()> {
    let mut setup = half_open();
    setup.auth.author = false;
    Cluster::run_with(setup, async |cluster| {
        let anna = token("anna", Value::Null);
        published(cluster, "open.a", Some(&anna)).await?;
        let read = get(cluster, "/v1/poll?topic=open.a&from=earliest", None)
            .await?
            .json()?;
        ensure!(
            read["items"][0]["data"] == "hello" && read["items"][0]["by"].is_null(),
            "{read}"
        );
        Ok(())
    })
}
