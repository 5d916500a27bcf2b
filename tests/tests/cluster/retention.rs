//! A cluster with small history budgets: all replicas trim the same messages, and a reader from an
//! older position learns how much it missed and why.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::TRANSPORTS;

use super::history::files::ensure_within_share;
use crate::support::{
    TIMEOUT, contains, metric_total, next_gap, next_message, subscribe, succeeds,
};

/// The budgets of each node. With four shards per node, each shard gets a quarter.
const BUDGET: u64 = 256 << 10;
const SHARE: u64 = BUDGET / 4;
const DISK: u64 = 1 << 20;
const DISK_SHARE: u64 = DISK / 4;
const MESSAGES: u64 = 200;
/// The payload size. With its overhead, a message counts for more.
const PAYLOAD: usize = 2_048;

fn small_history() -> Setup {
    Setup {
        history_budget: Some(BUDGET),
        history_disk: Some(DISK),
        shards: 4,
        ..Setup::of(3)
    }
}

/// The topic as the i-th node's replica has it.
async fn dump(cluster: &Cluster, at: usize, topic: &str) -> Result<pb::TopicDump> {
    let shard = cluster.shard_of(topic).await?;
    let parts = grpc::dump_shard(&cluster.node(at).grpc, shard).await?;
    let found = parts.into_iter().find(|part| part.topic == topic);
    found.with_context(|| format!("node {at} has no {topic}"))
}

/// The replicas' rows once they are equal and within the shard's share.
async fn settled(cluster: &Cluster, topic: &str) -> Result<pb::TopicDump> {
    until("equal replicas within the share", TIMEOUT, || async {
        ensure_within_share(cluster, cluster.shard_of(topic).await?, DISK_SHARE).await?;
        let mut admin = cluster.topic_admin(0).await?;
        let name = topic.to_owned();
        let response = admin.get(pb::GetTopicRequest { name }).await?.into_inner();
        let first = dump(cluster, 0, topic).await?;
        ensure!(first.start == response.start, "node 0 has yet to trim");
        for at in 1..3 {
            let other = dump(cluster, at, topic).await?;
            ensure!(
                (&first.start, &first.head, &first.chain, &first.rows)
                    == (&other.start, &other.head, &other.chain, &other.rows),
                "node {at} differs"
            );
        }
        Ok(first)
    })
    .await
}

#[test]
fn messages_beyond_the_budget_are_dropped_everywhere_and_reported() -> Result<()> {
    Cluster::run_with(small_history(), async |cluster| {
        let payload = "x".repeat(PAYLOAD);
        for _ in 0..MESSAGES {
            http::publish(&cluster.node(0).edge, "news", &payload).await?;
        }
        // Only what is in files counts, and a scrub writes the buffers.
        succeeds(cluster.node(0), &["cluster", "scrub"]).await?;
        let kept = settled(cluster, "news").await?;
        let start = grpc::position(kept.start)?.offset.0;
        ensure!(start > 1, "nothing was trimmed");
        ensure!(
            (kept.rows.len() * PAYLOAD) as u64 > DISK_SHARE / 2,
            "far more was trimmed than needed"
        );
        let from = cluster.position("news", 0).await?;
        for (at, transport) in TRANSPORTS.into_iter().enumerate() {
            let node = cluster.node(at % 3);
            let mut session = subscribe(transport, node, "news", &from).await?;
            let gap = next_gap(&mut session).await.context(transport)?;
            assert_eq!(
                (gap.reason.as_str(), gap.by.as_deref()),
                ("trimmed", Some("budget")),
                "{transport}"
            );
            assert_eq!(gap.missed, Some(start - 1), "{transport}");
            let next = next_message(&mut session).await?;
            assert_eq!(next.position.offset.0, start, "{transport}");
        }
        counted(cluster).await
    })
}

/// Waits until the leaders have counted a trim, which is after the replicas have trimmed.
async fn counted(cluster: &Cluster) -> Result<()> {
    until("the trims to be counted", TIMEOUT, || async {
        let sum = metric_total(cluster, "fanfare_budget_trims_total").await?;
        ensure!(sum > 0.0, "none is counted");
        Ok(())
    })
    .await
}

#[test]
fn a_rule_too_large_for_any_shard_is_refused_with_the_limit() -> Result<()> {
    Cluster::run_with(small_history(), async |cluster| {
        let rules = |retain_bytes| pb::Rules {
            retain_bytes: Some(retain_bytes),
            ..crate::support::ephemeral()
        };
        let request = pb::PutRuleRequest {
            pattern: "big.>".to_owned(),
            rules: Some(rules(SHARE + 1)),
            ..Default::default()
        };
        let status = cluster.topic_admin(1).await?.put_rule(request).await;
        let status = status.err().context("the rule was accepted")?;
        contains(status.message(), &["retain_bytes", "at most 64 KiB"])?;
        cluster.put_rule("big.>", rules(SHARE)).await
    })
}
