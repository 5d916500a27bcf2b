//! Damaged rows on a cluster of three: one sound copy heals the others, and no reader is told of a loss.

use anyhow::{Context as _, Result, ensure};
use fanfare_host::Operation;
use fanfare_server::dev::Act;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;

use super::damage::{filed, replica_on};
use super::inboxes::{items, summary, topic};
use super::{FileFaults, files, scrub, setup, with_file_faults};
use crate::support::{TIMEOUT, succeeds};

const ALL: &[usize] = &[0, 1, 2];

/// Restarts the cluster with bad rows on these nodes, and with node 0 as the leader.
async fn restart_with_bad_rows(cluster: &Cluster, victims: &[usize]) -> Result<()> {
    cluster.act_on_all(Act::Stop).await?;
    for victim in victims {
        files::corrupt_all(&cluster.data(*victim), "rows")?;
    }
    cluster.act_on_all(Act::Start).await?;
    cluster.transfer(0, 0).await
}

/// Publishes to topics whose rows the victims cannot read. They must recover under their old IDs.
fn is_healed(victims: &[usize]) -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let mut inboxes = filed(cluster).await?;
        let position = cluster.position(&topic(0), 4).await?;
        let old = replica_on(cluster, victims[0]).await?;
        restart_with_bad_rows(cluster, victims).await?;
        inboxes.publish(cluster.node(0), 1).await?;
        inboxes.verify_replicas(cluster, ALL).await?;
        let resumed = summary(&items(cluster.node(1), &topic(0), &position).await?);
        ensure!(resumed == ["<message 5 of 0>"], "{resumed:?}");
        ensure!(replica_on(cluster, victims[0]).await? == old, "replaced");
        scrub(cluster).await?;
        cluster.kill(victims[0]).await?;
        cluster.start_node(victims[0]).await?;
        inboxes.verify_replicas(cluster, ALL).await
    })
}

#[test]
fn bad_rows_on_two_replicas_are_healed_from_the_third() -> Result<()> {
    is_healed(&[1, 2]).context("both followers")?;
    is_healed(&[0, 1]).context("the leader and a follower")
}

#[test]
fn a_follower_with_bad_rows_is_healed_while_the_third_node_is_down() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let mut inboxes = filed(cluster).await?;
        restart_with_bad_rows(cluster, &[1]).await?;
        cluster.kill(2).await?;
        inboxes.publish(cluster.node(0), 2).await?;
        inboxes.verify_replicas(cluster, &[0, 1]).await
    })
}

#[test]
fn a_leader_with_bad_rows_hands_over_so_that_a_lost_replica_is_rebuilt() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let inboxes = filed(cluster).await?;
        let leader = cluster.leader_of_shard(0).await?;
        let lost = (leader + 1) % 3;
        cluster.act(lost, Act::Stop).await?;
        files::corrupt_all(&cluster.data(leader), "rows")?;
        files::corrupt_all(&cluster.data(lost), "snapshot")?;
        cluster.start_node(lost).await?;
        inboxes.verify_replicas(cluster, ALL).await
    })
}

#[test]
fn a_scrub_heals_rows_that_no_entry_has_needed() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let inboxes = filed(cluster).await?;
        let leader = cluster.leader_of_shard(0).await?;
        let paths = files::corrupt_all(&cluster.data(leader), "rows")?;
        scrub(cluster).await?;
        ensure!(!paths[0].exists(), "{} is still there", paths[0].display());
        inboxes.verify_replicas(cluster, ALL).await
    })
}

#[test]
fn a_shard_whose_log_needs_rows_that_no_replica_can_read_can_be_repaired() -> Result<()> {
    with_file_faults(setup(3), async |cluster, faults| {
        let mut inboxes = filed(cluster).await?;
        let hold = |disk: &FileFaults| disk.messages.hold(Operation::Create);
        let flushes: Vec<_> = faults.iter().map(hold).collect();
        inboxes.publish(cluster.node(0), 1).await?;
        for at in ALL {
            cluster.kill(*at).await?;
        }
        drop(flushes);
        for at in ALL {
            files::corrupt_all(&cluster.data(*at), "rows")?;
        }
        let accept = ["cluster", "repair", "0", "--accept-data-loss"];
        let repair = until("the repair", TIMEOUT, || async {
            let said = succeeds(cluster.node(0), &accept).await?;
            ensure!(said.contains("too many of them are damaged"), "{said}");
            Ok(())
        });
        tokio::try_join!(cluster.act_on_all(Act::Start), repair)?;
        inboxes.publish(cluster.node(0), 1).await?;
        inboxes.verify_replicas(cluster, ALL).await
    })
}
