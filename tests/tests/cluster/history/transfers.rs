//! Replicas that receive files: after an absence, in a move, and when either end is killed.

use anyhow::{Result, ensure};
use fanfare_core::id::ShardId;
use fanfare_host::{Faults, Operation, StallGuard};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};

use super::inboxes::Inboxes;
use super::{SCRUB, files, scrub, setup, wait_for_calls, with_file_faults};
use crate::cluster::moving::move_replica;
use crate::support::{contains, metric, piped, wait_for_count};

const RECEIVED: &str = "fanfare_history_received_bytes_total";
/// The index of the node to which the shard moves.
const TARGET: usize = 3;

#[test]
fn a_node_behind_the_log_receives_only_the_messages_that_it_missed() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let (mut inboxes, node) = (Inboxes::default(), cluster.node(0));
        inboxes.publish(node, 20).await?;
        scrub(cluster).await?;
        cluster.act(2, Act::Stop).await?;
        inboxes.publish(node, 2).await?;
        // The running nodes still purge their logs.
        let output = piped(node, SCRUB).await?.exits(1)?;
        contains(&output.stderr, &["not complete on n3"])?;
        cluster.start_node(2).await?;
        inboxes.publish(node, 1).await?;
        inboxes.verify_replicas(cluster, &[0, 1, 2]).await?;
        let received = wait_for_count(cluster.ops(2), RECEIVED).await? as u64;
        let all = files::bytes(&cluster.data(2))?;
        ensure!(received < all / 4, "it received {received} of {all} bytes");
        cluster.kill(2).await?;
        cluster.start_node(2).await?;
        inboxes.verify_replicas(cluster, &[0, 1, 2]).await
    })
}

/// A move of which the target has about half of the files, and waits before the next one.
struct HalfWay {
    inboxes: Inboxes,
    sender: usize,
    stall: StallGuard,
}

async fn move_half_way(cluster: &Cluster, target: &Faults) -> Result<HalfWay> {
    let mut inboxes = Inboxes::default();
    let sender = cluster.leader_of_shard(0).await?;
    let data = cluster.data(sender);
    // Each scrub ends a file. Ten of them would be merged.
    while files::of_kind(&data, "msgs")?.len() < 5 {
        inboxes.publish(cluster.node(0), 1).await?;
        scrub(cluster).await?;
    }
    let mut stall = target.hold(Operation::Create);
    cluster.start_node(TARGET).await?;
    move_replica(cluster, 0, ShardId(0), (sender + 1) % 3, TARGET).await?;
    // Stalling the two calls in turns lets exactly one file pass.
    for file in 1..=2 {
        wait_for_calls(target, Operation::Create, file).await?;
        let sync = target.hold(Operation::Sync);
        drop(stall);
        wait_for_calls(target, Operation::Sync, file).await?;
        stall = target.hold(Operation::Create);
        drop(sync);
    }
    wait_for_calls(target, Operation::Create, 3).await?;
    Ok(HalfWay {
        inboxes,
        sender: cluster.leader_of_shard(0).await?,
        stall,
    })
}

fn with_spare() -> Setup {
    Setup {
        spare: 1,
        ..setup(3)
    }
}

#[test]
fn a_move_continues_with_the_missing_files_when_the_sender_is_killed() -> Result<()> {
    with_file_faults(with_spare(), async |cluster, faults| {
        let half = move_half_way(cluster, &faults[TARGET].messages).await?;
        cluster.kill(half.sender).await?;
        drop(half.stall);
        half.inboxes.verify_replicas(cluster, &[TARGET]).await?;
        half.inboxes.verify(cluster.node(TARGET)).await?;
        files::wait_for_cleanup(cluster, TARGET).await?;
        let received = metric(cluster.ops(TARGET), RECEIVED).await? as u64;
        let all = files::bytes(&cluster.data(TARGET))?;
        ensure!(
            received < all * 13 / 10,
            "it received {received} of {all} bytes"
        );
        Ok(())
    })
}

#[test]
fn a_move_is_completed_when_the_receiver_is_killed() -> Result<()> {
    with_file_faults(with_spare(), async |cluster, faults| {
        let half = move_half_way(cluster, &faults[TARGET].messages).await?;
        cluster.kill(TARGET).await?;
        drop(half.stall);
        cluster.start_node(TARGET).await?;
        let ends = [half.sender, TARGET];
        half.inboxes.verify_replicas(cluster, &ends).await?;
        files::wait_for_cleanup(cluster, TARGET).await
    })
}
