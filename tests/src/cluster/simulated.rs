//! Whole nodes on the test's own thread, with paused time and a network in memory.
//!
//! Their files are real, so that a test can read and damage them, but are never synced.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_host::simulated::{InlineDisk, Machine, Network};
use fanfare_host::{Clock, Connector, Disk, RealDisk, SystemRng, VolatileDisk};
use fanfare_server::config::Config;
use fanfare_server::dev::{Act, ClusterHandle, Plan};
use fanfare_server::node::{Deps, Listeners, Node, Removed};
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::partition::RelayConnector;
use super::{LIMIT, Setup, TEST_TIMEOUT, bridge};
use crate::wait;
use crate::wire::machine;

/// The latency of the network and of a disk call, which is the resolution of Tokio's timers.
const LATENCY: Duration = Duration::from_millis(1);

/// What the nodes and the clients of a test share.
pub(super) struct World {
    network: Network,
    clock: Arc<dyn Clock>,
}

/// Runs a test on simulated time.
pub(super) fn block_on(test: impl AsyncFnOnce(World) -> Result<()>) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build()?;
    // A task that never waits would stop the simulated time, and all of its timeouts.
    let ((_running, finished), (expire, expired)) = (mpsc::channel::<()>(), oneshot::channel());
    std::thread::spawn(move || expire.send(finished.recv_timeout(TEST_TIMEOUT)));
    runtime.block_on(async {
        let world = World {
            network: Network::new(LATENCY),
            clock: Arc::new(bridge::TestClock::start()),
        };
        let (clients, clock) = (world.network.machine(), Arc::clone(&world.clock));
        tokio::select! {
            result = machine::simulate(clients, clock, Box::pin(test(world))) => result,
            _ = expired => bail!("the test still runs after {TEST_TIMEOUT:?} of real time"),
        }
    })
}

pub(super) struct Nodes {
    world: World,
    plan: Plan,
    setup: Setup,
    /// The configuration of each node at its next start.
    pub(super) configs: Vec<Mutex<Config>>,
    running: Vec<Mutex<Option<Running>>>,
    /// Set once the nodes have been emptied. The first then no longer creates a cluster by itself.
    is_emptied: AtomicBool,
}

struct Running {
    node: Node,
    power: Power,
    /// Whether the test has been given the reason why the node ended.
    is_end_reported: bool,
}

impl Running {
    /// Returns the reason if the node has stopped by itself, other than for its removal.
    fn failure(&self, at: usize) -> Option<String> {
        let fatal = self.node.ended().now_or_never()?;
        let is_failure = !fatal.0.is::<Removed>();
        is_failure.then(|| format!("n{} ended: {:#}", at + 1, fatal.0))
    }
}

/// Connects a node to the world. Its tasks share the test's runtime and cannot be aborted, so after
/// this is dropped they run on without a disk or a network.
struct Power {
    machine: Machine,
    disk: VolatileDisk,
}

impl Drop for Power {
    fn drop(&mut self) {
        self.disk.kill();
        self.machine.power_off();
    }
}

impl Nodes {
    /// Starts the founders and waits until they are ready.
    pub(super) async fn start(world: World, plan: &Plan, setup: Setup) -> Result<Self> {
        let configs = (0..plan.nodes.len()).map(|at| Mutex::new(setup.node(plan, at).config));
        let nodes = Self {
            world,
            plan: plan.clone(),
            configs: configs.collect(),
            setup,
            running: plan.nodes.iter().map(|_| Mutex::default()).collect(),
            is_emptied: AtomicBool::new(false),
        };
        for own in &plan.nodes {
            for address in [own.edge, own.grpc, own.ops] {
                bridge::open(address).await?;
            }
        }
        let starts = (0..plan.founders()).map(|at| nodes.act(at, Act::Start));
        futures_util::future::try_join_all(starts).await?;
        Ok(nodes)
    }

    pub(super) async fn act(&self, at: usize, act: Act) -> Result<()> {
        let take = || {
            self.ensure_no_unexpected_end(at)?;
            self.running[at].lock().take().context("it is not running")
        };
        match act {
            Act::Start => {
                ensure!(self.running[at].lock().is_none(), "it is already running");
                let running = self.power_on(at).await?;
                *self.running[at].lock() = Some(running);
                self.ready(at).await?;
            }
            Act::Kill => {
                let Running { node, power, .. } = take()?;
                drop(power);
                // This only ends the tasks that are left.
                drop(tokio::spawn(node.shutdown(Duration::ZERO)));
            }
            Act::Stop => {
                let Running { node, power, .. } = take()?;
                node.shutdown(self.plan.grace).await;
                drop(power);
            }
            Act::Pause | Act::Resume => bail!("a pause needs threads: use `Cluster::run_real`"),
        }
        Ok(())
    }

    pub(super) async fn start_empty(&self, count: usize) -> Result<()> {
        self.is_emptied.store(true, Ordering::Relaxed);
        let seeds = self.plan.nodes[..count].iter();
        let seeds: Vec<String> = seeds.map(|own| own.peer.to_string()).collect();
        for at in 0..self.running.len() {
            let is_running = self.running[at].lock().is_some();
            if is_running {
                self.act(at, Act::Kill).await?;
            }
            let mut config = self.configs[at].lock();
            config.seeds.clone_from(&seeds);
            if config.data.exists() {
                std::fs::remove_dir_all(&config.data)?;
            }
        }
        for at in 0..count {
            let running = self.power_on(at).await?;
            *self.running[at].lock() = Some(running);
        }
        Ok(())
    }

    async fn power_on(&self, at: usize) -> Result<Running> {
        let mut plan = self.setup.node(&self.plan, at);
        plan.config = self.configs[at].lock().clone();
        if self.is_emptied.load(Ordering::Relaxed) {
            plan.mode.init = None;
        }
        let power = Power {
            machine: self.world.network.machine(),
            disk: VolatileDisk::new(Arc::new(InlineDisk::new(RealDisk, LATENCY))),
        };
        let mut disk: Arc<dyn Disk> = Arc::new(power.disk.clone());
        if let Some(layer) = plan.disk_layer {
            disk = layer.wrap(disk);
        }
        let deps = Deps {
            clock: Arc::clone(&self.world.clock),
            rng: Arc::new(SystemRng),
            disk,
            connector: self.connector(at, power.machine.clone()),
            listeners: Listeners {
                edge: power.machine.listen(plan.config.edge.listen)?,
                grpc: power.machine.listen(plan.config.grpc.listen)?,
                peer: power.machine.listen(plan.config.peer.listen)?,
                ops: power.machine.listen(plan.config.ops.listen)?,
            },
        };
        let node = Node::start(plan.config, deps, plan.mode).await?;
        Ok(Running {
            node,
            power,
            is_end_reported: false,
        })
    }

    fn connector(&self, own: usize, machine: Machine) -> Arc<dyn Connector> {
        let Some(partition) = self.setup.partition.clone() else {
            return Arc::new(machine);
        };
        let peers = self.plan.nodes.iter().map(|node| node.peer.to_string());
        Arc::new(RelayConnector {
            partition,
            machine,
            own,
            peers: peers.collect(),
        })
    }

    async fn ready(&self, at: usize) -> Result<()> {
        let outcome = || async {
            self.with(at, |node| node.ready().now_or_never())?
                .context("it starts")
        };
        let outcome = wait::until("the node to be ready", LIMIT, outcome).await?;
        if let Err(fatal) = outcome {
            self.report_end(at);
            bail!("n{} ended: {:#}", at + 1, fatal.0);
        }
        Ok(())
    }

    /// Calls `look` with a node. Fails if it is not running.
    pub(super) fn with<T>(&self, at: usize, look: impl FnOnce(&Node) -> T) -> Result<T> {
        let running = self.running[at].lock();
        let running = running.as_ref();
        Ok(look(
            &running
                .with_context(|| format!("n{} is not running", at + 1))?
                .node,
        ))
    }

    pub(super) fn disk(&self, at: usize) -> Result<VolatileDisk> {
        let running = self.running[at].lock();
        let running = running.as_ref().context("the node is not running")?;
        Ok(running.power.disk.clone())
    }

    pub(super) fn metadata(&self, at: usize) -> Result<ClusterHandle> {
        self.with(at, Node::metadata)?.context("it has not joined")
    }

    pub(super) fn ended(&self) -> Option<String> {
        (0..self.running.len()).find_map(|at| self.report_end(at))
    }

    fn report_end(&self, at: usize) -> Option<String> {
        let mut running = self.running[at].lock();
        let running = running.as_mut()?;
        let why = running.failure(at)?;
        running.is_end_reported = true;
        Some(why)
    }

    /// Fails if a node has ended and the test has not seen it. Such a node keeps serving here,
    /// whereas its process would exit.
    pub(super) fn ensure_no_unexpected_end(&self, at: usize) -> Result<()> {
        if let Some(running) = &*self.running[at].lock()
            && !running.is_end_reported
            && let Some(why) = running.failure(at)
        {
            bail!("unexpectedly, {why}");
        }
        Ok(())
    }
}
