//! Topics that end, as publishers and readers of an edge node see them (E1, E2).

use ::http::Method;
use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Node, TRANSPORTS, Transport};
use serde_json::json;

use crate::support::{
    cursor_of, expect_status, get_with, next_end, next_message, post_text, publish_keyed,
    publish_on_every_path, put_rules, read_numbers, send_as, subscribe,
};

/// Runs a story at an edge node, where `run.*` ends after this time without a message.
fn with_runs(end_after: &str, story: impl AsyncFnOnce(&Node) -> Result<()>) -> Result<()> {
    let mut setup = Setup::of(1);
    setup.edges = 1;
    Cluster::run_with(setup, async |cluster| {
        let node = cluster.node(1);
        put_rules(&node.edge, None, "run.*", json!({ "end_after": end_after })).await?;
        story(node).await
    })
}

#[test]
fn every_transport_reports_the_end_to_live_readers_and_to_those_who_return() -> Result<()> {
    with_runs("10m", async |node| {
        http::publish(&node.edge, "run.1", "1").await?;
        let mut live = Vec::new();
        for transport in TRANSPORTS {
            let mut session = subscribe(transport, node, "run.1", "earliest").await?;
            read_numbers(&mut session, 1..=1).await?;
            live.push((transport, session));
        }
        let last = http::publish(&node.edge, "run.1&end=stopped", "2").await?;
        for (transport, mut session) in live {
            let message = next_message(&mut session).await?;
            assert_eq!(message.end.as_deref(), Some("stopped"), "{transport:?}");
            assert_eq!(next_end(&mut session).await?, "stopped", "{transport:?}");
            let mut again = subscribe(transport, node, "run.1", &last).await?;
            assert_eq!(next_end(&mut again).await?, "stopped", "{transport:?}");
        }
        let cursor = cursor_of(&http::get(&node.edge, "/v1/poll?topic=run.1").await?)?;
        let headers = [("last-event-id", cursor.as_str())];
        let browser = get_with(&node.edge, "/v1/sse?topic=run.1", &headers).await?;
        expect_status(&browser, 204)?;
        let listed = http::get(&node.edge, "/v1/topics?prefix=run.").await?;
        ensure!(listed.json()?["topics"][0]["end"] == "stopped");
        Ok(())
    })
}

#[test]
fn an_ended_topic_refuses_every_publish_until_it_is_deleted() -> Result<()> {
    with_runs("10m", async |node| {
        let finish = || publish_keyed(&node.edge, "run.1&end=done&timeout=30", "k", "bye");
        let ack = finish().await?.json()?;
        ensure!(ack["end_after_ms"] == 600_000, "{ack}");
        ensure!(finish().await?.json()?["duplicate"] == true);
        let codes = publish_on_every_path(node, None, &[("topic", "run.1")]).await?;
        assert_eq!(codes, ["topic_ended"; 4]);
        let late = post_text(&node.edge, "topic=run.1&end=failed", "").await?;
        expect_status(&late, 409)?;
        let late = late.json()?;
        ensure!(
            late["end"] == "done" && late["head"] == ack["position"],
            "{late}"
        );
        let codes =
            publish_on_every_path(node, None, &[("topic", "news"), ("end", "done")]).await?;
        assert_eq!(codes, ["invalid_argument"; 4]);

        let path = "/v1/topics?topic=run.1";
        let deleted = send_as(&node.edge, Method::DELETE, path, None, &[], "").await?;
        expect_status(&deleted, 200)?;
        http::publish(&node.edge, "run.1", "again").await?;
        let poll = http::get(&node.edge, "/v1/poll?topic=run.1")
            .await?
            .json()?;
        ensure!(poll["topics"]["run.1"]["end"].is_null(), "{poll}");
        Ok(())
    })
}

#[test]
fn a_reader_learns_that_a_silent_publisher_has_abandoned_its_topic() -> Result<()> {
    with_runs("30s", async |node| {
        http::publish(&node.edge, "run.1", "1").await?;
        let mut session = subscribe(Transport::Sse, node, "run.1", "earliest").await?;
        read_numbers(&mut session, 1..=1).await?;
        let last = next_message(&mut session).await?;
        ensure!(last.payload.is_empty() && last.end.as_deref() == Some("abandoned"));
        assert_eq!(next_end(&mut session).await?, "abandoned");
        assert_eq!(session.next().await?, None);
        Ok(())
    })
}
