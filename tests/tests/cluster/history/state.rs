//! The values of a topic outlast its messages, its leaders and damage, and can be erased (S1, S2, C37).

use anyhow::{Result, ensure};
use fanfare_core::position::Position;
use fanfare_server::dev::Act;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb;

use super::super::actions::{attempt, publish, set_rules, values};
use super::inboxes::items;
use super::{files, scrub, setup};
use crate::support::succeeds;

const BOARD: &str = "board.1";

async fn set(cluster: &Cluster, name: &str, text: &str) -> Result<String> {
    publish(cluster.node(0), &format!("topic={BOARD}&set={name}"), text).await
}

/// Verifies the values with each node as the leader, because only the leader serves them.
async fn every_replica_has(cluster: &Cluster, expected: &[&str]) -> Result<()> {
    for at in 0..cluster.nodes().len() {
        cluster.transfer(0, at).await?;
        assert_eq!(values(cluster.node(0), BOARD).await?, expected, "node {at}");
    }
    Ok(())
}

#[test]
fn a_value_is_replaced_only_once_across_a_failover_and_a_restart() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let node = cluster.node(0);
        set_rules(node).await?;
        let first = set(cluster, "votes", "1").await?;
        for name in ["a", "b", "c"] {
            set(cluster, name, name).await?;
        }
        scrub(cluster).await?;
        publish(node, &format!("topic={BOARD}&unset=b"), "").await?;

        cluster.transfer(0, 1).await?;
        cluster.kill(1).await?;
        let swap = format!("topic={BOARD}&set=votes&expect_value={first}");
        let second = publish(node, &swap, "2").await?;
        cluster.start_node(1).await?;
        cluster.act_on_all(Act::Kill).await?;
        cluster.act_on_all(Act::Start).await?;
        let refusal = attempt(node, &swap, "3").await?;
        ensure!(
            refusal["code"] == "expectation_failed" && refusal["value"] == second,
            "{refusal}"
        );
        scrub(cluster).await?;
        every_replica_has(cluster, &["a=a", "c=c", "votes=2"]).await
    })
}

#[test]
fn values_in_damaged_files_are_healed_from_another_replica() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        set_rules(cluster.node(0)).await?;
        for name in ["a", "b", "c"] {
            set(cluster, name, "old").await?;
        }
        scrub(cluster).await?;
        cluster.act_on_all(Act::Stop).await?;
        files::corrupt_all(&cluster.data(1), "rows")?;
        cluster.act_on_all(Act::Start).await?;
        set(cluster, "b", "new").await?;
        scrub(cluster).await?;
        every_replica_has(cluster, &["a=old", "b=new", "c=old"]).await
    })
}

#[test]
fn after_a_scrub_no_file_has_a_deleted_or_replaced_value_or_a_trimmed_message() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let node = cluster.node(0);
        set_rules(node).await?;
        set(cluster, "anna-likes", "<replaced>").await?;
        scrub(cluster).await?;
        let current = set(cluster, "anna-likes", "<deleted>").await?;
        set(cluster, "ben", "<kept>").await?;
        let head = publish(node, &format!("topic={BOARD}"), "<trimmed>").await?;
        scrub(cluster).await?;

        succeeds(node, &["message", "delete", BOARD, &current]).await?;
        let Position { epoch, offset } = head.parse()?;
        let request = pb::TrimRequest {
            topic: BOARD.to_owned(),
            through: Some(pb::Position {
                epoch: epoch.0,
                offset: offset.0,
            }),
        };
        cluster.topic_admin(0).await?.trim(request).await?;
        let left = items(node, BOARD, "first").await?;
        ensure!(
            left[0]["reason"] == "trimmed" && left[0]["by"].is_null(),
            "{left:?}"
        );
        ensure!(left[1]["data"]["position"] == current, "{left:?}");
        scrub(cluster).await?;

        for at in 0..3 {
            let search = |text: &str| files::search(files::all(&cluster.data(at))?, text);
            for gone in ["anna-likes", "<replaced>", "<deleted>", "<trimmed>"] {
                let found = search(gone)?;
                ensure!(found.is_empty(), "{gone} is in {found:?}");
            }
            ensure!(!search("<kept>")?.is_empty(), "the search finds nothing");
        }
        every_replica_has(cluster, &["ben=<kept>"]).await
    })
}
