//! A cluster of three nodes whose work takes simulated time, and the clients that load it.

pub mod flood;
pub mod in_flight;
pub mod lone;
pub mod quiet;
pub mod request;
pub mod steady;
pub mod storm;
mod wire;
pub mod workers;

use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use fanfare_host::SeededRng;
use fanfare_host::simulated::Network;
use fanfare_server::config::{Config, Hidden};
use fanfare_server::node::{Deps, Listeners, Mode, Node};
use fanfare_workload::wire::machine::simulate;
use futures_util::future::{FutureExt as _, try_join_all};
use tokio::task::JoinHandle;

use crate::clock::SimClock;
pub use crate::cpu::Link;
use crate::cpu::{COPY_COST, ENCODE_COST, Host, Sockets};
use crate::disk::SimDisk;
use crate::place::{EDGE, GRPC, OPS, PEER, name};
pub use wire::Errors;

/// The indexes of all nodes.
pub const NODES: &[usize] = &[0, 1, 2];
/// How long a host runs before the next one does. It is also the network's latency, so that no host
/// can miss what another sends during the same step.
const TICK: Duration = Duration::from_millis(1);
/// All costs are multiplied by this, so that a few hundred clients overload the nodes.
const SLOWDOWN: u32 = 20;
/// A scenario that reaches this simulated time is stuck.
const TIME_LIMIT: Duration = Duration::from_secs(400);

/// Returns the number in the environment variable `FANFARE_SIM_{name}`, or else `default`.
pub fn setting(name: &str, default: u32) -> u32 {
    let text = std::env::var(format!("FANFARE_SIM_{name}"));
    text.map_or(default, |text| text.parse().expect("a number"))
}

/// Returns a percentile of `times`, or [`Duration::MAX`] if there are none.
fn percentile(mut times: Vec<Duration>, percent: usize) -> Duration {
    times.sort_unstable();
    *times
        .get(times.len() * percent / 100)
        .unwrap_or(&Duration::MAX)
}

fn address(at: usize, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, at as u8 + 1], port))
}

/// What a cluster runs on.
#[derive(Clone, Copy, Debug)]
pub struct Hardware {
    /// The factor by which all costs are multiplied. With 0, work takes no time.
    pub slowdown: u32,
    /// The links between the nodes 0 and 1, 0 and 2, and 1 and 2.
    pub links: [Link; 3],
}

/// The nodes, with default timeouts, and one host for all clients, whose work takes no time.
pub struct Cluster {
    network: Network,
    disks: Vec<SimDisk>,
    hosts: Vec<Option<Host>>,
    nodes: Vec<Option<Node>>,
    clients: Host,
    hardware: Hardware,
    shards: u32,
    now: Duration,
}

impl Cluster {
    /// Creates a cluster of slow nodes that are close together. The process must be seeded.
    pub fn start(shards: u32) -> Result<Self> {
        let hardware = Hardware {
            slowdown: SLOWDOWN,
            links: Default::default(),
        };
        Self::start_on(hardware, shards)
    }

    /// Like [`Cluster::start`], on other hardware.
    pub fn start_on(hardware: Hardware, shards: u32) -> Result<Self> {
        let network = Network::new(TICK);
        let disk = |_| SimDisk::new(TICK, rand::random());
        let sockets = Sockets::new(network.machine(), BTreeMap::new());
        let mut cluster = Self {
            clients: Host::new("clients".to_owned(), sockets, Duration::ZERO)?,
            network,
            disks: NODES.iter().map(disk).collect(),
            hosts: Vec::new(),
            nodes: Vec::new(),
            hardware,
            shards: setting("SHARDS", shards),
            now: Duration::ZERO,
        };
        cluster.start_nodes()?;
        Ok(cluster)
    }

    /// Starts all nodes, none of which may be running, and waits until they are ready.
    pub fn start_nodes(&mut self) -> Result<()> {
        self.hosts.clear();
        let mut starts = Vec::new();
        for &at in NODES {
            let machine = self.network.machine_at(address(at, 0).ip());
            let peers = NODES.iter().filter(|peer| **peer != at);
            let link = |&peer| (address(peer, 0).ip(), self.hardware.links[at + peer - 1]);
            let sockets = Sockets::new(machine, peers.map(link).collect());
            let mut host = Host::new(name(at), sockets, self.now)?;
            host.set_slowdown(setting("SLOWDOWN", self.hardware.slowdown));
            let listen = |port| host.sockets.listen(address(at, port), COPY_COST);
            let deps = Deps {
                clock: Arc::new(SimClock::default()),
                rng: Arc::new(SeededRng::new(rand::random())),
                disk: self.disks[at].power_on(),
                connector: Arc::new(host.sockets.clone()),
                listeners: Listeners {
                    edge: host.sockets.listen(address(at, EDGE), ENCODE_COST)?,
                    grpc: listen(GRPC)?,
                    peer: listen(PEER)?,
                    ops: listen(OPS)?,
                },
            };
            let mode = Mode {
                init: (at == 0).then_some(self.shards),
                ..Mode::default()
            };
            starts.push(host.spawn(Node::start(config(at), deps, mode)));
            self.hosts.push(Some(host));
        }
        let started = self.run(try_join_all(starts))??.into_iter();
        self.nodes = started.map(|node| node.map(Some)).collect::<Result<_>>()?;
        while !self.is_ready() {
            self.pass(100 * TICK)?;
        }
        Ok(())
    }

    fn is_ready(&self) -> bool {
        let led: u64 = NODES.iter().map(|at| self.shards_led(*at)).sum();
        let mut nodes = self.nodes.iter().flatten();
        led == u64::from(self.shards) && nodes.all(|node| node.health().ready().is_ok())
    }

    /// Cuts the power of node `at`.
    pub fn kill(&mut self, at: usize) {
        self.disks[at].power_off();
        self.nodes[at] = None;
        if let Some(host) = self.hosts[at].take() {
            host.sockets.machine.power_off();
        }
    }

    /// Sets the time that is added to each sync of the log that node `at` begins from now on.
    pub fn slow_log(&self, at: usize, by: Duration) {
        self.disks[at].slow_log(by);
    }

    /// Starts `task` on the clients' host. It runs during later calls.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.clients.spawn(task)
    }

    /// Runs `work` on the clients' host. The tasks that it spawns continue during later calls.
    pub fn run<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        let machine = self.clients.sockets.machine.clone();
        let mut work = pin!(simulate(machine, Arc::new(SimClock::default()), work));
        let done = loop {
            let end = self.now + TICK;
            ensure!(end < TIME_LIMIT, "the scenario has not ended in {end:?}");
            if let Some(done) = self.clients.run_until(end, &mut work) {
                break done;
            }
            for (at, host) in self.hosts.iter_mut().enumerate() {
                if let Some(host) = host {
                    let _span = tracing::info_span!("node", n = at + 1).entered();
                    host.run_until(end, pending::<()>());
                }
            }
            self.now = end;
        };
        for node in self.nodes.iter().flatten() {
            if let Some(fatal) = node.ended().now_or_never() {
                bail!("a node ended: {:#}", fatal.0);
            }
        }
        Ok(done)
    }

    /// Advances the simulation by `time`.
    pub fn pass(&mut self, time: Duration) -> Result<()> {
        self.run(async { tokio::time::sleep(time).await })
    }

    /// Returns the simulated time.
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Returns the CPU time that the running nodes would have used without the slowdown.
    pub fn spent(&self) -> Duration {
        self.hosts.iter().flatten().map(Host::spent).sum()
    }

    /// Returns how many elections the running nodes have won. Transfers of leadership do not count.
    pub fn elections(&self) -> u64 {
        let nodes = self.nodes.iter().flatten();
        let metrics = nodes.filter_map(|node| node.inspector().broker_metrics());
        metrics.map(|metrics| metrics.elections.get()).sum()
    }

    /// Returns how many shards node `at` leads.
    pub fn shards_led(&self, at: usize) -> u64 {
        let replicas = self.nodes[at]
            .iter()
            .flat_map(|node| node.inspector().replicas());
        replicas.filter(|replica| replica.leads).count() as u64
    }
}

fn config(at: usize) -> Config {
    let mut config = Config {
        cluster: "sim".to_owned(),
        name: name(at),
        data: "/data".into(),
        seeds: NODES
            .iter()
            .map(|at| address(*at, PEER).to_string())
            .collect(),
        insecure_open: true,
        ..Config::default()
    };
    config.auth.secret = Hidden(wire::SECRET.to_owned());
    config.centrifugo.enabled = true;
    config.centrifugo.api_key = Hidden(wire::CENTRIFUGO_KEY.to_owned());
    config.edge.advertise = address(at, EDGE).to_string();
    config.grpc.advertise = address(at, GRPC).to_string();
    config.peer.advertise = address(at, PEER).to_string();
    config.ops.advertise = address(at, OPS).to_string();
    // The disk is in memory, and the default budget depends on the real machine.
    config.log.segment = 4 << 20;
    config.history.budget = 1 << 30;
    config
}
