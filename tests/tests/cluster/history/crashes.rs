//! Nodes that are killed while they write files: the last checkpoint counts, and the log has the rest.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use fanfare_host::{Operation, StallGuard};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;

use super::inboxes::{Inboxes, mark};
use super::{FileFaults, files, scrub, setup, wait_for_calls, with_file_faults};
use crate::support::TIMEOUT;

/// Kills a single node while `stall` stops one of its disk calls, and verifies its recovery.
async fn crash(cluster: &Cluster, inboxes: &mut Inboxes, stall: StallGuard) -> Result<()> {
    cluster.kill(0).await?;
    drop(stall);
    cluster.start_node(0).await?;
    inboxes.verify(cluster.node(0)).await?;
    inboxes.publish_until_clean(cluster, 0).await?;
    inboxes.publish(cluster.node(0), 1).await?;
    scrub(cluster).await?;
    inboxes.verify(cluster.node(0)).await
}

#[test]
fn a_kill_between_the_files_of_a_flush_and_its_checkpoint_loses_nothing() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let (mut inboxes, node) = (Inboxes::default(), cluster.node(0));
        inboxes.publish(node, 2).await?;
        scrub(cluster).await?;
        let (data, checkpoints) = (cluster.data(0), &faults[0].checkpoints);
        // A checkpoint without new files may follow the scrub, and must not be the one that stalls.
        let messages = &faults[0].messages;
        let flush = messages.hold(Operation::Create);
        let (creates, before) = (messages.count(Operation::Create), files::bytes(&data)?);
        inboxes.publish(node, 2).await?;
        wait_for_calls(messages, Operation::Create, creates + 1).await?;
        let stall = checkpoints.hold(Operation::Rename);
        let renames = checkpoints.count(Operation::Rename);
        drop(flush);
        wait_for_calls(checkpoints, Operation::Rename, renames + 1).await?;
        ensure!(files::bytes(&data)? > before, "the flush wrote no files");
        crash(cluster, &mut inboxes, stall).await
    })
}

/// Publishes until a merge of message files waits for its first read. Nothing else reads them.
pub(super) async fn stall_merge(
    cluster: &Cluster,
    faults: &FileFaults,
    inboxes: &mut Inboxes,
) -> Result<StallGuard> {
    let stall = faults.messages.hold(Operation::Read);
    let reads = faults.messages.count(Operation::Read);
    let has_begun = || Ok(faults.messages.count(Operation::Read) > reads);
    inboxes.publish_until(cluster.node(0), has_begun).await?;
    Ok(stall)
}

/// Waits until both the input and the output of a merge are on the disk. Which messages it covers
/// depends on the sizes of the flushes.
async fn wait_for_merged_copy(data: &Path, inboxes: &Inboxes) -> Result<()> {
    until("the output of the merge", TIMEOUT, || async {
        for number in 1..=inboxes.count(0) {
            if files::search(files::of_kind(data, "msgs")?, &mark(0, number))?.len() > 1 {
                return Ok(());
            }
        }
        bail!("no message is in two files")
    })
    .await
}

#[test]
fn a_kill_before_a_checkpoint_lists_a_merged_file_loses_nothing() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let mut inboxes = Inboxes::default();
        let merge = stall_merge(cluster, &faults[0], &mut inboxes).await?;
        let stall = faults[0].checkpoints.hold(Operation::Rename);
        drop(merge);
        wait_for_merged_copy(&cluster.data(0), &inboxes).await?;
        crash(cluster, &mut inboxes, stall).await
    })
}

#[test]
fn a_kill_before_the_inputs_of_a_merge_are_deleted_loses_nothing() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let (mut inboxes, messages) = (Inboxes::default(), &faults[0].messages);
        let stall = messages.hold(Operation::Remove);
        // The inputs are deleted by the first flush that begins after the merge has finished.
        let is_deleting = || Ok(messages.count(Operation::Remove) > 0);
        inboxes.publish_until(cluster.node(0), is_deleting).await?;
        wait_for_merged_copy(&cluster.data(0), &inboxes).await?;
        crash(cluster, &mut inboxes, stall).await
    })
}

#[test]
fn many_times_the_memory_budget_returns_after_a_kill_of_all_nodes() -> Result<()> {
    let setup = Setup {
        shards: 2,
        ..setup(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let mut inboxes = Inboxes::default();
        // After the scrub, the first messages are in no log.
        inboxes.publish(cluster.node(0), 10).await?;
        scrub(cluster).await?;
        inboxes.publish(cluster.node(1), 40).await?;
        cluster.act_on_all(Act::Kill).await?;
        cluster.act_on_all(Act::Start).await?;
        cluster.settle().await?;
        inboxes.publish(cluster.node(2), 1).await?;
        for node in cluster.nodes() {
            inboxes.verify(node).await?;
        }
        Ok(())
    })
}
