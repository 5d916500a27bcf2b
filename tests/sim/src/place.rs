//! A simulated host with its disk and clock, on which a node is started, killed, stopped and
//! restarted.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_host::{PowerLost, SeededRng};
use fanfare_server::barrier::Barriers;
use fanfare_server::config::{Config, Role};
use fanfare_server::health::Health;
use fanfare_server::node::{Deps, Listeners, Mode, Node, NodeInspector, Removed};
use fanfare_workload::outbound::service_account;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::clock::SimClock;
use crate::disk::{SimDisk, Taken};
use crate::history::Activity;
use crate::links::Links;
use crate::net::SimListener;
use crate::outbound;
use crate::peer_proxy::PeerProxy;
use crate::plan::{FLOODED_SHARE, Plan};

/// The ports of every node.
pub const EDGE: u16 = 8080;
pub const GRPC: u16 = 9090;
pub const PEER: u16 = 7070;
pub const OPS: u16 = 9100;
/// The port through which other nodes reach `PEER`, if the plan uses proxies.
pub const PROXY: u16 = 7071;
/// The smallest `log.segment` that a configuration file may have.
const MIN_SEGMENT: u64 = 1 << 20;

/// The state that the test wants a node to be in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Desired {
    Off,
    On,
    /// Shut down gracefully.
    Stop,
}

/// The host of one node.
pub struct Place {
    pub name: String,
    pub disk: SimDisk,
    pub clock: SimClock,
    /// `None` if other nodes connect directly.
    pub proxy: Option<Arc<PeerProxy>>,
    config: Config,
    barriers: Barriers,
    links: Links,
    init: Option<u32>,
    /// Once the cluster has been destroyed, the number of nodes that it is restored onto.
    restored_onto: Mutex<Option<usize>>,
    log_cache: usize,
    seed: u64,
    starts: AtomicU64,
    desired: watch::Sender<Desired>,
    /// The reason why the node exited by itself.
    ended: Mutex<Option<String>>,
    /// A handle for inspecting the running node.
    inspector: Mutex<Option<NodeInspector>>,
    health: Mutex<Option<Health>>,
    /// What the node's metrics had counted when they were last read, for each start.
    counted: Mutex<BTreeMap<u64, Activity>>,
    /// The data that is temporarily missing from the disk. The node may refuse to run without it.
    taken: Mutex<Option<Taken>>,
}

/// Returns the name of the node at index `at`.
pub fn name(at: usize) -> String {
    format!("n{}", at + 1)
}

impl Place {
    /// Creates a host whose node has never run.
    pub(crate) fn new(at: usize, plan: &Plan, barriers: Barriers, links: &Links) -> Self {
        let name = name(at);
        let peer = if plan.proxies { PROXY } else { PEER };
        let mut config = Config {
            cluster: "sim".to_owned(),
            name: name.clone(),
            zone: plan.zones.get(at).copied().unwrap_or_default().to_owned(),
            data: PathBuf::from("/data"),
            seeds: (0..plan.nodes - plan.spare)
                .map(|at| format!("{}:{peer}", self::name(at)))
                .collect(),
            insecure_open: true,
            votes_only: plan.votes_only == Some(at),
            ..Config::default()
        };
        if at >= plan.nodes {
            config.role = Role::Edge;
        }
        config.edge.advertise = format!("{name}:{EDGE}");
        config.grpc.advertise = format!("{name}:{GRPC}");
        config.peer.advertise = format!("{name}:{peer}");
        config.ops.advertise = format!("{name}:{OPS}");
        config.log.segment = plan.segment;
        config.log.snapshot_after = plan.snapshot_after;
        config.log.budget = plan.segment * 16;
        config.history.budget = plan.history_budget;
        config.history.scrub_every = plan.scrub_every;
        config.raft.election = plan.election;
        config.shutdown.grace = Duration::from_secs(2);
        if plan.flood {
            config.history.disk = FLOODED_SHARE * u64::from(plan.shards);
        }
        if plan.outbound {
            config.push.fcm.account_file = "/etc/account.json".into();
            config.push.fcm.url = outbound::URL.to_owned();
        }
        let seed = plan.seed ^ (at as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        Self {
            disk: SimDisk::new(plan.disk_lag, seed),
            clock: SimClock::default(),
            proxy: plan.proxies.then(Arc::default),
            config,
            barriers,
            links: links.clone(),
            init: (at == 0).then_some(plan.shards),
            restored_onto: Mutex::default(),
            log_cache: plan.log_cache,
            seed,
            starts: AtomicU64::new(0),
            desired: watch::Sender::new(Desired::Off),
            ended: Mutex::default(),
            inspector: Mutex::default(),
            health: Mutex::default(),
            counted: Mutex::default(),
            taken: Mutex::default(),
            name,
        }
    }

    /// Starts the node, unless it is running.
    pub fn start(&self) {
        self.desired.send_replace(Desired::On);
    }

    /// Asks the node to shut down gracefully.
    pub fn stop(&self) {
        self.desired.send_replace(Desired::Stop);
    }

    /// Cuts the power. This is for `World::kill`, which also stops the host.
    pub(crate) fn power_off(&self) {
        self.desired.send_replace(Desired::Off);
        *self.inspector.lock() = None;
        *self.health.lock() = None;
        self.disk.power_off();
    }

    /// Returns whether the node is running or about to start.
    pub fn is_on(&self) -> bool {
        *self.desired.borrow() == Desired::On
    }

    /// Returns whether the node is running with all its data, and is not being stopped.
    pub fn serves(&self) -> bool {
        self.is_on() && self.inspector.lock().is_some() && !self.lacks_data()
    }

    /// Returns whether a load balancer would send clients to the node.
    pub fn is_ready(&self) -> bool {
        let health = self.health.lock();
        health.as_ref().is_some_and(|health| health.ready().is_ok())
    }

    /// Returns whether the node was turned off and is no longer running.
    pub fn is_off(&self) -> bool {
        *self.desired.borrow() == Desired::Off
    }

    /// Returns the reason if the node has exited by itself although its disk is complete.
    pub fn ended(&self) -> Option<String> {
        match self.lacks_data() {
            true => None,
            false => self.ended.lock().clone(),
        }
    }

    /// Returns whether part of the disk is missing.
    pub fn lacks_data(&self) -> bool {
        self.taken.lock().is_some()
    }

    /// Removes part of the disk. The power must be off.
    pub(crate) fn take(&self, part: &str) {
        let taken = self.disk.take(Path::new(part));
        self.taken.lock().get_or_insert(taken);
    }

    /// Restores the part that was removed. The power must be off.
    pub(crate) fn put_back(&self) {
        if let Some(taken) = self.taken.lock().take() {
            self.disk.put_back(taken);
        }
        drop(self.take_ended());
    }

    /// Erases the disk. The next node waits for a restore onto the first `nodes` hosts. The power must
    /// be off.
    pub(crate) fn erase(&self, nodes: usize) {
        self.disk.wipe();
        *self.restored_onto.lock() = Some(nodes);
    }

    /// Returns a handle for inspecting the node, if it is running.
    pub fn inspector(&self) -> Option<NodeInspector> {
        self.inspector.lock().clone()
    }

    /// Reads the running node's metrics, which are lost when it stops.
    pub(crate) fn read_metrics(&self) {
        let Some(metrics) = self.inspector().and_then(|node| node.broker_metrics()) else {
            return;
        };
        let counted = Activity {
            cold_reads: metrics.cold_reads.get(),
            received: metrics.history_received.get(),
            found: metrics.bad_blocks.get(),
            healed: metrics.healed_blocks.get(),
            ..Activity::default()
        };
        self.counted
            .lock()
            .insert(self.starts.load(Ordering::Relaxed), counted);
    }

    /// Returns what has happened to the history files on this host, over all starts.
    pub fn activity(&self) -> Activity {
        let mut all = self.disk.activity();
        self.counted.lock().values().for_each(|one| all += *one);
        all
    }

    /// Returns the size of the running node's history files.
    pub fn history_bytes(&self) -> u64 {
        let replicas = self.inspector().map(|node| node.replicas());
        replicas.iter().flatten().map(|one| one.disk_bytes).sum()
    }

    /// Takes the reason why the node exited by itself.
    pub fn take_ended(&self) -> Option<String> {
        self.ended.lock().take()
    }

    /// The host's main loop, which waits for a start request and runs the node until it ends.
    pub(crate) async fn run(self: Arc<Self>) -> turmoil::Result {
        if let Some(proxy) = &self.proxy {
            // The task ends with its host.
            let listener = self.links.listen(&self.name, PROXY).await?;
            drop(tokio::spawn(Arc::clone(proxy).serve(listener)));
        }
        let mut desired = self.desired.subscribe();
        loop {
            desired.wait_for(|desired| *desired == Desired::On).await?;
            *self.ended.lock() = None;
            let node = match self.node().await {
                Ok(node) => node,
                Err(why) => {
                    self.note_end(&why);
                    std::future::pending().await
                }
            };
            *self.inspector.lock() = Some(node.inspector());
            *self.health.lock() = Some(node.health().clone());
            let stopped = async {
                desired
                    .wait_for(|desired| *desired == Desired::Stop)
                    .await
                    .is_ok()
            };
            let fatal = tokio::select! { biased;
                fatal = node.ended() => Some(fatal),
                _ = stopped => None,
            };
            *self.inspector.lock() = None;
            *self.health.lock() = None;
            match fatal {
                // The process has exited, and the host must be killed before another can start.
                Some(fatal) => {
                    self.note_end(&fatal.0);
                    std::future::pending().await
                }
                None => {
                    node.shutdown(self.config.shutdown.grace).await;
                    self.desired.send_replace(Desired::Off);
                }
            }
        }
    }

    fn note_end(&self, why: &anyhow::Error) {
        if !why.is::<PowerLost>() && !why.is::<Removed>() {
            *self.ended.lock() = Some(format!("{} ended: {why:#}", self.name));
        }
    }

    async fn node(&self) -> anyhow::Result<Node> {
        let start = self.starts.fetch_add(1, Ordering::Relaxed);
        let listeners = Listeners {
            edge: Box::new(SimListener::bind(EDGE).await?),
            grpc: Box::new(SimListener::bind(GRPC).await?),
            peer: Box::new(self.links.listen(&self.name, PEER).await?),
            ops: Box::new(SimListener::bind(OPS).await?),
        };
        let path = &self.config.push.fcm.account_file;
        if path.is_absolute() {
            self.disk.install(path, service_account(outbound::URL));
        }
        let deps = Deps {
            clock: Arc::new(self.clock.clone()),
            rng: Arc::new(SeededRng::new(self.seed.wrapping_add(start))),
            disk: self.disk.power_on(),
            connector: Arc::new(self.links.connector(&self.name)),
            listeners,
        };
        let (mut config, restored_onto) = (self.config.clone(), *self.restored_onto.lock());
        if let Some(nodes) = restored_onto {
            configure_for_restore(&mut config, nodes);
        }
        let mode = Mode {
            init: self.init.filter(|_| restored_onto.is_none()),
            log_cache: Some(self.log_cache),
            barriers: self.barriers.clone(),
            ..Mode::default()
        };
        Node::start(config, deps, mode).await
    }
}

fn configure_for_restore(config: &mut Config, nodes: usize) {
    config.seeds.truncate(nodes);
    // On loopback, the port refuses requests for the host's name.
    config.ops.listen.set_ip(Ipv4Addr::UNSPECIFIED.into());
    // The metadata has to fit into a segment, and a flooded shard into its share.
    config.log.segment = config.log.segment.max(MIN_SEGMENT);
    config.log.budget = config.log.segment * 16;
    config.history.disk = 0;
}
