//! One tenant fills a shard's share of `history.disk`, and the others do not notice (I1, I2).

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::files;
use super::inboxes::items;
use super::limits::{DISK, small_disk};
use crate::support::{TIMEOUT, contains, post_batch, status_with, wait_for_count};

const QUIET_TENANTS: usize = 20;
const QUIET_MESSAGES: usize = 6;
const FLOOD_BYTES: usize = 20_000;

/// Publishes one message, and returns its error unless that passes by itself.
async fn publish(node: &Node, topic: &str, nth: usize, bytes: usize) -> Result<Option<Value>> {
    let line = json!({ "topic": topic, "data": "x".repeat(bytes), "key": nth.to_string() });
    let line = format!("{line}\n");
    until("a result", TIMEOUT, || async {
        let response = post_batch(&node.edge, None, &line).await?.json()?;
        let error = response.get("error").cloned();
        let is_final = error.as_ref().is_none_or(|it| it["code"] == "storage_full");
        ensure!(is_final, "{response}");
        Ok(error)
    })
    .await
}

fn chat(tenant: usize) -> String {
    format!("t.quiet{tenant}.chat")
}

/// Publishes the messages with these numbers for each quiet tenant.
async fn publish_quietly(node: &Node, numbers: std::ops::Range<usize>) -> Result<()> {
    for nth in numbers {
        for tenant in 0..QUIET_TENANTS {
            let error = publish(node, &chat(tenant), nth, 1_000).await?;
            ensure!(error.is_none(), "{error:?}");
        }
    }
    Ok(())
}

async fn ensure_nothing_quiet_is_lost(cluster: &Cluster) -> Result<()> {
    for tenant in 0..QUIET_TENANTS {
        let all = items(cluster.node(tenant % 3), &chat(tenant), "first").await?;
        let messages = all.iter().filter(|item| item["data"].is_string()).count();
        assert_eq!((messages, all.len()), (QUIET_MESSAGES, QUIET_MESSAGES));
    }
    Ok(())
}

#[test]
fn a_flood_of_many_topics_trims_only_its_own_prefix_and_is_named() -> Result<()> {
    Cluster::run_with(small_disk(3), async |cluster| {
        let (node, note) = (cluster.node(0), |n| format!("t.noisy.ticket.{n}.note"));
        publish_quietly(node, 0..QUIET_MESSAGES).await?;
        for nth in 0..120 {
            let error = publish(node, &note(nth), 0, FLOOD_BYTES).await?;
            ensure!(error.is_none(), "{error:?}");
        }
        until("the flood to be trimmed", TIMEOUT, || async {
            let older = items(node, &note(50), "first").await?;
            ensure!(older[0]["by"] == "budget", "it is still there");
            files::ensure_within_share(cluster, 0, DISK).await
        })
        .await?;
        ensure_nothing_quiet_is_lost(cluster).await?;
        let newest = items(node, &note(119), "first").await?;
        ensure!(newest[0]["data"].is_string(), "{newest:?}");
        let parts = ["`t.noisy.ticket`", "caused a trim"];
        status_with(cluster.node(1), &parts).await.map(drop)
    })
}

#[test]
fn a_flood_that_retain_last_protects_is_refused_alone_and_is_named() -> Result<()> {
    Cluster::run_with(small_disk(3), async |cluster| {
        let latest = pb::Rules {
            retain_last: Some(1),
            ..pb::Rules::default()
        };
        cluster.put_rule("t.*.metric.*", latest).await?;
        let node = cluster.node(0);
        publish_quietly(node, 0..QUIET_MESSAGES - 1).await?;
        let mut stored = 0;
        let error = loop {
            let topic = format!("t.noisy.metric.{stored}");
            if let Some(error) = publish(node, &topic, 0, FLOOD_BYTES).await? {
                break error;
            }
            stored += 1;
            ensure!(stored * FLOOD_BYTES < DISK as usize / 2 * 3, "no refusal");
        };
        ensure!(stored * FLOOD_BYTES > DISK as usize, "only {stored} fit");
        contains(&error.to_string(), &["`t.noisy.metric`", "retain_last"])?;

        publish_quietly(node, QUIET_MESSAGES - 1..QUIET_MESSAGES).await?;
        for topic in ["t.quiet0.metric.load", "t.new.chat"] {
            assert_eq!(publish(node, topic, 0, 1_000).await?, None, "{topic}");
        }
        status_with(cluster.node(1), &["`t.noisy.metric`", "retain_last"]).await?;
        let ops = cluster.ops(cluster.leader_of_shard(0).await?);
        wait_for_count(ops, "fanfare_remarks").await?;
        let ratio = wait_for_count(ops, "fanfare_pool_used_ratio{pool=\"protected\"}").await?;
        ensure!((1.0..1.5).contains(&ratio), "{ratio}");
        ensure_nothing_quiet_is_lost(cluster).await
    })
}
