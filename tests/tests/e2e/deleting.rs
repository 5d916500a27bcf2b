//! Deleting messages and topics over HTTP, over gRPC and with the Rust client.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_client::Position;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::machine;
use serde_json::{Value, json};
use tonic::Code;

use crate::support::{TIMEOUT, ephemeral, expect_status, send_as};

async fn delete(cluster: &Cluster, at: usize, path: &str) -> Result<HttpResponse> {
    send_as(&cluster.node(at).edge, Method::DELETE, path, None, &[], "").await
}

/// Waits until a node returns these items for `chat`: payloads, and the reasons of gaps.
async fn wait_for_items(cluster: &Cluster, at: usize, expected: Value) -> Result<()> {
    until("the items", TIMEOUT, || async {
        let (mut found, mut from) = (Vec::new(), "from=earliest".to_owned());
        loop {
            let path = format!("/v1/poll?topic=chat&{from}");
            let page = http::get(&cluster.node(at).edge, &path).await?.json()?;
            for item in page["items"].as_array().context("no items")? {
                found.push(item.get("data").unwrap_or(&item["reason"]).clone());
            }
            if page["more"] != true {
                break;
            }
            from = format!("cursor={}", page["cursor"].as_str().context("no cursor")?);
        }
        ensure!(json!(found) == expected, "{found:?}");
        Ok(())
    })
    .await
}

#[test]
fn a_message_is_deleted_through_any_node_and_announced_once() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "chat", 1..=3).await?;
        let position = cluster.position("chat", 2).await?;
        let path = format!("/v1/messages?topic=chat&position={position}&announce=true");
        for at in 0..3 {
            let response = delete(cluster, at, &path).await?;
            expect_status(&response, 200)?;
            let expected = json!({ "topic": "chat", "position": position, "deleted": true });
            ensure!(response.json()? == expected, "{}", response.text());
        }
        for at in 0..3 {
            let expected = json!(["1", "deleted", "3", { "position": position }]);
            wait_for_items(cluster, at, expected).await?;
        }
        Ok(())
    })
}

#[test]
fn a_deletion_that_names_no_message_is_refused_with_the_cause() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.put_rule("live", ephemeral()).await?;
        cluster.publish(0, "chat", 1..=2).await?;
        let live = http::publish(&cluster.node(0).edge, "live", "x").await?;
        let head = cluster.position("chat", 2).await?;
        let epoch = head.parse::<Position>()?.epoch.0;
        let other = epoch + 1;
        for (query, code) in [
            (format!("chat&position={epoch}-3"), "expectation_failed"),
            (format!("chat&position={other}-1"), "expectation_failed"),
            (format!("chat&position={epoch}-0"), "invalid_argument"),
            (
                format!("chat&position={head}&announce=1"),
                "invalid_argument",
            ),
            (format!("chat&position={head}&by=anna"), "invalid_argument"),
            ("chat".to_owned(), "invalid_argument"),
            (format!("live&position={live}"), "invalid_argument"),
            (format!("none&position={head}"), "topic_not_found"),
            (format!("chat.*&position={head}"), "invalid_topic"),
            (format!("$members.chat&position={head}"), "invalid_topic"),
        ] {
            let path = format!("/v1/messages?topic={query}");
            let body = delete(cluster, 0, &path).await?.json()?;
            ensure!(body["code"] == code, "{query}: {body}");
            ensure!(
                code != "expectation_failed" || body["head"] == head,
                "{body}"
            );
        }
        let path = format!("/v1/messages?topic=chat&position={head}");
        expect_status(&http::get(&cluster.node(0).edge, &path).await?, 405)?;
        wait_for_items(cluster, 0, json!(["1", "2"])).await
    })
}

#[test]
fn a_topic_is_deleted_over_http() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "chat", 1..=2).await?;
        let stale = delete(cluster, 0, "/v1/topics?topic=chat&epoch=1").await?;
        expect_status(&stale, 412)?;
        let deleted = delete(cluster, 0, "/v1/topics?topic=chat").await?.json()?;
        ensure!(deleted == json!({ "topic": "chat", "deleted": true }));
        ensure!(!cluster.topic_exists("chat").await?);
        expect_status(&delete(cluster, 0, "/v1/topics?topic=chat").await?, 404)
    })
}

#[test]
fn one_grpc_call_deletes_several_messages_or_none() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "chat", 1..=4).await?;
        let head: Position = cluster.position("chat", 4).await?.parse()?;
        let epoch = head.epoch.0;
        let admin = cluster.topic_admin(0).await?;
        let delete = async |offsets: &[u64]| {
            let at = |&offset| pb::Position { epoch, offset };
            let request = pb::DeleteMessageRequest {
                topic: "chat".to_owned(),
                positions: offsets.iter().map(at).collect(),
                announce: false,
            };
            let response = admin.clone().delete_message(request).await;
            let deleted = response.map(|response| response.into_inner().deleted);
            deleted.map_err(|status| status.code())
        };
        assert_eq!(delete(&[]).await, Err(Code::InvalidArgument));
        assert_eq!(delete(&[1; 1_001]).await, Err(Code::InvalidArgument));
        assert_eq!(delete(&[1, 5]).await, Err(Code::FailedPrecondition));
        assert_eq!(delete(&[3, 2, 3]).await, Ok(2));
        assert_eq!(delete(&[3, 4]).await, Ok(1));
        wait_for_items(cluster, 0, json!(["1", "deleted", "deleted", "deleted"])).await
    })
}

#[test]
fn the_client_deletes_although_its_node_was_the_leader_and_has_died() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "chat", 1..=3).await?;
        let position: Position = cluster.position("chat", 2).await?.parse()?;
        let leader = cluster.leader_of("chat").await?;
        let other = (leader + 1) % 3;
        let edges = [leader, other].map(|at| &cluster.node(at).edge);
        let client = machine::client(&edges)?;
        cluster.kill(leader).await?;

        client.delete_message("chat", position).announce().await?;
        let expected = json!(["1", "deleted", "3", { "position": position.to_string() }]);
        wait_for_items(cluster, other, expected).await?;
        client.delete_topic("chat").await?;
        ensure!(!client.delete_topic("chat").await?);
        let error = client.delete_message("chat", position).await.unwrap_err();
        assert_eq!(error.code(), "topic_not_found");
        Ok(())
    })
}
