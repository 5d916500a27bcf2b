//! The containers: their addresses, their expected state and their view of the cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::load::status::{self, ClusterStatus};
use fanfare_tests::wait;
use fanfare_tests::wire::session::Node;

use super::disks::Disk;
use super::docker::{self, run};
use super::edges::{EdgeContainer, FIRST_TARGET};

/// Shards of the cluster.
pub(super) const SHARDS: u32 = 8;
/// In a cluster with zones, this many consecutive nodes share one, as `zones.yaml` has it.
pub(super) const ZONE_SIZE: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(30);

/// One node.
#[derive(Clone, Debug)]
pub(super) struct Container {
    pub(super) name: String,
    /// Its endpoints, on the clients' network.
    pub(super) node: Node,
    /// Its address on the peers' network.
    pub(super) peer: String,
    pub(super) disk: Disk,
    /// The directory with the control files of its shims.
    pub(super) ctl: PathBuf,
    /// The directory of its binary, if it does not use the one in the image.
    bin: PathBuf,
    /// Whether its process is expected to exist, even if it is paused.
    pub(super) up: bool,
    /// Whether it is expected to respond to clients and peers.
    pub(super) healthy: bool,
}

/// A container's state as reported by Docker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) status: String,
    pub(super) code: i32,
    pub(super) out_of_memory: bool,
}

/// All containers of a run.
#[derive(Clone, Debug)]
pub(super) struct Cluster {
    pub(super) nodes: Vec<Container>,
    /// A node that can join later. It is not a member and is not running. A cluster with zones has
    /// none.
    pub(super) spare: Option<Container>,
    /// The edge nodes, if the run has any.
    pub(super) edges: Vec<EdgeContainer>,
    /// Whether some nodes run an older binary, which does not report which peers it can reach.
    pub(super) old: bool,
    /// Each shard's share of the disk on three nodes, if a flood fills one.
    pub(super) flooded_share: Option<u64>,
}

impl Cluster {
    /// Creates the disks, starts the containers and initializes the cluster. `old` is a binary to
    /// run instead of the one in the image. With `zones`, there are six nodes instead of three.
    pub(super) async fn start(
        scratch: &Path,
        clocks: bool,
        old: Option<&Path>,
        zones: bool,
        edges: Vec<EdgeContainer>,
    ) -> Result<Self> {
        let mut nodes = Vec::new();
        let containers = if zones { 3 * ZONE_SIZE } else { 4 };
        for n in 1..=containers {
            let name = format!("n{n}");
            let ctl = scratch.join("ctl").join(&name);
            std::fs::create_dir_all(&ctl)?;
            // The shims write there, as the image's user.
            run("chmod", &["1777", &ctl.display().to_string()]).await?;
            nodes.push(Container {
                disk: Disk::make(scratch, &name).await?,
                node: Node {
                    edge: format!("172.31.0.1{n}:8080"),
                    grpc: format!("172.31.0.1{n}:9090"),
                },
                peer: format!("172.30.0.1{n}"),
                ctl,
                name,
                bin: scratch.join("bin").join(format!("n{n}")),
                up: true,
                healthy: true,
            });
        }
        if let Some(old) = old {
            nodes.iter().try_for_each(|node| node.runs(old))?;
        }
        let mut spare = nodes.pop_if(|_| !zones);
        let overlay = if zones {
            Some("zones.yaml")
        } else {
            old.map(|_| "old-binary.yaml")
        };
        let compose = async |args: &[&str]| docker::compose(scratch, clocks, overlay, args).await;
        let mut create = vec!["up", "--no-start"];
        create.extend(nodes.iter().chain(&spare).map(|node| node.name.as_str()));
        compose(&create).await?;
        let mut start = vec!["up", "--detach"];
        start.extend(nodes.iter().map(|node| node.name.as_str()));
        compose(&start).await?;
        if let Some(spare) = &mut spare {
            (spare.up, spare.healthy) = (false, false);
            // docker-compose 1.29 connects a container that it does not start to its first network
            // only. An error means that another version has already connected it.
            let peers: [&str; 6] = [
                "network",
                "connect",
                "--ip",
                &spare.peer,
                "peers",
                &spare.name,
            ];
            drop(run("docker", &peers).await);
        }
        let shards = SHARDS.to_string();
        let make = ["cluster", "init", "--shards", &shards, "--wait", "60s"];
        docker::fanfare("n1", &make).await?;
        for edge in &edges {
            compose(&["up", "--detach", &edge.name]).await?;
        }
        let old = old.is_some();
        let cluster = Self {
            nodes,
            spare,
            flooded_share: None,
            edges,
            old,
        };
        cluster.until_healthy(Duration::from_secs(60)).await?;
        Ok(cluster)
    }

    /// Returns the indices of the nodes that match a predicate.
    pub(super) fn which(&self, holds: impl Fn(&Container) -> bool) -> Vec<usize> {
        let all = self.nodes.iter().enumerate();
        let which = all.filter(|(_, node)| holds(node));
        which.map(|(at, _)| at).collect()
    }

    /// Iterates over all members and edge nodes: each one's number as a target, name and endpoints.
    pub(super) fn targets(&self) -> impl Iterator<Item = (usize, &str, &Node)> {
        let storage = (0..)
            .zip(&self.nodes)
            .map(|(at, n)| (at, &*n.name, &n.node));
        let edges = (FIRST_TARGET..).zip(&self.edges);
        storage.chain(edges.map(|(at, edge)| (at, &*edge.name, &edge.node)))
    }

    /// Returns the name and endpoints of a target. A node that has left is the spare again.
    pub(super) fn target(&self, wanted: usize) -> Option<(&str, &Node)> {
        let found = self.targets().find(|(at, ..)| *at == wanted);
        let spare = self.spare.as_ref().map(|spare| (&*spare.name, &spare.node));
        found.map(|(_, name, node)| (name, node)).or(spare)
    }

    /// Returns the combined view of all healthy nodes except `without`.
    pub(super) async fn combined_status(&self, without: &[usize]) -> Result<ClusterStatus> {
        let seeing = self.which(|node| node.up && node.healthy);
        let seeing = seeing.iter().filter(|at| !without.contains(at));
        let endpoints: Vec<String> = seeing.map(|at| self.nodes[*at].node.grpc.clone()).collect();
        let look = status::fetch(&endpoints);
        tokio::time::timeout(Duration::from_secs(2), look).await?
    }

    /// Waits until all nodes reach each other, every shard has a leader, no replica lags, and the edge
    /// nodes are ready.
    pub(super) async fn until_healthy(&self, limit: Duration) -> Result<ClusterStatus> {
        let every = Duration::from_millis(200);
        wait::until_every("the cluster to be healthy", limit, every, || async {
            let status = self.combined_status(&[]).await?;
            if !self.old {
                status.ensure_alive()?;
            }
            status.ensure_stable()?;
            for edge in self.edges.iter().filter(|edge| edge.healthy) {
                ensure!(edge.is_ready().await?, "{} is not ready", edge.name);
            }
            Ok::<_, anyhow::Error>(status)
        })
        .await
    }

    /// Returns the shards that these nodes lead. A node that has left leads none.
    pub(super) fn led(&self, status: &ClusterStatus, nodes: &[usize]) -> BTreeSet<u32> {
        let nodes = nodes.iter().filter_map(|at| self.nodes.get(*at));
        let led = nodes.map(|node| status.led_by(&node.name));
        led.flatten().collect()
    }
}

impl Container {
    /// Returns the container's state as reported by Docker.
    pub(super) async fn state(&self) -> Result<State> {
        let format = "{{.State.Status}} {{.State.ExitCode}} {{.State.OOMKilled}}";
        let output = run("docker", &["inspect", "--format", format, &self.name]).await?;
        let mut words = output.split_whitespace();
        let mut word = || words.next().context("no state");
        Ok(State {
            status: word()?.to_owned(),
            code: word()?.parse()?,
            out_of_memory: word()? == "true",
        })
    }

    /// Returns the process id in the driver's namespace.
    pub(super) async fn pid(&self) -> Result<String> {
        docker::pid(&self.name).await
    }

    /// Runs a host command in the container's network namespace.
    pub(super) async fn inside(&self, args: &[&str]) -> Result<String> {
        let pid = self.pid().await?;
        run("nsenter", &[&["-t", &pid, "-n"][..], args].concat()).await
    }

    /// Waits for the container to exit and returns its exit code.
    pub(super) async fn ended(&self) -> Result<i32> {
        let what = format!("{} to exit", self.name);
        let ended = wait::until(&what, TIMEOUT, || async {
            let state = self.state().await?;
            ensure!(state.status == "exited", "{state:?}");
            Ok(state.code)
        });
        ended.await
    }

    /// Starts the container again. It is healthy once it responds.
    pub(super) async fn start(&mut self) -> Result<()> {
        run("docker", &["start", &self.name]).await?;
        (self.up, self.healthy) = (true, true);
        Ok(())
    }

    /// Sends SIGKILL and waits for the container to exit.
    pub(super) async fn kill(&mut self) -> Result<()> {
        self.up = false;
        // This fails if the node has already exited, as it does when its disk fails.
        drop(run("docker", &["kill", "--signal", "KILL", &self.name]).await);
        self.ended().await?;
        Ok(())
    }

    /// Sets the binary to run from the next start on.
    pub(super) fn runs(&self, binary: &Path) -> Result<()> {
        std::fs::create_dir_all(&self.bin)?;
        let new = self.bin.join("fanfare.new");
        std::fs::copy(binary, &new)?;
        std::fs::rename(new, self.bin.join("fanfare"))?;
        Ok(())
    }

    /// Writes the control file of the disk shim or the clock shim. `None` clears the fault.
    pub(super) fn control(&self, shim: &str, what: Option<&str>) -> Result<()> {
        let path = self.ctl.join(shim);
        match what {
            Some(what) => {
                let new = self.ctl.join(format!("{shim}.new"));
                std::fs::write(&new, what)?;
                std::fs::rename(new, path)?;
            }
            None if path.exists() => std::fs::remove_file(path)?,
            None => {}
        }
        Ok(())
    }
}
