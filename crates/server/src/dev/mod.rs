//! Runs a cluster in one process, for `fanfare dev` and for tests. Each node has its own runtime,
//! so that it can be killed, paused and restarted.

mod callers;
mod host;
mod page;
mod push_key;
mod routes;
mod status;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
pub use fanfare_cluster::{ClusterHandle, Times};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_host::{Disk as _, DiskLayer, Open, RealDisk};
use parking_lot::Mutex;

use crate::config::{self, Auth, Config, Edge};
use crate::descriptors::DescriptorBudget;
use crate::node::{Budgets, Mode, NodeInspector};
use callers::Callers;
use host::Host;
pub use push_key::provide_push_key;

/// The number of shards in a dev cluster.
pub const SHARDS: u32 = 16;
/// The file that marks a directory as belonging to `fanfare dev`, which may then empty it.
const MARKER_FILE: &str = "fanfare-dev";

/// The listening addresses of one node in a dev cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    pub edge: SocketAddr,
    pub grpc: SocketAddr,
    pub peer: SocketAddr,
    pub ops: SocketAddr,
}

impl Addresses {
    /// Returns the addresses of node `i`, counted from 1: edge 8079+i, grpc 9089+i, peer 7069+i and
    /// ops 9099+i, each plus `offset`. Returns `None` if a port would be out of range.
    pub fn of(i: u16, offset: u16) -> Option<Self> {
        let local = |first: u16| {
            let port = (first - 1).checked_add(i)?.checked_add(offset)?;
            Some(SocketAddr::from(([127, 0, 0, 1], port)))
        };
        Some(Self {
            edge: local(config::EDGE_PORT)?,
            grpc: local(config::GRPC_PORT)?,
            peer: local(config::PEER_PORT)?,
            ops: local(config::OPS_PORT)?,
        })
    }

    /// Moves the client ports to `ip`. The peer and ops ports stay on loopback.
    #[must_use]
    pub fn listening_on(mut self, ip: IpAddr) -> Self {
        self.edge.set_ip(ip);
        self.grpc.set_ip(ip);
        self
    }

    /// Returns the addresses to connect to. A port that listens on all interfaces is reached on
    /// loopback.
    #[must_use]
    pub fn reachable(mut self) -> Self {
        for address in [&mut self.edge, &mut self.grpc] {
            match address.ip() {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
                IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
                IpAddr::V4(_) | IpAddr::V6(_) => {}
            }
        }
        self
    }
}

/// The settings of a dev cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: Vec<Addresses>,
    /// How many of the last nodes are not seeds. They join the cluster when they are started.
    pub spare: usize,
    pub dir: PathBuf,
    pub shards: u32,
    /// Worker threads of each node.
    pub workers: usize,
    /// The grace period of a shutdown.
    pub grace: Duration,
    /// Token keys and default permissions.
    pub auth: Auth,
    /// Whether callers without a credential are restricted to `auth.anonymous`.
    pub closed: bool,
    /// The edge settings of every node, except for the listening address, which comes from `nodes`.
    pub edge: Edge,
}

/// The settings of one node of a dev cluster.
pub struct NodePlan {
    pub config: Config,
    pub mode: Mode,
    /// A disk in front of the node's own, through which a test injects faults.
    pub disk_layer: Option<Arc<dyn DiskLayer>>,
}

/// A cluster whose nodes run in this process. Dropping it kills them.
pub struct Cluster {
    nodes: Vec<Slot>,
}

/// One node of the cluster. Its status has a separate lock, so that it can be read during a slow
/// action.
struct Slot {
    edge: SocketAddr,
    host: Mutex<Host>,
    seen: Mutex<SlotStatus>,
}

#[derive(Clone)]
struct SlotStatus {
    phase: Phase,
    /// `None` while the node is down or paused, or while an action is changing its phase.
    inspector: Option<NodeInspector>,
}

/// The lifecycle phase of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
enum Phase {
    Starting,
    Up,
    Paused,
    /// Draining, or being killed.
    Stopping,
    Down,
}

/// An action on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Simulates a power loss, which discards data that was not synced.
    Kill,
    Start,
    /// Shuts the node down gracefully.
    Stop,
    /// Blocks the node's threads, while its connections stay open.
    Pause,
    Resume,
}

impl Cluster {
    /// Starts the seed nodes and waits until they are ready. `node` returns the settings of each,
    /// usually from [`Plan::node`]. This blocks, so async code must not call it.
    pub fn start(plan: &Plan, node: impl Fn(usize) -> NodePlan) -> Result<Arc<Self>> {
        let founders = plan.founders();
        let edges: Vec<SocketAddr> = plan.nodes.iter().map(|n| n.edge).collect();
        let remote = edges.iter().any(|edge| !edge.ip().is_loopback());
        let callers = Callers::new(remote, &plan.edge.allowed_hosts);
        let cluster = Arc::new_cyclic(|weak: &Weak<Self>| {
            let slot = |(at, edge): (usize, &SocketAddr)| {
                let mut node = node(at);
                node.mode.routes = Some(routes::router(weak.clone(), callers.clone()));
                node.mode.page = Some(page::router(&edges, callers.clone()));
                let host = Host::new(node.config, node.mode, plan.workers, node.disk_layer);
                Slot {
                    edge: page::address(*edge),
                    host: Mutex::new(host),
                    seen: Mutex::new(SlotStatus {
                        phase: Phase::Down,
                        inspector: None,
                    }),
                }
            };
            Self {
                nodes: edges.iter().enumerate().map(slot).collect(),
            }
        });
        for slot in cluster.nodes.iter().take(founders) {
            slot.set_phase(Phase::Starting);
            slot.host.lock().start()?;
        }
        for slot in cluster.nodes.iter().take(founders) {
            let host = slot.host.lock();
            host.ready()?;
            slot.refresh(&host);
        }
        Ok(cluster)
    }

    /// Performs an action on node `at`, counted from 0. Blocks until it is done, which for a start
    /// means that the node is ready.
    pub fn act(&self, at: usize, act: Act) -> Result<()> {
        let slot = self.slot(at)?;
        let mut host = slot.host.lock();
        if let Some(phase) = act.transitional_phase(host.phase()) {
            slot.set_phase(phase);
        }
        let done = match act {
            Act::Kill => host.kill(),
            Act::Start => host.start().and_then(|()| host.ready()),
            Act::Stop => host.stop(),
            Act::Pause => host.pause(),
            Act::Resume => host.resume(),
        };
        slot.refresh(&host);
        done
    }

    /// Starts transferring a shard from node `at`, counted from 0, to the node with id `to`.
    /// Returns false if the transfer cannot start.
    pub fn transfer(&self, at: usize, shard: ShardId, to: NodeId) -> Result<bool> {
        self.slot(at)?.host.lock().transfer(shard, to)
    }

    /// Returns the handle to the metadata of node `at`, counted from 0. Fails if the node is not
    /// running or has not joined yet.
    pub fn metadata(&self, at: usize) -> Result<ClusterHandle> {
        self.slot(at)?.host.lock().metadata()
    }

    /// Returns a handle to the state of node `at`, unless it is down or paused.
    pub fn inspector(&self, at: usize) -> Option<NodeInspector> {
        self.nodes.get(at)?.seen.lock().inspector.clone()
    }

    /// Shuts down all nodes gracefully and concurrently.
    pub fn stop(&self) {
        std::thread::scope(|scope| {
            for slot in &self.nodes {
                scope.spawn(|| {
                    slot.set_phase(Phase::Stopping);
                    if let Err(why) = slot.host.lock().stop() {
                        tracing::debug!(%why, "not stopped");
                    }
                });
            }
        });
    }

    /// Returns the reason if a node has stopped by itself.
    pub fn ended(&self) -> Option<String> {
        let mut hosts = self.nodes.iter().map(|slot| &slot.host);
        hosts.find_map(|host| host.lock().ended())
    }

    fn slot(&self, at: usize) -> Result<&Slot> {
        let count = self.nodes.len();
        let slot = self.nodes.get(at);
        slot.with_context(|| format!("nodes are numbered 1 to {count}"))
    }
}

impl Slot {
    /// Publishes a transitional phase, and drops the handle that would keep the old node's state
    /// alive.
    fn set_phase(&self, phase: Phase) {
        *self.seen.lock() = SlotStatus {
            phase,
            inspector: None,
        };
    }

    fn refresh(&self, host: &Host) {
        *self.seen.lock() = SlotStatus {
            phase: host.phase(),
            inspector: host.inspector(),
        };
    }
}

impl Act {
    /// Returns the phase to show while this action runs on a node in `phase`, or `None` to leave it
    /// unchanged.
    fn transitional_phase(self, phase: Phase) -> Option<Phase> {
        match self {
            Self::Kill | Self::Stop => (phase != Phase::Down).then_some(Phase::Stopping),
            Self::Start => (phase == Phase::Down).then_some(Phase::Starting),
            Self::Pause | Self::Resume => None,
        }
    }
}

impl Plan {
    /// Returns the number of seed nodes.
    pub fn founders(&self) -> usize {
        self.nodes.len().saturating_sub(self.spare)
    }

    /// Returns the settings of node `at`, counted from 0, with `base` for those that the plan does
    /// not have.
    pub fn node(&self, at: usize, base: &Config) -> NodePlan {
        let (name, addresses) = (format!("n{}", at + 1), self.nodes[at]);
        let seeds = self.nodes.iter().take(self.founders());
        let mut config = Config {
            cluster: "dev".to_owned(),
            data: self.dir.join(&name),
            name,
            seeds: seeds.map(|seed| seed.peer.to_string()).collect(),
            insecure_open: !self.closed,
            auth: self.auth.clone(),
            edge: self.edge.clone(),
            ..base.clone()
        };
        config.edge.listen = addresses.edge;
        config.grpc.listen = addresses.grpc;
        config.peer.listen = addresses.peer;
        config.ops.listen = addresses.ops;
        let reachable = addresses.reachable();
        if reachable != addresses {
            config.edge.advertise = reachable.edge.to_string();
            config.grpc.advertise = reachable.grpc.to_string();
        }
        // The user did not choose these limits, so they are fitted to the machine without a warning.
        let sessions = DescriptorBudget::for_process().sessions;
        config.edge.max_sessions = config.edge.max_sessions.min(sessions);
        Budgets::here(self.nodes.len() as u64).lower(&mut config);
        // Small segments keep the three logs of a dev cluster from taking half a gigabyte.
        config.log.segment = 8 << 20;
        config.shutdown.grace = self.grace;
        let mode = Mode {
            loopback_origins: true,
            is_disposable: true,
            init: (at == 0).then_some(self.shards),
            ..Mode::default()
        };
        NodePlan {
            config,
            mode,
            disk_layer: None,
        }
    }
}

/// Creates the directory of a dev cluster, or checks that an existing one is marked as such.
/// `fresh` empties it first.
pub fn prepare(dir: &Path, fresh: bool) -> Result<()> {
    let disk = RealDisk;
    let shown = dir.display();
    let mark = dir.join(MARKER_FILE);
    let empty = match disk.list(dir) {
        Ok(entries) => entries.is_empty(),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => true,
        Err(e) => return Err(e).with_context(|| format!("cannot read {shown}")),
    };
    let marked = disk.open(&mark, Open::Read).is_ok();
    if !empty && !marked {
        bail!("{shown} is not a directory of `fanfare dev`: choose another one with --dir");
    }
    if fresh && !empty {
        let is_running = |node: &PathBuf| {
            let locked = disk.lock(node, false).map(|lock| lock.release());
            locked.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock)
        };
        if disk.list(dir)?.iter().any(is_running) {
            bail!("{shown} is in use: stop the other `fanfare dev`, or choose another --dir");
        }
        remove_contents(&disk, dir).with_context(|| format!("cannot empty {shown}"))?;
    }
    disk.create_dir_all(dir)
        .with_context(|| format!("cannot create {shown}"))?;
    if disk.open(&mark, Open::Read).is_err() {
        let file = disk.open(&mark, Open::Create)?;
        file.write_all_at(b"data of fanfare dev; --fresh deletes it\n", 0)?;
        file.sync()?;
        disk.sync_dir(dir)?;
    }
    Ok(())
}

fn remove_contents(disk: &RealDisk, dir: &Path) -> std::io::Result<()> {
    for path in disk.list(dir)? {
        match disk.list(&path) {
            Ok(_) => {
                remove_contents(disk, &path)?;
                disk.remove_dir(&path)?;
            }
            Err(_) => disk.remove(&path)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
