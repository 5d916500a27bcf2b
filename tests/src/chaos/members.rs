//! Faults that are an operator's work: a node joins and leaves, one is replaced whose disk is lost, all
//! are started anew one after the other, with a new binary if there is one.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Trouble;

use super::cluster::{Cluster, Container};
use super::docker::{self, run_within};
use super::life;
use crate::load::Book;
use crate::wait;

/// How long an operator's command may take: shards move while others are served.
const WORK: Duration = Duration::from_secs(150);
/// More steps than any binary knows.
const LEVELS: usize = 64;
const SOON: Duration = Duration::from_secs(60);

/// The cluster did what it must not: a finding, not a trouble of the run.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Broken(pub(super) String);

/// Starts the spare node, and waits until all others hear it. It is the last one then.
pub(super) async fn join(cluster: &mut Cluster) -> Result<()> {
    let mut spare = cluster.spare.take().context("there is no spare node")?;
    let started = spare.start().await;
    let name = spare.name.clone();
    cluster.nodes.push(spare);
    started?;
    heard(cluster, &name).await
}

/// Removes the last node: what it has moves to the others, and it ends by itself. It is spare again, with
/// an empty disk.
pub(super) async fn leave(cluster: &mut Cluster) -> Result<()> {
    let name = cluster.nodes.last().context("no node")?.name.clone();
    cluster.calm(WORK).await?;
    operator(cluster, &["cluster", "remove", &name, "--timeout", "2m"]).await?;
    let mut spare = cluster.nodes.pop().context("no node")?;
    let code = spare.ended().await?;
    let why = || Broken(format!("{name} ended with {code} when it was removed"));
    ensure!(code == 0, why());
    spare.up = false;
    spare.disk.empty().await?;
    cluster.spare = Some(spare);
    Ok(())
}

/// Takes a node's data from it. What starts on its empty disk must refuse.
pub(super) async fn wipe(cluster: &mut Cluster, at: usize) -> Result<()> {
    life::kill(cluster, &[at]).await?;
    let node = &cluster.nodes[at];
    node.disk.empty().await?;
    docker::run("docker", &["start", &node.name]).await?;
    let code = node.ended().await?;
    let said = docker::logs(&node.name, "5").await?;
    let refused = code != 0 && said.contains("lost its data");
    let why = || {
        Broken(format!(
            "{} without its data ended with {code}: {said}",
            node.name
        ))
    };
    ensure!(refused, why());
    Ok(())
}

/// Has the spare node take over from one whose data is lost; that one comes back as a new node, and the
/// spare one leaves.
pub(super) async fn replace(cluster: &mut Cluster, at: usize) -> Result<()> {
    join(cluster).await?;
    let old = cluster.nodes[at].name.clone();
    let successor = cluster.nodes.last().context("no node")?.name.clone();
    let replace = ["cluster", "replace", &old, &successor, "--timeout", "2m"];
    operator(cluster, &replace).await?;
    cluster.nodes[at].start().await?;
    heard(cluster, &old).await?;
    cluster.calm(WORK).await?;
    leave(cluster).await
}

/// Stops and starts all nodes one after the other, each when all is calm after the one before; with
/// `binary` if there is one, after which the cluster is raised to its level.
pub(super) async fn roll(cluster: &mut Cluster, binary: Option<&Path>, book: &Book) -> Result<()> {
    if let Some((binary, spare)) = binary.zip(cluster.spare.as_ref()) {
        spare.runs(binary)?;
    }
    for at in 0..cluster.nodes.len() {
        book.trouble(&cluster.nodes[at].node, Trouble::Down, false);
        life::stop(&mut cluster.nodes[at]).await?;
        if let Some(binary) = binary {
            cluster.nodes[at].runs(binary)?;
        }
        cluster.nodes[at].start().await?;
        book.trouble(&cluster.nodes[at].node, Trouble::Down, true);
        cluster.calm(SOON).await?;
    }
    cluster.old = cluster.old && binary.is_none();
    // A level is raised by one step at a time.
    for _ in 0..binary.map_or(0, |_| LEVELS) {
        let told = operator(cluster, &["cluster", "upgrade", "--json"]).await?;
        let told: serde_json::Value = serde_json::from_str(&told)?;
        if told["raised"] != true {
            return Ok(());
        }
    }
    ensure!(binary.is_none(), "the level is raised without end");
    Ok(())
}

async fn heard(cluster: &Cluster, name: &str) -> Result<()> {
    wait::until("the node to be heard", SOON, || async {
        let sight = cluster.look(&[]).await?;
        ensure!(sight.is_heard(name), "{name} is not heard");
        Ok::<_, anyhow::Error>(())
    })
    .await
}

/// Starts all nodes that a failure left stopped.
pub(super) async fn start_all(cluster: &mut Cluster) -> Result<()> {
    let stopped = cluster.which(|node| !node.up);
    life::start(cluster, &stopped).await
}

/// Runs `fanfare ARGS` on a node that is well.
async fn operator(cluster: &Cluster, args: &[&str]) -> Result<String> {
    let well = |node: &&Container| node.up && node.well;
    let node = cluster.nodes.iter().find(well).context("no node is well")?;
    let exec = ["exec", &node.name, "/usr/bin/fanfare"];
    run_within("docker", &[&exec[..], args].concat(), WORK).await
}
