//! Topics end once, whichever nodes fail (E1, E2).

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};

use super::actions::{attempt, ends_as, publish, set_rules};
use crate::support::{contains, post_text, succeeds, wait_for_metric};

const OPEN: [&str; 3] = ["run.1", "run.2", "run.3"];

fn one_shard() -> Setup {
    Setup {
        shards: 1,
        ..Setup::of(3)
    }
}

#[test]
fn the_next_leader_abandons_each_open_topic_once() -> Result<()> {
    Cluster::run_with(one_shard(), async |cluster| {
        let leader = cluster.leader_of_shard(0).await?;
        let node = cluster.node((leader + 1) % 3);
        set_rules(node).await?;
        for topic in OPEN {
            let ack = attempt(node, &format!("topic={topic}"), "word").await?;
            ensure!(ack["end_after_ms"] == 30_000, "{ack}");
        }
        publish(node, "topic=run.done&end=done", "").await?;
        wait_for_metric(cluster.ops(leader), "fanfare_open_topics", 3.0).await?;

        cluster.kill(leader).await?;
        for topic in OPEN {
            ends_as(node, topic, "abandoned").await?;
        }
        ends_as(node, "run.done", "done").await?;
        let next = cluster.new_leader_of("run.1", leader).await?;
        wait_for_metric(cluster.ops(next), "fanfare_open_topics", 0.0).await
    })
}

#[test]
fn ends_and_deadlines_come_back_from_the_files() -> Result<()> {
    Cluster::run_with(one_shard(), async |cluster| {
        let node = cluster.node(0);
        set_rules(node).await?;
        publish(node, "topic=run.stopped&end=stopped", "").await?;
        publish(node, "topic=run.open", "word").await?;
        // After a scrub, the log has none of these messages.
        succeeds(node, &["cluster", "scrub"]).await?;
        cluster.act_on_all(Act::Kill).await?;
        cluster.act_on_all(Act::Start).await?;
        ends_as(node, "run.stopped", "stopped").await?;
        ends_as(node, "run.open", "abandoned").await
    })
}

/// Writes to `run.1` for longer than its `end_after`, and expects this refusal each time.
pub(super) async fn write_in_vain(edge: &str, code: &str) -> Result<()> {
    for _ in 0..8 {
        tokio::time::sleep(Duration::from_secs(5)).await;
        contains(
            &post_text(edge, "topic=run.1", "word").await?.text(),
            &[code],
        )?;
    }
    Ok(())
}

#[test]
fn a_writer_that_a_draining_node_refuses_is_not_silent() -> Result<()> {
    Cluster::run_with(one_shard(), async |cluster| {
        let node = cluster.node(0);
        set_rules(node).await?;
        succeeds(node, &["cluster", "drain", "n3"]).await?;
        publish(node, "topic=run.1", "word").await?;
        publish(node, "topic=run.dead", "word").await?;
        write_in_vain(&cluster.node(2).edge, "draining").await?;
        ends_as(node, "run.dead", "abandoned").await?;
        publish(node, "topic=run.1", "word").await.map(drop)
    })
}
