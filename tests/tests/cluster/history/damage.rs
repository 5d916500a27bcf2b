//! Damaged files on a cluster of three: readers notice nothing, and the replicas recover by themselves.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use fanfare_client::Admin;
use fanfare_core::id::ShardId;
use fanfare_host::Operation;
use fanfare_server::dev::Act;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::machine;

use super::inboxes::{Inboxes, mark};
use super::{files, scrub, setup, with_file_faults};
use crate::cluster::disks::replica_of;
use crate::support::{TIMEOUT, contains, wait_for_count, wait_for_metric};

const ALL: &[usize] = &[0, 1, 2];

/// Publishes messages that are then in files only.
pub(super) async fn filed(cluster: &Cluster) -> Result<Inboxes> {
    let mut inboxes = Inboxes::default();
    inboxes.publish(cluster.node(0), 4).await?;
    scrub(cluster).await?;
    Ok(inboxes)
}

/// Returns the ID of a node's replica of the first shard.
pub(super) async fn replica_on(cluster: &Cluster, at: usize) -> Result<u64> {
    let (node, view) = (cluster.id_of(at).await?, cluster.view().await?);
    replica_of(&view, 0, node)
}

/// Damages the file of one message on a node, which then leads or follows. Its readers must get
/// everything before the file is healed.
fn is_served_and_healed(leads: bool, damage: impl Fn(&Path, u64) -> Result<()>) -> Result<()> {
    with_file_faults(setup(3), async |cluster, faults| {
        let inboxes = filed(cluster).await?;
        let leader = cluster.leader_of_shard(0).await?;
        let victim = if leads { leader } else { (leader + 1) % 3 };
        let replica = replica_on(cluster, victim).await?;
        cluster.act(victim, Act::Stop).await?;
        let (path, at) = files::holding(&cluster.data(victim), &mark(16, 2))?;
        damage(&path, at)?;
        let healing = faults[victim].messages.hold(Operation::Create);
        cluster.start_node(victim).await?;
        if leads {
            cluster.transfer(0, victim).await?;
        }
        inboxes.verify(cluster.node(victim)).await?;
        wait_for_count(cluster.ops(victim), "fanfare_history_damaged_replicas").await?;

        drop(healing);
        wait_for_count(cluster.ops(victim), "fanfare_history_healed_blocks_total").await?;
        wait_for_metric(cluster.ops(victim), "fanfare_history_damaged_replicas", 0.0).await?;
        files::wait_for_cleanup(cluster, victim).await?;
        ensure!(!path.exists(), "{} is still there", path.display());
        cluster.kill(victim).await?;
        cluster.start_node(victim).await?;
        inboxes.verify_replicas(cluster, ALL).await?;
        ensure!(replica_on(cluster, victim).await? == replica, "replaced");
        Ok(())
    })
}

#[test]
fn a_bad_block_on_the_leader_is_read_from_another_replica_and_healed() -> Result<()> {
    is_served_and_healed(true, files::corrupt)
}

#[test]
fn a_missing_message_file_is_read_from_another_replica_and_healed() -> Result<()> {
    is_served_and_healed(false, |path, _| Ok(fs::remove_file(path)?))
}

#[test]
fn a_short_message_file_is_read_from_another_replica_and_healed() -> Result<()> {
    is_served_and_healed(false, |path, at| {
        Ok(fs::File::options().write(true).open(path)?.set_len(at)?)
    })
}

#[test]
fn different_damage_on_all_three_replicas_loses_nothing() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let inboxes = filed(cluster).await?;
        cluster.act_on_all(Act::Stop).await?;
        // These are too far apart to share a block. The third node needs parts of both others.
        for (node, inbox) in [(0, 2), (1, 29)] {
            let (path, at) = files::holding(&cluster.data(node), &mark(inbox, 2))?;
            files::corrupt(&path, at)?;
        }
        fs::remove_file(files::holding(&cluster.data(2), &mark(16, 2))?.0)?;
        cluster.act_on_all(Act::Start).await?;
        for node in cluster.nodes().iter().rev() {
            inboxes.verify(node).await?;
        }
        for at in 0..3 {
            wait_for_count(cluster.ops(at), "fanfare_history_healed_blocks_total").await?;
        }
        inboxes.verify_replicas(cluster, ALL).await
    })
}

#[test]
fn a_loss_can_be_accepted_as_soon_as_every_replica_has_found_the_damage() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        filed(cluster).await?;
        let admin = Admin::new(machine::current(), &cluster.node(0).endpoints("http"));
        let nodes = admin.survey().await?.overview.nodes;
        let leader = cluster.id_of(cluster.leader_of_shard(0).await?).await?;
        let leader = nodes.iter().find(|node| node.id.0 == leader);
        let leader = leader.context("no leader")?;
        let refused = admin.accept_damage(leader, ShardId(0)).await.err();
        let refused = refused.context("sound replicas were repaired")?;
        contains(&refused.to_string(), &["may have a sound copy"])?;

        for node in ALL {
            let (path, at) = files::holding(&cluster.data(*node), &mark(16, 2))?;
            files::corrupt(&path, at)?;
        }
        for node in &nodes {
            admin.start_scrub(node).await?;
        }
        for node in ALL {
            until("the damage", TIMEOUT, || async {
                let storage = admin.survey().await?.storage;
                let found = storage.get(&nodes[*node].id);
                ensure!(found.is_some_and(|it| !it.damage.is_empty()), "{found:?}");
                Ok(())
            })
            .await?;
        }
        ensure!(admin.accept_damage(leader, ShardId(0)).await? > 0);
        Ok(())
    })
}

#[test]
fn a_scrub_finds_and_heals_damage_that_no_reader_has_met() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let inboxes = filed(cluster).await?;
        let (path, at) = files::holding(&cluster.data(1), &mark(16, 2))?;
        files::corrupt(&path, at)?;
        scrub(cluster).await?;
        ensure!(!path.exists(), "{} is still there", path.display());
        inboxes.verify_replicas(cluster, ALL).await
    })
}

#[test]
fn a_replica_with_a_bad_checkpoint_gets_a_successor() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let mut inboxes = filed(cluster).await?;
        let victim = cluster.leader_of_shard(0).await?;
        let old = replica_on(cluster, victim).await?;
        cluster.act(victim, Act::Stop).await?;
        files::corrupt_all(&cluster.data(victim), "snapshot")?;
        cluster.start_node(victim).await?;
        inboxes.verify(cluster.node(victim)).await?;
        inboxes.publish(cluster.node(victim), 1).await?;
        until("a successor", TIMEOUT, || async {
            ensure!(replica_on(cluster, victim).await? > old, "still {old}");
            Ok(())
        })
        .await?;
        inboxes.verify_replicas(cluster, ALL).await?;
        inboxes.publish_until_clean(cluster, victim).await
    })
}
