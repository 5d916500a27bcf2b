//! Disk faults and power loss.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait;
use rand::rngs::StdRng;

use super::cluster::{Cluster, Container};
use super::disks::Rot;
use super::docker::{self, run};
use super::life;
use super::members::ClusterError;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The time for scrubs to find and repair all damage to history files.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(180);

/// Simulates a power loss: discards unflushed writes, then kills the nodes. Their volumes are
/// remounted, but the caller must restart the nodes.
pub(super) async fn cut(cluster: &mut Cluster, which: &[usize], tool: &str) -> Result<()> {
    for at in which {
        cluster.nodes[*at].up = false;
    }
    let mounts = which.iter().map(|at| cluster.nodes[*at].disk.at());
    let mounts: Vec<String> = mounts.collect();
    let args: Vec<&str> = mounts.iter().map(String::as_str).collect();
    run(tool, &args).await?;
    for at in which {
        let name = &cluster.nodes[*at].name;
        let dead = !cluster.nodes[*at].disk.is_writable();
        ensure!(dead, "the volume of {name} still accepts writes");
    }
    // A node may have exited already because its disk failed.
    for at in which {
        cluster.nodes[*at].kill().await?;
    }
    for at in which {
        cluster.nodes[*at].disk.unmount().await?;
        cluster.nodes[*at].disk.mount().await?;
        let name = &cluster.nodes[*at].name;
        let alive = cluster.nodes[*at].disk.is_writable();
        ensure!(alive, "the volume of {name} is not writable again");
    }
    Ok(())
}

/// Fills a volume and waits until its node reports it as full.
pub(super) async fn fill(cluster: &Cluster, at: usize) -> Result<()> {
    let node = &cluster.nodes[at];
    node.disk.fill()?;
    wait::until("the node to report a full disk", TIMEOUT, || async {
        let status = cluster.combined_status(&[]).await?;
        ensure!(status.is_full(&node.name), "{} is not full", node.name);
        Ok::<_, anyhow::Error>(())
    })
    .await
}

/// Makes each sync of a node take longer, and waits for the first.
pub(super) async fn slow(node: &Container, ms: u64) -> Result<()> {
    node.control("disk", Some(&format!("0 {ms}")))?;
    until_injected(node).await
}

/// Makes the syncs of a node wait until the fault is cleared, and waits for the first.
pub(super) async fn hang(node: &Container) -> Result<()> {
    node.control("disk", Some("0 -1"))?;
    until_injected(node).await
}

/// Makes a node's next sync fail, after which the node must exit.
pub(super) async fn fail_sync(node: &mut Container, error: i32) -> Result<()> {
    node.up = false;
    node.control("disk", Some(&format!("{error} 0")))?;
    until_injected(node).await?;
    let code = node.ended().await?;
    ensure!(code != 0, "{} exited with 0 after a failed sync", node.name);
    Ok(())
}

/// Waits until the shim has injected its fault.
async fn until_injected(node: &Container) -> Result<()> {
    let seen = node.ctl.join("disk.seen");
    wait::until("the fault to affect a sync", TIMEOUT, || async {
        let bytes = std::fs::metadata(&seen)?.len();
        ensure!(bytes > 0, "none yet");
        Ok::<_, anyhow::Error>(())
    })
    .await?;
    Ok(())
}

/// Clears the fault of a node's disk shim.
pub(super) fn clear_fault(node: &Container) -> Result<()> {
    node.control("disk", None)?;
    node.control("disk.seen", None)
}

/// Makes the kernel remount a volume read-only, as it does after an error.
pub(super) async fn read_only(node: &mut Container) -> Result<()> {
    // The node exits as soon as it tries to write.
    (node.up, node.healthy) = (false, false);
    node.disk.fail().await?;
    ensure!(!node.disk.is_writable(), "the volume still accepts writes");
    Ok(())
}

/// Checks a volume that became read-only, and starts its node again.
pub(super) async fn writable(node: &mut Container) -> Result<()> {
    node.kill().await?;
    node.disk.unmount().await?;
    node.disk.check().await?;
    node.disk.mount().await?;
    node.start().await
}

/// Kills a node, flips bytes of its log, and starts it.
pub(super) async fn rot(cluster: &mut Cluster, at: usize, rng: &mut StdRng) -> Result<Rot> {
    life::kill(cluster, &[at]).await?;
    let node = &mut cluster.nodes[at];
    let rot = node.disk.rot(rng)?;
    run("docker", &["start", &node.name]).await?;
    Ok(rot)
}

/// Restores the original bytes if the node refuses to start with the corrupt ones.
pub(super) async fn restore(node: &mut Container, rot: Option<&Rot>) -> Result<()> {
    let started = wait::until("the node to start or to refuse", TIMEOUT, || async {
        let state = node.state().await?;
        if state.status == "exited" {
            return Ok(false);
        }
        let port = tokio::net::TcpStream::connect(&node.node.edge).await;
        port.map(|_| true).context("the node is still starting")
    });
    if started.await? {
        (node.up, node.healthy) = (true, true);
        return Ok(());
    }
    if let Some(rot) = rot {
        rot.undo()?;
    }
    node.start().await
}

/// Kills a node, flips bytes of its history files, and starts it.
pub(super) async fn rot_history(
    cluster: &mut Cluster,
    at: usize,
    rng: &mut StdRng,
) -> Result<Vec<Rot>> {
    life::kill(cluster, &[at]).await?;
    let node = &mut cluster.nodes[at];
    let rots = node.disk.rot_history(rng);
    node.start().await?;
    rots
}

/// Scrubs until the corrupted files are gone. Damage that stayed unnoticed could add up with that
/// of later faults to more than three replicas can survive.
pub(super) async fn scrub(cluster: &Cluster, at: usize, rots: &[Rot]) -> Result<()> {
    let (what, every) = ("the damaged files to be replaced", Duration::from_secs(2));
    let repaired = wait::until_every(what, REPAIR_TIMEOUT, every, || async {
        // The command fails while a replica is being replaced, and if files are in quarantine.
        let scrubbed = docker::fanfare(&cluster.nodes[at].name, &["cluster", "scrub"]).await;
        let remaining = rots.iter().find_map(Rot::remaining_file);
        ensure!(
            remaining.is_none(),
            "{remaining:?} remains after {scrubbed:?}"
        );
        Ok(())
    });
    repaired
        .await
        .map_err(|why| ClusterError(format!("{why:#}")).into())
}
