//! Damage on a single node, which has no sound copy. Reads fail until an operator accepts the loss.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fanfare_host::Operation;
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;

use super::damage::filed;
use super::inboxes::{Inboxes, TOPICS, items, mark, summary, topic};
use super::{SCRUB, files, scrub, setup, with_file_faults};
use crate::support::{TIMEOUT, contains, piped, status_with, succeeds};

const ACCEPT: &[&str] = &["cluster", "repair", "0", "--accept-data-loss"];

/// Verifies that `doctor` names a file of the stopped node.
async fn doctor_names(cluster: &Cluster, file: &Path) -> Result<()> {
    let data = cluster.data(0);
    let report = piped(cluster.node(0), &["doctor", &data.to_string_lossy()]).await?;
    contains(&report.exits(1)?.stdout, &[&file.to_string_lossy()])
}

/// Verifies that a topic cannot be read, and that the status then names a file with this ending.
async fn is_unreadable(cluster: &Cluster, inbox: usize, file: &str) -> Result<()> {
    let node = cluster.node(0);
    let error = items(node, &topic(inbox), "first").await.err();
    contains(
        &error.context("it was read")?.to_string(),
        &["\"internal\""],
    )?;
    status_names(cluster, file).await
}

async fn status_names(cluster: &Cluster, file: &str) -> Result<()> {
    status_with(cluster.node(0), &["n1: shard 0 is damaged", file])
        .await
        .map(drop)
}

#[test]
fn a_bad_block_fails_its_readers_until_a_repair_turns_it_into_a_gap() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (inboxes, node) = (filed(cluster).await?, cluster.node(0));
        cluster.act(0, Act::Stop).await?;
        let (path, at) = files::holding(&cluster.data(0), &mark(16, 2))?;
        files::corrupt(&path, at)?;
        doctor_names(cluster, &path).await?;
        cluster.start_node(0).await?;
        is_unreadable(cluster, 16, &path.to_string_lossy()).await?;
        inboxes.verify_one(node, 0).await?;
        // Neither a scrub nor a repair without consent gives anything up.
        piped(node, SCRUB).await?.exits(1)?;
        let preview = piped(node, &["cluster", "repair", "all"]).await?;
        contains(&preview.exits(1)?.stdout, &["--accept-data-loss"])?;
        is_unreadable(cluster, 16, &path.to_string_lossy()).await?;

        succeeds(node, ACCEPT).await?;
        cluster.kill(0).await?;
        cluster.start_node(0).await?;
        let mut lost = 0;
        for inbox in 0..TOPICS {
            let mut number = 0;
            for item in items(node, &topic(inbox), "first").await? {
                let missed = item["missed"].as_u64();
                (number, lost) = (number + missed.unwrap_or(1), lost + missed.unwrap_or(0));
                let expected = missed.map_or_else(|| mark(inbox, number), |_| "data_loss".into());
                assert_eq!(summary(&[item]), [expected]);
            }
            assert_eq!(number, inboxes.count(inbox));
        }
        ensure!(
            (1..=8).contains(&lost),
            "a block of 8 KiB had {lost} messages"
        );
        let export = piped(node, &["export"]).await?.done()?;
        contains(&export.stderr, &["warning: ", "the reason `data_loss`"])?;
        scrub(cluster).await
    })
}

/// Waits until the shard has a new replica, which votes or does not.
async fn wait_for_new_replica(cluster: &Cluster, votes: bool) -> Result<()> {
    let first = cluster.id_of(0).await?;
    until("a new replica", TIMEOUT, || async {
        let shard = cluster.view_of(0).await?.shards.remove(0);
        let mut new = shard.replicas.iter().filter(|one| one.node != first);
        ensure!(new.any(|one| one.votes == Some(votes)), "{shard:?}");
        Ok(())
    })
    .await
}

#[test]
fn a_new_replica_that_needs_the_damaged_file_does_not_prevent_a_repair() -> Result<()> {
    let setup = Setup {
        spare: 2,
        ..setup(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (inboxes, node) = (filed(cluster).await?, cluster.node(0));
        let (path, at) = files::holding(&cluster.data(0), &mark(16, 2))?;
        files::corrupt(&path, at)?;
        piped(node, SCRUB).await?.exits(1)?;
        tokio::try_join!(cluster.start_node(1), cluster.start_node(2))?;
        wait_for_new_replica(cluster, false).await?;

        succeeds(node, ACCEPT).await?;
        wait_for_new_replica(cluster, true).await?;
        inboxes.verify_one(cluster.node(1), 0).await?;
        let found = summary(&items(cluster.node(1), &topic(16), "first").await?);
        ensure!(found.iter().any(|item| item == "data_loss"), "{found:?}");
        Ok(())
    })
}

/// Verifies that a repair has kept all messages, and that it tells a reader from before it.
async fn verify_rebuilt(cluster: &Cluster, mut inboxes: Inboxes, position: &str) -> Result<()> {
    let node = cluster.node(0);
    inboxes.publish(node, 1).await?;
    inboxes.verify(node).await?;
    let resumed = summary(&items(node, &topic(0), position).await?);
    ensure!(resumed[0] == "data_loss", "{resumed:?}");
    cluster.kill(0).await?;
    cluster.start_node(0).await?;
    inboxes.verify(node).await
}

#[test]
fn a_repair_rebuilds_bad_rows_from_the_message_files() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let inboxes = filed(cluster).await?;
        let position = cluster.position(&topic(0), 2).await?;
        cluster.act(0, Act::Stop).await?;
        let paths = files::corrupt_all(&cluster.data(0), "rows")?;
        doctor_names(cluster, &paths[0]).await?;
        cluster.start_node(0).await?;
        is_unreadable(cluster, 0, ".rows").await?;
        let path = format!("/v1/publish?topic={}&timeout=1", topic(0));
        let refused = http::post(&cluster.node(0).edge, &path, "text/plain", "new").await?;
        contains(&refused.text(), &["not_placed"])?;

        let preview = piped(cluster.node(0), &["cluster", "repair", "0"]).await?;
        contains(&preview.exits(1)?.stdout, &["lose their own rules"])?;
        succeeds(cluster.node(0), ACCEPT).await?;
        verify_rebuilt(cluster, inboxes, &position).await?;
        scrub(cluster).await
    })
}

#[test]
fn a_repair_rebuilds_bad_rows_that_keep_the_log_from_being_replayed() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let (mut inboxes, node) = (filed(cluster).await?, cluster.node(0));
        let position = cluster.position(&topic(0), 2).await?;
        let flush = faults[0].messages.hold(Operation::Create);
        inboxes.publish(node, 1).await?;
        cluster.kill(0).await?;
        drop(flush);
        files::corrupt_all(&cluster.data(0), "rows")?;
        let repair = async {
            status_names(cluster, ".rows").await?;
            until("the repair", TIMEOUT, || succeeds(node, ACCEPT)).await
        };
        tokio::try_join!(cluster.start_node(0), repair)?;
        verify_rebuilt(cluster, inboxes, &position).await
    })
}
