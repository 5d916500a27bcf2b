//! The author of a message is set by the cluster, never by the publisher.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use fanfare_tests::wire::grpc::pb::history_client::HistoryClient;
use fanfare_tests::wire::grpc::pb::item::Item;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http::{self, Answer};
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};
use tonic::Request;

use super::{TIMEOUT, code, get, publish, setup, token};

use ::http::Method;

/// Everybody may use `open.…`.
fn half_open() -> Setup {
    let mut setup = setup(1);
    let open = vec!["open.>".to_owned()];
    setup.auth.anonymous.subscribe.clone_from(&open);
    setup.auth.anonymous.publish = open;
    setup
}

fn with<T>(message: T, credential: &str) -> Result<Request<T>> {
    let mut request = Request::new(message);
    let bearer = format!("Bearer {credential}").parse()?;
    request.metadata_mut().insert("authorization", bearer);
    Ok(request)
}

/// An API key that may publish to `open.…`.
async fn api_key(cluster: &Cluster) -> Result<String> {
    let mut admin = ClusterAdminClient::new(grpc::channel(&cluster.node(0).grpc).await?);
    let key_request = pb::CreateKeyRequest {
        name: "billing".to_owned(),
        publish: vec!["open.>".to_owned()],
        ..pb::CreateKeyRequest::default()
    };
    let operator = cluster.operator().context("an operator")?;
    let made = admin.create_key(with(key_request, operator)?).await?;
    Ok(made.into_inner().key)
}

/// Publishes with an idempotency key.
async fn keyed(cluster: &Cluster, who: Option<&str>, key: &str) -> Result<Answer> {
    let bearer = who.map(|who| format!("Bearer {who}"));
    let mut headers = vec![("content-type", "text/plain"), ("idempotency-key", key)];
    headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
    let path = "/v1/publish?topic=open.keyed&timeout=30";
    http::send(&cluster.node(0).edge, Method::POST, path, &headers, "hello").await
}

#[test]
fn s83_a_message_names_its_author_on_every_transport() -> Result<()> {
    Cluster::run_with(half_open(), async |cluster| {
        let anna = token("anna", Value::Null);
        let key = api_key(cluster).await?;
        for who in [Some(anna.as_str()), Some(key.as_str()), None] {
            let answer = publish(cluster, "open.a", who).await?;
            ensure!(answer.status == 200, "{}", answer.text());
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
            let answer = http::open(edge, Method::GET, &path, &[], bytes::Bytes::new());
            let text = within(route, TIMEOUT, three(answer.await?.into_body())).await??;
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
        let path = "/v1/publish?topic=open.a&by=ben";
        let answer = http::post(edge, path, "text/plain", "x").await?;
        ensure!(answer.status == 400, "{}", answer.text());
        // An exported message can be published again unchanged, by any caller.
        let lines = [
            json!({ "topic": "open.a", "data": "x", "by": "ben" }),
            json!({
                "type": "message", "topic": "open.a", "position": "7-1", "time": "2026-03-01T10:15:30Z",
                "by": "ben", "content_type": "text/plain", "data": "x",
            }),
        ];
        let lines = lines.map(|line| format!("{line}\n")).concat();
        let bearer = format!("Bearer {anna}");
        let headers = [
            ("content-type", "application/x-ndjson"),
            ("authorization", bearer.as_str()),
        ];
        let answers = http::send(edge, Method::POST, "/v1/publish/batch", &headers, lines).await?;
        let answers = answers.text();
        let answers: Vec<&str> = answers.lines().collect();
        ensure!(
            answers[0].contains("invalid_argument") && answers[1].contains("position"),
            "{answers:?}"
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
            let answer = keyed(cluster, who, key).await?;
            ensure!(
                answer.status == wanted,
                "{key}: {} {}",
                answer.status,
                answer.text()
            );
            if wanted != 200 {
                ensure!(code(&answer)? == "idempotency_mismatch");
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
        ensure!(publish(cluster, "open.a", Some(&anna)).await?.status == 200);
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
