//! Process faults: kill, pause, CPU throttling and restart.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait;

use super::cluster::{Cluster, Container, SHARDS};
use super::docker::{self, CGROUP, run};
use super::members::ClusterError;

/// Cores of a node, as the compose file gives them.
const CORES: &str = "0.6";
/// The time in which leaders must leave a node that should not lead.
const DEPOSE_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(10);
/// Far more than elections take, even on a busy machine. The report has the actual pauses.
const ZONE_TIMEOUT: Duration = Duration::from_secs(30);

/// Kills these nodes simultaneously and waits for them to exit.
pub(super) async fn kill(cluster: &mut Cluster, which: &[usize]) -> Result<()> {
    signal(cluster, which, "KILL").await?;
    for at in which {
        let node = &mut cluster.nodes[*at];
        node.up = false;
        node.ended().await?;
    }
    Ok(())
}

/// Kills the nodes of a zone, and waits until other nodes lead every shard.
pub(super) async fn kill_zone(cluster: &mut Cluster, which: &[usize]) -> Result<()> {
    kill(cluster, which).await?;
    let (cluster, others) = (&*cluster, cluster.which(|node| node.up));
    let led = wait::until("leaders in the other zones", ZONE_TIMEOUT, || async {
        let led = cluster.led(&cluster.combined_status(&[]).await?, &others);
        ensure!(led.len() == SHARDS as usize, "only {led:?} have one");
        Ok(())
    });
    let stopped = |why| ClusterError(format!("shards have stopped with their zone: {why:#}"));
    Ok(led.await.map_err(stopped)?)
}

/// Waits until other nodes lead every shard, although this node still runs.
pub(super) async fn until_deposed(cluster: &Cluster, at: usize) -> Result<()> {
    let others = Vec::from_iter((0..cluster.nodes.len()).filter(|other| *other != at));
    wait::until("other nodes to lead", DEPOSE_TIMEOUT, || async {
        let led = cluster.led(&cluster.combined_status(&[at]).await?, &others);
        ensure!(led.len() == SHARDS as usize, "they lead only {led:?}");
        Ok(())
    })
    .await
}

/// Starts nodes that were killed.
pub(super) async fn start(cluster: &mut Cluster, which: &[usize]) -> Result<()> {
    for at in which {
        cluster.nodes[*at].start().await?;
    }
    Ok(())
}

/// Sends SIGSTOP to these nodes and waits until they are stopped.
pub(super) async fn pause(cluster: &mut Cluster, which: &[usize]) -> Result<()> {
    signal(cluster, which, "STOP").await?;
    for at in which {
        let node = &mut cluster.nodes[*at];
        node.healthy = false;
        let pid = node.pid().await?;
        wait::until("the process to be stopped", TIMEOUT, || async {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
            let state = stat.rsplit_once(") ").context("no state")?.1;
            ensure!(state.starts_with('T'), "{state}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Resumes stopped processes.
pub(super) async fn resume(cluster: &mut Cluster, which: &[usize]) -> Result<()> {
    signal(cluster, which, "CONT").await?;
    for at in which {
        cluster.nodes[*at].healthy = true;
    }
    Ok(())
}

async fn signal(cluster: &Cluster, which: &[usize], signal: &str) -> Result<()> {
    let names = which.iter().map(|at| cluster.nodes[*at].name.as_str());
    let names: Vec<&str> = names.collect();
    run(
        "docker",
        &[&["kill", "--signal", signal][..], &names].concat(),
    )
    .await?;
    Ok(())
}

/// Suspends a node with the cgroup freezer, which no signal can undo.
pub(super) async fn freeze(node: &mut Container) -> Result<()> {
    run("docker", &["pause", &node.name]).await?;
    node.healthy = false;
    let state = node.state().await?;
    ensure!(state.status == "paused", "{state:?}");
    Ok(())
}

/// Resumes a frozen node.
pub(super) async fn thaw(node: &mut Container) -> Result<()> {
    run("docker", &["unpause", &node.name]).await?;
    node.healthy = true;
    Ok(())
}

/// Stops a node gracefully. It must exit with 0.
pub(super) async fn stop(node: &mut Container) -> Result<()> {
    node.up = false;
    run("docker", &["stop", "--time", "60", &node.name]).await?;
    let code = node.ended().await?;
    let why = || ClusterError(format!("{} exited with {code} on SIGTERM", node.name));
    ensure!(code == 0, why());
    Ok(())
}

/// Transfers each shard that a node leads to another node, and waits for the new leader.
pub(super) async fn hand_over(cluster: &Cluster, from: usize) -> Result<()> {
    let led = cluster.led(&cluster.combined_status(&[]).await?, &[from]);
    ensure!(!led.is_empty(), "the node leads no shard");
    let successors = cluster.which(|node| node.up && node.healthy);
    let successors: Vec<usize> = successors.into_iter().filter(|at| *at != from).collect();
    ensure!(!successors.is_empty(), "there is no successor");
    for (shard, successor) in led.into_iter().zip(successors.into_iter().cycle()) {
        let (id, successor_name) = (shard.to_string(), &cluster.nodes[successor].name);
        let command = ["cluster", "transfer", &id, successor_name];
        docker::fanfare(&cluster.nodes[from].name, &command).await?;
        wait::until("the successor to lead", TIMEOUT, || async {
            let status = cluster.combined_status(&[]).await?;
            let led = cluster.led(&status, &[successor]).contains(&shard);
            ensure!(led, "{successor_name} does not lead shard {shard}");
            Ok::<_, anyhow::Error>(())
        })
        .await?;
    }
    Ok(())
}

/// Limits a node to a tenth of a core and waits until it is throttled.
pub(super) async fn throttle(node: &Container) -> Result<()> {
    let before = throttled(node).await?;
    run("docker", &["update", "--cpus", "0.1", &node.name]).await?;
    wait::until("the node to be throttled", TIMEOUT, || async {
        let now = throttled(node).await?;
        ensure!(now > before + 5, "{now} times, {before} before");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Restores the node's CPU limit.
pub(super) async fn unthrottle(node: &Container) -> Result<()> {
    run("docker", &["update", "--cpus", CORES, &node.name]).await?;
    Ok(())
}

/// Returns how often the kernel has throttled the container. Supports cgroups v1 and v2.
async fn throttled(node: &Container) -> Result<u64> {
    let id = run("docker", &["inspect", "--format", "{{.Id}}", &node.name]).await?;
    let below = PathBuf::from(CGROUP).join(id.trim()).join("cpu.stat");
    let roots = ["/sys/fs/cgroup/cpu", "/sys/fs/cgroup"].map(PathBuf::from);
    let texts = roots
        .iter()
        .map(|root| std::fs::read_to_string(root.join(&below)));
    let text = texts.flatten().next().context("no cpu.stat")?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("nr_throttled "));
    Ok(line.context("no nr_throttled")?.parse()?)
}
