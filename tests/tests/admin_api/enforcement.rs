//! What publishers see of quotas (I3).

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_client::{Draft, PublishOptions, Publisher, Via};
use fanfare_core::quota::QuotaTable;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, until_every};
use fanfare_tests::wire::machine;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::call;
use crate::support::{
    TIMEOUT, contains, ephemeral, metric, metric_total, post_batch, post_text, publish_keyed,
    succeeds, wait_for_metric,
};

const LIMIT: u64 = 64 << 10;
const MESSAGE: usize = 2_000;
/// The pace of a tenant that fills its quota.
const INTERVAL: Duration = Duration::from_millis(250);

/// Sets the limits of `t.*.>`, and waits until the storage nodes know them.
async fn set_quota(cluster: &Cluster, storage_nodes: usize, limits: Value) -> Result<()> {
    let table = |at| anyhow::Ok(QuotaTable::clone(&cluster.local_view(at)?.quotas));
    let (before, put) = (table(0)?, "PUT /v1/quotas?pattern=t.*.%3E");
    let row = call(cluster.node(0), put, &limits.to_string()).await?;
    ensure!(row["pattern"] == "t.*.>", "{row}");
    until("the quota on every node", TIMEOUT, || async {
        for at in 0..storage_nodes {
            ensure!(table(at)? != before);
        }
        Ok(())
    })
    .await
}

/// Publishes one message, and returns its ack or the error that is not worth a retry.
async fn publish(node: &Node, topic: &str, key: &str) -> Result<Value> {
    until("a result", TIMEOUT, || async {
        let response = publish_keyed(&node.edge, topic, key, &"x".repeat(MESSAGE)).await?;
        ensure!(!response.status.is_server_error(), "{}", response.text());
        response.json()
    })
    .await
}

/// Publishes to the topics that `topic` numbers until one is refused, and returns the error.
async fn fill(node: &Node, topic: impl Fn(usize) -> String) -> Result<Value> {
    let mut count = 0;
    until_every("a refusal", TIMEOUT, INTERVAL, || {
        count += 1;
        let (topic, key) = (topic(count), count.to_string());
        async move {
            let result = publish(node, &topic, &key).await?;
            ensure!(result["code"].is_string(), "{result}");
            Ok(result)
        }
    })
    .await
}

async fn usage(node: &Node) -> Result<Value> {
    Ok(call(node, "GET /v1/usage?pattern=t.a.%3E", "").await?["usage"][0].take())
}

fn ensure_refused(result: &Value, field: &str) -> Result<()> {
    let is_refused = result["code"] == "limit_exceeded" && result["field"] == field;
    ensure!(is_refused, "{result}");
    contains(&result.to_string(), &["`t.a`", "fanfare quota set"])
}

fn ensure_acked(result: &Value) -> Result<()> {
    ensure!(result["position"].is_string(), "{result}");
    Ok(())
}

#[test]
fn a_full_tenant_is_refused_alone_also_after_a_failover_and_until_it_deletes_a_topic() -> Result<()>
{
    let setup = Setup {
        edges: 1,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let edge = cluster.node(3);
        cluster.put_rule("t.*.typing", ephemeral()).await?;
        set_quota(cluster, 3, json!({ "bytes": LIMIT })).await?;
        ensure_acked(&publish(edge, "t.a.0", "first").await?)?;
        let error = fill(edge, |n| format!("t.a.{}", n % 4)).await?;
        ensure_refused(&error, "quota.bytes")?;
        let bytes = usage(edge).await?["bytes"].as_u64().unwrap_or(0);
        let most = LIMIT + LIMIT / 4 + (8 + 3) * 2_200;
        ensure!((LIMIT..=most).contains(&bytes), "{bytes}");
        ensure!(metric_total(cluster, "fanfare_tenants_full").await? >= 1.0);
        let refusals = "fanfare_quota_refusals_total{limit=\"bytes\"}";
        ensure!(metric(cluster.ops(3), refusals).await? == 1.0);
        for topic in ["t.a.typing", "t.a", "t.a2.x", "t.b.x"] {
            ensure_acked(&publish(edge, topic, "other").await?)?;
        }

        cluster.kill(cluster.leader_of("t.a.0").await?).await?;
        let error = fill(edge, |_| "t.a.0".to_owned()).await?;
        ensure_refused(&error, "quota.bytes")?;
        ensure!(publish(edge, "t.a.0", "first").await?["duplicate"] == true);

        for topic in ["t.a.0", "t.a.1", "t.a.2"] {
            until("the deletion", TIMEOUT, || cluster.delete_topic(topic)).await?;
        }
        until("room", TIMEOUT, || async {
            ensure_acked(&publish(edge, "t.a.0", "again").await?)
        })
        .await
    })
}

#[test]
fn the_quota_of_topics_refuses_new_ones_however_they_are_created() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_quota(cluster, 1, json!({ "topics": 3 })).await?;
        ensure_refused(&fill(node, |n| format!("t.a.{n}")).await?, "quota.topics")?;
        ensure!(usage(node).await?["topics"] == 3);
        ensure_acked(&publish(node, "t.a.1", "more").await?)?;

        // The measurement becomes too old to refuse for good, and a creation waits for the next.
        tokio::time::sleep(Duration::from_secs(10)).await;
        let create = "PUT /v1/topics?topic=t.a.new";
        ensure_refused(&call(node, create, "{}").await?, "quota.topics")?;
        let created = call(node, create, r#"{"class":"ephemeral"}"#).await?;
        ensure!(created["class"] == "ephemeral", "{created}");
        let refusals = "fanfare_quota_refusals_total{limit=\"topics\"}";
        ensure!(metric(cluster.ops(0), refusals).await? == 2.0);
        let lasting =
            "fanfare_lasting_refusal_seconds{request=\"publish\",code=\"limit_exceeded\"}";
        ensure!(metric(cluster.ops(0), lasting).await.is_err());
        Ok(())
    })
}

#[test]
fn a_quota_below_the_usage_drops_nothing_and_refuses_until_it_is_raised() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, ops) = (cluster.node(0), cluster.ops(0));
        for key in 0..50 {
            ensure_acked(&publish(node, "t.a.x", &format!("old-{key}")).await?)?;
        }
        set_quota(cluster, 1, json!({ "bytes": LIMIT, "topics": 1 })).await?;
        ensure_refused(&fill(node, |_| "t.a.x".to_owned()).await?, "quota.bytes")?;
        ensure_refused(&publish(node, "t.a.y", "both").await?, "quota.bytes")?;
        let used = usage(node).await?;
        ensure!(used["bytes"].as_u64() > Some(50 * MESSAGE as u64), "{used}");
        ensure!(used["published"].as_u64() <= Some(50 + 8), "{used}");
        wait_for_metric(ops, "fanfare_tenants_full", 1.0).await?;

        set_quota(cluster, 1, json!({ "bytes": 10 * LIMIT })).await?;
        ensure_acked(&publish(node, "t.a.y", "raised").await?)?;
        wait_for_metric(ops, "fanfare_tenants_full", 0.0).await
    })
}

#[test]
fn a_tenant_above_its_rate_is_refused_before_a_leader_hears_of_it() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (edge, ops) = (&cluster.node(0).edge, cluster.ops(0));
        set_quota(cluster, 1, json!({ "rate": 2 })).await?;
        let line = format!("{}\n", json!({ "topic": "t.a.x", "data": 1 }));
        let text = post_batch(edge, None, &line.repeat(40)).await?.text();
        let results = text.lines().map(str::parse);
        let results = results.collect::<Result<Vec<Value>, _>>()?;
        let (acked, refused) = results.split_at(4);
        ensure!(acked.iter().all(|one| one["ack"].is_object()), "{text}");
        let is_limited = |one: &Value| {
            let error = &one["error"];
            error["code"] == "rate_limited"
                && error["field"] == "quota.rate"
                && error["retry_after_ms"].is_u64()
        };
        ensure!(refused.iter().all(is_limited), "{text}");
        ensure!(metric(ops, "fanfare_publish_drafts_total").await? == 4.0);
        let refusals = "fanfare_quota_refusals_total{limit=\"rate\"}";
        ensure!(metric(ops, refusals).await? == 36.0);
        ensure_acked(&post_text(edge, "topic=t.b.x", "hello").await?.json()?)
    })
}

#[test]
fn the_rust_client_waits_for_the_rate_in_order_and_gives_up_at_a_full_quota() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_quota(cluster, 1, json!({ "topics": 1, "rate": 5 })).await?;
        for (via, tenant) in [(Via::Grpc, "a"), (Via::Ws, "b"), (Via::Http, "c")] {
            let options = PublishOptions {
                via,
                ..PublishOptions::default()
            };
            let publisher = Publisher::start(machine::current(), node.endpoints("http"), options);
            let mut pending = Vec::new();
            for _ in 0..30 {
                pending.push(publisher.submit(text(&format!("t.{tenant}.x"))?).await?);
            }
            for (offset, one) in (1..).zip(&mut pending) {
                let position = one.outcome().await?.position;
                ensure!(position.map(|at| at.offset.0) == Some(offset), "{via:?}");
            }
            ensure!(publisher.sent_again() > 0, "{via:?} was not limited");
            let refused = publisher.publish(text(&format!("t.{tenant}.y"))?).await;
            contains(&format!("{refused:?}"), &["quota.topics"])?;
        }
        let refusals = "fanfare_quota_refusals_total{limit=\"topics\"}";
        ensure!(metric(cluster.ops(0), refusals).await? == 3.0);
        Ok(())
    })
}

fn text(topic: &str) -> Result<Draft> {
    Ok(Draft::new(topic.parse()?, "text/plain".parse()?, "hello"))
}

async fn delete(node: &Node, ack: &Value, announce: bool) -> Result<Value> {
    let position = ack["position"].as_str().unwrap_or_default();
    let query = format!("topic=t.a.x&position={position}&announce={announce}");
    call(node, &format!("DELETE /v1/messages?{query}"), "").await
}

#[test]
fn a_full_tenant_makes_room_by_deleting_messages_that_are_in_files() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, mut acks) = (cluster.node(0), Vec::new());
        for key in 0..30 {
            acks.push(publish(node, "t.a.x", &format!("old-{key}")).await?);
        }
        set_quota(cluster, 1, json!({ "bytes": LIMIT })).await?;
        ensure_refused(&fill(node, |_| "t.a.x".to_owned()).await?, "quota.bytes")?;
        succeeds(node, &["cluster", "scrub"]).await?;
        for ack in acks.iter().step_by(2) {
            ensure!(delete(node, ack, true).await?["deleted"] == true);
        }
        until("room", TIMEOUT, || async {
            ensure_acked(&publish(node, "t.a.x", "again").await?)
        })
        .await
    })
}

#[test]
fn announced_deletions_count_towards_the_rate() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let ack = publish(node, "t.a.x", "first").await?;
        set_quota(cluster, 1, json!({ "rate": 1 })).await?;
        until("a refusal", TIMEOUT, || async {
            let result = delete(node, &ack, true).await?;
            ensure!(result["field"] == "quota.rate", "{result}");
            Ok(())
        })
        .await?;
        ensure!(delete(node, &ack, false).await?["deleted"] == true);
        Ok(())
    })
}
