//! A running cluster loses every copy of its only shard, and keeps a node that had none (R5).

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{Admin, ClusterChange, RepairRequest, Verdict};
use fanfare_core::id::ShardId;
use fanfare_snapshot::{RestoreOptions, Restored, find_lost_shards, restore_lost_shards};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::machine;
use fanfare_tests::wire::session::Transport;

use super::{Backups, client, newest, wait_for_replicas};
use crate::support::{TIMEOUT, contains, gaps_and_texts, read_numbers, subscribe, wait_for_ack};

const SHARD: ShardId = ShardId(0);
const TOPIC: &str = "orders";

fn three_and(spare: usize) -> Setup {
    Setup {
        spare,
        shards: 1,
        ..Setup::of(3)
    }
}

async fn kill(cluster: &Cluster, nodes: &[usize]) -> Result<()> {
    for at in nodes {
        cluster.kill(*at).await?;
    }
    Ok(())
}

/// Repairs the metadata and the shard, as far as they have a copy.
async fn repair(admin: &Admin, lost: &[&str]) -> Result<()> {
    for shard in [None, Some(SHARD)] {
        let request = RepairRequest {
            shard,
            accept_data_loss: true,
            lost: lost.iter().map(ToString::to_string).collect(),
        };
        until("a repair", TIMEOUT, || async {
            let report = admin.repair(&request, None).await?;
            let is_over = matches!(
                report.findings.verdict,
                Verdict::NoCopy | Verdict::Serves { .. }
            );
            ensure!(report.done || is_over, "{report:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn load(backups: &Backups, admin: &Admin, options: &RestoreOptions) -> Result<Restored> {
    let found = find_lost_shards(admin).await?;
    Ok(Box::pin(restore_lost_shards(
        &backups.open(),
        admin,
        &found,
        options,
        &(),
    ))
    .await?)
}

async fn start_empty(admin: &Admin) -> Result<()> {
    let clock = machine::current().clock;
    Ok(Box::pin(fanfare_snapshot::start_empty(admin, &*clock, SHARD)).await?)
}

fn fails<T>(result: Result<T>, part: &str) -> Result<()> {
    contains(
        &result.err().context("it has succeeded")?.to_string(),
        &[part],
    )
}

async fn history(cluster: &Cluster, at: usize) -> Result<Vec<String>> {
    let mut session = subscribe(Transport::Sse, cluster.node(at), TOPIC, "earliest").await?;
    gaps_and_texts(&mut session, "new").await
}

#[test]
fn a_snapshot_from_before_a_repair_continues_in_a_later_term_for_a_waiting_reader() -> Result<()> {
    Cluster::run_with(three_and(3), async |cluster| {
        let backups = Backups::new()?;
        cluster.publish(0, TOPIC, 1..=2).await?;
        backups.take(cluster).await?;
        cluster.settle().await?;
        kill(cluster, &[1, 2]).await?;
        repair(&client(cluster, &[0])?, &["n2", "n3"]).await?;
        cluster.start_node(3).await?;
        cluster.start_node(4).await?;
        wait_for_replicas(cluster, 3).await?;
        cluster.transfer(0, 3).await?;
        cluster.start_node(5).await?;
        wait_for_ack(&cluster.node(5).edge, TOPIC, "3", "3").await?;
        let mut reader = subscribe(Transport::Sse, cluster.node(5), TOPIC, "earliest").await?;
        read_numbers(&mut reader, 1..=3).await?;
        let term = cluster.view_of(3).await?.shards[0].term;

        kill(cluster, &[0, 3, 4]).await?;
        let admin = client(cluster, &[5])?;
        repair(&admin, &["n1", "n4", "n5"]).await?;
        ensure!(load(&backups, &admin, &newest()).await?.loaded == [SHARD]);
        ensure!(cluster.view_of(5).await?.shards[0].term > term);

        // The snapshot does not know the reader's epoch, so the reader gets all messages (R2).
        wait_for_ack(&cluster.node(5).edge, TOPIC, "new", "new").await?;
        let seen = gaps_and_texts(&mut reader, "new").await?;
        ensure!(seen == ["data_loss", "1", "2", "new"], "{seen:?}");
        Ok(())
    })
}

#[test]
fn a_shard_starts_empty_only_once_all_its_nodes_are_given_up_and_only_once() -> Result<()> {
    Cluster::run_with(three_and(1), async |cluster| {
        cluster.start_node(3).await?;
        cluster.publish(3, TOPIC, 1..=2).await?;
        let mut reader = subscribe(Transport::Sse, cluster.node(3), TOPIC, "earliest").await?;
        read_numbers(&mut reader, 1..=2).await?;
        let admin = client(cluster, &[3])?;
        fails(start_empty(&admin).await, "is not lost")?;

        kill(cluster, &[0, 1, 2]).await?;
        repair(&admin, &["n1", "n2"]).await?;
        fails(start_empty(&admin).await, "is not lost")?;
        repair(&admin, &["n3"]).await?;
        for node in ["n2", "n3", "n1"].map(str::to_owned) {
            admin.change(&ClusterChange::Remove { node }).await?;
        }
        ensure!(cluster.local_view(3)?.member_nodes().count() == 1);
        start_empty(&admin).await?;
        wait_for_ack(&cluster.node(3).edge, TOPIC, "new", "new").await?;
        ensure!(gaps_and_texts(&mut reader, "new").await? == ["data_loss", "new"]);

        cluster.kill(3).await?;
        cluster.start_node(3).await?;
        fails(start_empty(&admin).await, "is not lost")?;
        ensure!(history(cluster, 3).await? == ["new"]);
        Ok(())
    })
}

#[test]
fn a_damaged_snapshot_leaves_the_shard_lost_and_an_older_one_needs_consent() -> Result<()> {
    Cluster::run_with(three_and(1), async |cluster| {
        let backups = Backups::new()?;
        cluster.start_node(3).await?;
        cluster.publish(0, TOPIC, 1..=1).await?;
        let mut older = RestoreOptions {
            id: Some(backups.take(cluster).await?.id),
            ..newest()
        };
        cluster.publish(0, TOPIC, 2..=2).await?;
        let damaged = backups.take(cluster).await?.shards[0]
            .checkpoint
            .path
            .clone();
        std::fs::remove_file(backups.path(&damaged))?;
        cluster.settle().await?;
        kill(cluster, &[0, 1, 2]).await?;
        let admin = client(cluster, &[3])?;
        repair(&admin, &["n1", "n2", "n3"]).await?;

        fails(load(&backups, &admin, &newest()).await, &damaged)?;
        cluster.kill(3).await?;
        cluster.start_node(3).await?;
        fails(load(&backups, &admin, &older).await, "--accept-data-loss")?;
        older.accept_data_loss = true;
        load(&backups, &admin, &older).await?;
        wait_for_ack(&cluster.node(3).edge, TOPIC, "new", "new").await?;
        ensure!(history(cluster, 3).await? == ["1", "new"]);
        Ok(())
    })
}
