//! Operator actions used as faults: adding and removing a node, replacing a node that lost its
//! disk, and a rolling restart, with a new binary if there is one.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Trouble;
use fanfare_tests::load::print_progress;
use fanfare_tests::wait;
use fanfare_workload::EventLog;
use fanfare_workload::tenants::{self, FLOOD_PREFIX};

use super::cluster::{Cluster, Container};
use super::docker::{self, COMMAND_LIMIT};
use super::life;

/// An upper bound on the number of feature levels in any binary.
const LEVELS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(60);
const STATUS_INTERVAL: Duration = Duration::from_secs(2);

/// An error caused by incorrect cluster behaviour, as opposed to a problem in the harness.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct ClusterError(pub(super) String);

/// Starts the spare node, appends it to the cluster and waits until all others reach it.
pub(super) async fn join(cluster: &mut Cluster) -> Result<()> {
    let mut spare = cluster.spare.take().context("there is no spare node")?;
    let started = spare.start().await;
    let name = spare.name.clone();
    cluster.nodes.push(spare);
    started?;
    until_seen(cluster, &name).await
}

/// Removes the last node, which hands over its replicas and exits. It then becomes the spare again,
/// with an empty disk.
pub(super) async fn leave(cluster: &mut Cluster) -> Result<()> {
    let name = cluster.nodes.last().context("no node")?.name.clone();
    cluster.until_healthy(COMMAND_LIMIT).await?;
    remove(cluster, &name).await?;
    let mut spare = cluster.nodes.pop().context("no node")?;
    let code = spare.ended().await?;
    let why = || ClusterError(format!("{name} exited with {code} when it was removed"));
    ensure!(code == 0, why());
    spare.up = false;
    spare.disk.empty().await?;
    cluster.spare = Some(spare);
    Ok(())
}

/// Runs `cluster remove`. Four nodes have larger shares, and the flood may have grown into one. Its
/// shard then does not fit on three, so the flood retains less until the node is gone.
async fn remove(cluster: &Cluster, name: &str) -> Result<()> {
    let args = ["cluster", "remove", name, "--timeout", "5m"];
    let mut removal = pin!(operator(cluster, &args));
    let Some(share) = cluster.flooded_share else {
        return removal.await.map(drop);
    };
    let blocked = wait::until_every("a blocked move", COMMAND_LIMIT, STATUS_INTERVAL, || async {
        // The command fails if the cluster is unhealthy, and the error then has its output.
        let status = operator(cluster, &["cluster", "status"]).await;
        let status = status.unwrap_or_else(|why| format!("{why:#}"));
        ensure!(status.contains("cannot move"), "none");
        Ok::<_, anyhow::Error>(())
    });
    tokio::select! {
        removed = &mut removal => return removed.map(drop),
        blocked = blocked => blocked?,
    }
    print_progress(format!("the flood retains less until {name} is removed"));
    retain_of_flood(cluster, share / 2).await?;
    removal.await?;
    // Only the budget trims it again.
    retain_of_flood(cluster, 4 * share).await
}

/// Makes the topics of the flood retain about this many bytes together.
async fn retain_of_flood(cluster: &Cluster, bytes: u64) -> Result<()> {
    let pattern = format!("{FLOOD_PREFIX}>");
    let count = tenants::flood_count(bytes).to_string();
    let args = ["topic", "set", &pattern, "--retain-count", &count, "--yes"];
    operator(cluster, &args).await.map(drop)
}

/// Erases a node's data. The node must refuse to start on the empty disk.
pub(super) async fn wipe(cluster: &mut Cluster, at: usize) -> Result<()> {
    // A replica that an earlier fault has destroyed must be rebuilt first, or its shard loses two.
    cluster.until_healthy(COMMAND_LIMIT).await?;
    life::kill(cluster, &[at]).await?;
    let node = &cluster.nodes[at];
    node.disk.empty().await?;
    docker::run("docker", &["start", &node.name]).await?;
    let code = node.ended().await?;
    let output = docker::logs(&node.name, "5").await?;
    let refused = code != 0 && output.contains("lost its data");
    let why = || {
        ClusterError(format!(
            "{} without its data exited with {code}: {output}",
            node.name
        ))
    };
    ensure!(refused, why());
    Ok(())
}

/// Replaces a node that lost its data with the spare. The old node then rejoins as a new one, and
/// the spare leaves.
pub(super) async fn replace(cluster: &mut Cluster, at: usize) -> Result<()> {
    join(cluster).await?;
    let old = cluster.nodes[at].name.clone();
    let successor = cluster.nodes.last().context("no node")?.name.clone();
    let replace = ["cluster", "replace", &old, &successor, "--timeout", "5m"];
    operator(cluster, &replace).await?;
    cluster.nodes[at].start().await?;
    until_seen(cluster, &old).await?;
    cluster.until_healthy(COMMAND_LIMIT).await?;
    leave(cluster).await
}

/// Restarts the nodes one at a time, waiting for a healthy cluster in between. If `binary` is
/// given, the nodes switch to it and the feature level is raised afterwards.
pub(super) async fn roll(
    cluster: &mut Cluster,
    binary: Option<&Path>,
    events: &EventLog,
) -> Result<()> {
    if let Some((binary, spare)) = binary.zip(cluster.spare.as_ref()) {
        spare.runs(binary)?;
    }
    for at in 0..cluster.nodes.len() {
        events.trouble(&cluster.nodes[at].node, Trouble::Down, false);
        life::stop(&mut cluster.nodes[at]).await?;
        if let Some(binary) = binary {
            cluster.nodes[at].runs(binary)?;
        }
        cluster.nodes[at].start().await?;
        events.trouble(&cluster.nodes[at].node, Trouble::Down, true);
        cluster.until_healthy(TIMEOUT).await?;
    }
    cluster.old = cluster.old && binary.is_none();
    // A level is raised by one step at a time.
    for _ in 0..binary.map_or(0, |_| LEVELS) {
        let output = operator(cluster, &["cluster", "upgrade", "--json"]).await?;
        let output: serde_json::Value = serde_json::from_str(&output)?;
        if output["raised"] != true {
            return Ok(());
        }
    }
    ensure!(binary.is_none(), "the feature level keeps rising");
    Ok(())
}

async fn until_seen(cluster: &Cluster, name: &str) -> Result<()> {
    wait::until("the node to be reachable", TIMEOUT, || async {
        let status = cluster.combined_status(&[]).await?;
        ensure!(status.is_alive(name), "{name} is unreachable");
        Ok::<_, anyhow::Error>(())
    })
    .await
}

/// Starts all nodes that a failure left stopped.
pub(super) async fn start_all(cluster: &mut Cluster) -> Result<()> {
    let stopped = cluster.which(|node| !node.up);
    life::start(cluster, &stopped).await
}

/// Runs `fanfare ARGS` on a healthy node.
async fn operator(cluster: &Cluster, args: &[&str]) -> Result<String> {
    let is_up = |node: &&Container| node.up && node.healthy;
    let node = cluster.nodes.iter().find(is_up).context("no node is up")?;
    docker::fanfare(&node.name, args).await
}
