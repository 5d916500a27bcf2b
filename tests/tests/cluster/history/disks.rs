//! History files on a disk that is full, fails, or is slow.

use std::io::ErrorKind;

use anyhow::{Context as _, Result, ensure};
use fanfare_host::{Faults, Operation, Space};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use futures_util::future::try_join_all;

use super::crashes::stall_merge;
use super::damage::filed;
use super::inboxes::{Inboxes, TOPICS, topic};
use super::{SCRUB, files, scrub, setup, wait_for_calls, with_file_faults};
use crate::cluster::disks::wait_for_full_nodes;
use crate::support::{TIMEOUT, succeeds, wait_for_count};

#[test]
fn a_full_disk_trims_nothing_and_files_can_still_be_shrunk() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let (mut inboxes, node) = (filed(cluster).await?, cluster.node(0));
        // This is three quarters of the reserve of 256 MiB.
        let (free, total) = (192 << 20, 1 << 30);
        faults[0].messages.set_space(Some(Space { free, total }));
        wait_for_full_nodes(cluster, 1).await?;
        let error = inboxes.try_round(node).await?.context("it was acked")?;
        assert_eq!(error["code"], "storage_full");

        let before = files::bytes(&cluster.data(0))?;
        for inbox in 8..TOPICS {
            cluster.delete_topic(&topic(inbox)).await?;
        }
        succeeds(node, SCRUB).await?;
        let after = files::bytes(&cluster.data(0))?;
        ensure!(after < before / 2, "{after} of {before} bytes are left");
        for inbox in 0..8 {
            inboxes.verify_one(node, inbox).await?;
        }
        faults[0].messages.set_space(None);
        until("an ack", TIMEOUT, || cluster.publish(0, "news", 1..=1)).await
    })
}

/// Makes the next call of one kind fail, but only after the messages that cause it are acked.
async fn fail_flush(
    cluster: &Cluster,
    (faults, inboxes): (&Faults, &mut Inboxes),
    (operation, kind): (Operation, ErrorKind),
) -> Result<()> {
    let _stall = faults.hold(operation);
    let calls = faults.count(operation);
    faults.fail(operation, 1, kind);
    inboxes.publish(cluster.node(0), 2).await?;
    wait_for_calls(faults, operation, calls + 1).await
}

#[test]
fn a_flush_that_runs_out_of_space_is_repeated_and_the_node_continues() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let mut inboxes = filed(cluster).await?;
        let failure = (Operation::Write, ErrorKind::StorageFull);
        fail_flush(cluster, (&faults[0].messages, &mut inboxes), failure).await?;
        wait_for_count(cluster.ops(0), "fanfare_snapshots_failed_total").await?;
        inboxes.verify(cluster.node(0)).await?;
        scrub(cluster).await?;
        assert_eq!(cluster.ended(), None);
        files::wait_for_cleanup(cluster, 0).await?;
        inboxes.verify(cluster.node(0)).await
    })
}

/// Waits until the single node has ended for an injected error, and verifies it after a restart.
async fn exits_and_recovers(cluster: &Cluster, inboxes: &Inboxes) -> Result<()> {
    let ended = || async { cluster.ended().context("it runs") };
    let why = until("the node to end", TIMEOUT, ended).await?;
    ensure!(why.contains("injected"), "{why}");
    cluster.kill(0).await?;
    cluster.start_node(0).await?;
    inboxes.verify(cluster.node(0)).await
}

#[test]
fn a_failed_write_or_sync_of_a_flush_ends_the_node_and_loses_nothing() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let mut inboxes = Inboxes::default();
        for operation in [Operation::Write, Operation::Sync] {
            scrub(cluster).await?;
            let failure = (operation, ErrorKind::Other);
            fail_flush(cluster, (&faults[0].messages, &mut inboxes), failure).await?;
            exits_and_recovers(cluster, &inboxes).await?;
        }
        Ok(())
    })
}

#[test]
fn a_failed_sync_of_a_merge_ends_the_node_and_loses_nothing() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let mut inboxes = Inboxes::default();
        let merge = stall_merge(cluster, &faults[0], &mut inboxes).await?;
        faults[0]
            .messages
            .fail(Operation::Sync, 1, ErrorKind::Other);
        drop(merge);
        exits_and_recovers(cluster, &inboxes).await
    })
}

#[test]
fn a_storm_of_cold_reads_on_a_slow_disk_is_limited_and_does_not_stop_publishers() -> Result<()> {
    with_file_faults(setup(1), async |cluster, faults| {
        let (mut inboxes, node) = (filed(cluster).await?, cluster.node(0));
        cluster.act(0, Act::Stop).await?;
        cluster.start_node(0).await?;
        let messages = &faults[0].messages;
        let stall = messages.hold(Operation::Read);
        let reads = messages.count(Operation::Read);
        let polls = (0..TOPICS).map(async |inbox| {
            let path = format!("/v1/poll?topic={}&from=first", topic(inbox));
            anyhow::Ok(http::get(&node.edge, &path).await?.json()?["code"].take())
        });
        let codes = try_join_all(polls).await?;
        // The edge may give up on a read before the node refuses it.
        let is_retryable = codes.iter().all(|c| c == "overloaded" || c == "not_ready");
        ensure!(
            is_retryable && codes.iter().any(|c| c == "overloaded"),
            "{codes:?}"
        );
        assert_eq!(messages.count(Operation::Read) - reads, 16);

        // Publishers do not wait for a turn to read their rows.
        cluster.publish(0, "news", 1..=1).await?;
        inboxes.publish(node, 2).await?;
        drop(stall);
        inboxes.verify(node).await
    })
}
