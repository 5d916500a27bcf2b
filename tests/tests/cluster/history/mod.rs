//! History files in whole nodes: crashes, damage, failing disks, transfers, limits and erasure.

mod alone;
mod crashes;
mod damage;
mod disks;
mod erasure;
pub mod files;
mod floods;
mod inboxes;
mod limits;
mod rows;
mod snapshots;
mod space;
mod state;
mod transfers;

use std::sync::Arc;

use anyhow::{Result, ensure};
use fanfare_host::{Disk, DiskLayer, Faults, FaultyDisk, Operation};
use fanfare_tests::cluster::{Cluster, Logs, Setup};
use fanfare_tests::wait::until;

use crate::support::{TIMEOUT, succeeds};

/// The memory for history. One round of [`inboxes::Inboxes`] fills the write buffer.
const BUDGET: u64 = 256 << 10;
const SCRUB: &[&str] = &["cluster", "scrub"];

/// The faults of one node's disk, by the kind of file.
#[derive(Clone, Debug, Default)]
struct FileFaults {
    messages: Faults,
    /// These affect a checkpoint until it has its final name.
    checkpoints: Faults,
}

impl DiskLayer for FileFaults {
    fn wrap(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        let disk = Arc::new(FaultyDisk::of(disk, ".msgs", self.messages.clone()));
        Arc::new(FaultyDisk::of(
            disk,
            "written.new",
            self.checkpoints.clone(),
        ))
    }
}

/// Returns the setup of a cluster with one shard, which flushes often.
fn setup(nodes: usize) -> Setup {
    Setup {
        shards: 1,
        history_budget: Some(BUDGET),
        // Small segments are quick to create and to search.
        logs: Some(Logs {
            segment: 1 << 20,
            snapshot_after: 16 << 20,
            budget: 64 << 20,
        }),
        ..Setup::of(nodes)
    }
}

/// Adds control over the faults of each node's files to a setup.
fn add_file_faults(setup: &mut Setup) -> Vec<FileFaults> {
    let count = setup.nodes + setup.spare;
    let faults: Vec<_> = (0..count).map(|_| FileFaults::default()).collect();
    let layers = faults
        .iter()
        .map(|one| Arc::new(one.clone()) as Arc<dyn DiskLayer>);
    setup.disk_layers = layers.collect();
    faults
}

/// Runs a test that may stall the calls on each node's files, which needs real threads.
fn with_file_faults(
    mut setup: Setup,
    story: impl AsyncFnOnce(&Cluster, &[FileFaults]) -> Result<()>,
) -> Result<()> {
    let faults = add_file_faults(&mut setup);
    Cluster::run_real_with(setup, async |cluster| story(cluster, &faults).await)
}

/// Scrubs all nodes, which writes their buffers to files and purges their logs.
async fn scrub(cluster: &Cluster) -> Result<()> {
    succeeds(cluster.node(0), &["cluster", "status", "--wait", "2m"]).await?;
    succeeds(cluster.node(0), SCRUB).await.map(drop)
}

/// Waits until this many calls of one kind have begun.
async fn wait_for_calls(faults: &Faults, operation: Operation, count: u64) -> Result<()> {
    until("a disk call", TIMEOUT, || async {
        let found = faults.count(operation);
        ensure!(found >= count, "{found} of {count} calls of {operation:?}");
        Ok(())
    })
    .await
}
