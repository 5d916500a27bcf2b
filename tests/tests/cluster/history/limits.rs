//! A shard whose files outgrow its share of `history.disk`.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_core::view::Command;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;
use serde_json::json;

use super::inboxes::{Inboxes, dump, items, summary, topic};
use super::{files, setup};
use crate::support::{TIMEOUT, contains, metric_total, post_batch, status_with, succeeds};

pub(super) const DISK: u64 = 1 << 20;
const TRIMMED: &str = "fanfare_budget_trimmed_total";

pub(super) fn small_disk(nodes: usize) -> Setup {
    Setup {
        history_disk: Some(DISK),
        ..setup(nodes)
    }
}

/// Publishes more than [`DISK`] to topics that each stay below the size from which one would be
/// trimmed before the others.
async fn overfill(cluster: &Cluster, data: &str) -> Result<()> {
    const TOPICS: usize = 500;
    for first in (0..TOPICS).step_by(20) {
        let line = |n| {
            let topic = format!("small.{n:03}");
            format!("{}\n", json!({ "topic": topic, "data": data, "key": "1" }))
        };
        let lines: String = (first..first + 20).map(line).collect();
        until("acks", TIMEOUT, || async {
            let response = post_batch(&cluster.node(0).edge, None, &lines)
                .await?
                .text();
            ensure!(response.matches("\"ack\"").count() == 20, "{response}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[test]
fn the_oldest_messages_of_small_topics_are_trimmed_for_the_disk_budget() -> Result<()> {
    Cluster::run_with(small_disk(3), async |cluster| {
        let data = "x".repeat(3_000);
        overfill(cluster, &data).await?;
        let topics = until("equal replicas within the share", TIMEOUT, || async {
            let first = dump(cluster, 0).await?;
            files::ensure_within_share(cluster, 0, DISK).await?;
            for at in 0..3 {
                ensure!(dump(cluster, at).await? == first, "node {at} differs");
            }
            ensure!(first[0].rows.is_empty(), "nothing is trimmed yet");
            Ok(first)
        });
        let topics = topics.await?;
        let kept = topics.iter().skip_while(|one| one.rows.is_empty());
        ensure!(
            kept.clone().all(|one| one.rows.len() == 1),
            "not the oldest"
        );
        let kept = kept.count();
        let bytes = (kept * data.len()) as u64;
        ensure!(bytes > DISK / 4 * 3, "only {bytes} bytes are left");
        until("the trimmed messages to be counted", TIMEOUT, || async {
            let counted = metric_total(cluster, TRIMMED).await?;
            let now = dump(cluster, 0).await?;
            let trimmed = now.iter().filter(|one| one.rows.is_empty()).count();
            ensure!(counted as usize == trimmed, "{counted} of {trimmed}");
            Ok(())
        })
        .await?;
        for node in cluster.nodes() {
            let oldest = items(node, "small.000", "first").await?;
            assert_eq!(summary(&oldest), ["trimmed"]);
            assert_eq!(
                (&oldest[0]["by"], &oldest[0]["missed"]),
                (&json!("budget"), &json!(1))
            );
        }
        Ok(())
    })
}

#[test]
fn the_disk_budget_trims_nothing_until_a_held_cluster_is_resumed() -> Result<()> {
    Cluster::run_with(small_disk(1), async |cluster| {
        let (after, seconds) = (0, 500);
        let hold = Command::AdoptCopy { after, seconds };
        cluster.metadata(0)?.propose(&hold).await?;
        overfill(cluster, &"x".repeat(3_000)).await?;
        // The budget is checked several times in this time.
        tokio::time::sleep(Duration::from_secs(20)).await;
        ensure!(files::bytes(&cluster.data(0))? > DISK);
        ensure!(metric_total(cluster, TRIMMED).await? == 0.0);

        succeeds(cluster.node(0), &["cluster", "resume", "--yes"]).await?;
        until("a trim", TIMEOUT, || async {
            ensure!(metric_total(cluster, TRIMMED).await? > 0.0, "none yet");
            Ok(())
        })
        .await
    })
}

#[test]
fn messages_that_retain_last_keeps_above_the_share_stay_and_publishes_are_refused() -> Result<()> {
    Cluster::run_with(small_disk(1), async |cluster| {
        let keep = |count| pb::Rules {
            retain_last: Some(count),
            ..pb::Rules::default()
        };
        cluster.put_rule("inbox.*", keep(1_000)).await?;
        let (mut inboxes, node) = (Inboxes::default(), cluster.node(0));
        while inboxes.try_round(node).await?.is_none() {}
        let line = format!(
            "{}\n",
            json!({ "topic": "inbox.new", "data": "x".repeat(20_000) })
        );
        let error = until("a count of the protected bytes", TIMEOUT, || async {
            let error = post_batch(&node.edge, None, &line).await?.json()?["error"].take();
            ensure!(error["code"] == "storage_full", "{error}");
            Ok(error)
        })
        .await?;
        contains(&error.to_string(), &["retain_last"])?;
        inboxes.verify(node).await?;
        status_with(node, &["refuses durable messages", "retain_last"]).await?;

        cluster.put_rule("inbox.*", keep(1)).await?;
        until("publishing to recover", TIMEOUT, || {
            cluster.publish(0, "news", 1..=1)
        })
        .await?;
        until("a trim", TIMEOUT, || async {
            let left = items(node, &topic(0), "first").await?;
            ensure!(
                left[0]["by"] == "budget" && left.len() > 1,
                "{:?}",
                summary(&left)
            );
            Ok(())
        })
        .await
    })
}
