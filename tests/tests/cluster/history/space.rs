//! Nodes whose disks are full free the space of what is no longer retained, without a scrub.

use anyhow::{Result, ensure};
use fanfare_host::Space;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;

use super::damage::filed;
use super::inboxes::{TOPICS, dump, topic};
use super::{FileFaults, add_file_faults, files, scrub, setup};
use crate::cluster::disks::wait_for_full_nodes;
use crate::support::{TIMEOUT, succeeds};

const RETAIN_ONE: &[&str] = &["topic", "set", "inbox.>", "--retain-count", "1", "--yes"];
/// Another program has left an eighth of the reserve.
const NEARLY_NONE: Space = Space {
    free: 32 << 20,
    total: 1 << 30,
};

/// Runs a test with three nodes and control over their free space.
fn story(tell: impl AsyncFnOnce(&Cluster, &[FileFaults]) -> Result<()>) -> Result<()> {
    let mut setup = setup(3);
    let faults = add_file_faults(&mut setup);
    Cluster::run_with(setup, async |cluster| tell(cluster, &faults).await)
}

/// Waits until a node has less than half of `before` bytes of history files.
async fn wait_until_halved(cluster: &Cluster, at: usize, before: u64) -> Result<()> {
    until("space to be freed", TIMEOUT, || async {
        let now = files::bytes(&cluster.data(at))?;
        ensure!(now < before / 2, "{now} of {before} bytes are left");
        Ok(())
    })
    .await
}

#[test]
fn full_nodes_accept_deletions_and_free_their_space_at_once() -> Result<()> {
    story(async |cluster, faults| {
        let inboxes = filed(cluster).await?;
        let before = files::bytes(&cluster.data(0))?;
        for disk in faults {
            disk.messages.set_space(Some(NEARLY_NONE));
        }
        wait_for_full_nodes(cluster, 3).await?;
        for inbox in 8..TOPICS {
            cluster.delete_topic(&topic(inbox)).await?;
        }
        for at in 0..3 {
            wait_until_halved(cluster, at, before).await?;
        }
        inboxes.verify_one(cluster.node(0), 0).await
    })
}

#[test]
fn a_full_follower_frees_space_without_the_entries_that_it_has_missed() -> Result<()> {
    story(async |cluster, faults| {
        let mut inboxes = filed(cluster).await?;
        let before = files::bytes(&cluster.data(2))?;
        cluster.transfer(0, 0).await?;
        // It becomes full with so little space that it cannot store one round.
        let (free, total) = (8 << 10, NEARLY_NONE.total);
        faults[2].messages.set_space(Some(Space { free, total }));
        wait_for_full_nodes(cluster, 1).await?;
        inboxes.publish(cluster.node(0), 2).await?;
        faults[2].messages.set_space(Some(NEARLY_NONE));
        succeeds(cluster.node(0), RETAIN_ONE).await?;
        wait_until_halved(cluster, 2, before).await?;

        faults[2].messages.set_space(None);
        scrub(cluster).await
    })
}

#[test]
fn a_full_follower_frees_space_although_its_write_buffer_does_not_fit() -> Result<()> {
    story(async |cluster, faults| {
        let mut inboxes = filed(cluster).await?;
        let before = files::bytes(&cluster.data(2))?;
        cluster.transfer(0, 0).await?;
        // It may write 4 KiB to free space, and a round has 32.
        let (free, total) = ((16 << 20) + (8 << 10), NEARLY_NONE.total);
        faults[2].messages.set_space(Some(Space { free, total }));
        wait_for_full_nodes(cluster, 1).await?;
        inboxes.publish(cluster.node(0), 1).await?;
        succeeds(cluster.node(0), RETAIN_ONE).await?;
        wait_until_halved(cluster, 2, before).await?;

        cluster.kill(2).await?;
        faults[2].messages.set_space(None);
        cluster.start_node(2).await?;
        scrub(cluster).await?;
        until("equal replicas", TIMEOUT, || async {
            ensure!(dump(cluster, 2).await? == dump(cluster, 0).await?);
            Ok(())
        })
        .await
    })
}
