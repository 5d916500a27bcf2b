//! An in-process test cluster, with real Raft groups on real disks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::Barriers;
use fanfare_consensus::{
    GroupConfig, GroupDeps, GroupId, Identity, Pace, RaftServer, Reserve, Store, StoreOptions,
};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::view::{Addresses, Outcome, View};
use fanfare_host::{Clock, RealClock, RealDisk, Rng, SeededRng, Tasks};
use fanfare_rpc::members::ReplicaStatus;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::net::{Caller, Link, Net};
use super::stored::Stored;
use crate::{
    Admission, Cluster, ClusterHandle, Config, Deps, InitError, ProposeFailed, Routes, StartError,
    Times,
};

/// A timeout that only a hung test exceeds.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// The test environment: nodes, network and disks.
pub(super) struct World {
    pub(super) net: Net,
    names: Vec<&'static str>,
    disks: tempfile::TempDir,
    rng: Arc<dyn Rng>,
    /// The size of the metadata log that triggers a snapshot.
    pub(super) snapshot_after: u64,
    /// The feature level of nodes that start from now on.
    pub(super) level: u32,
    pub(super) history_budget: u64,
    /// The cluster's name.
    pub(super) cluster: &'static str,
    /// The seeds, which default to all nodes.
    pub(super) seeds: Option<Vec<&'static str>>,
    /// The minimum election timeout.
    pub(super) election: Duration,
    /// The timeout for one request to another node.
    pub(super) call: Duration,
    /// The interval at which a node renews its data directory.
    pub(super) renew: Duration,
    /// How many milliseconds each node's wall clock is ahead.
    pub(super) ahead: BTreeMap<&'static str, u64>,
    /// The barriers of nodes that start from now on.
    pub(super) barriers: Barriers,
    admission: Admission,
}

/// A clock whose wall time is ahead by a fixed offset.
struct OffsetClock(RealClock, u64);

impl Clock for OffsetClock {
    fn now(&self) -> Duration {
        self.0.now()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms() + self.1
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep_until(at)
    }
}

/// One running instance of a node.
pub(super) struct Node {
    pub(super) name: String,
    address: String,
    pub(super) cluster: Cluster,
    pub(super) replicas: watch::Sender<Vec<ReplicaStatus>>,
    net: Net,
    stop: CancellationToken,
    tasks: Tasks,
    store: Store,
}

pub(super) fn address(name: &str) -> String {
    format!("{name}:7070")
}

impl World {
    pub(super) fn of(names: &[&'static str], seed: u64) -> Self {
        Self {
            net: Net::default(),
            names: names.to_vec(),
            disks: tempfile::tempdir().unwrap(),
            rng: Arc::new(SeededRng::new(seed)),
            snapshot_after: 64 << 20,
            level: fanfare_core::level::KNOWN,
            history_budget: 0,
            cluster: "",
            seeds: None,
            election: Duration::from_millis(150),
            call: Duration::from_millis(1_000),
            renew: Duration::from_secs(3_600),
            ahead: BTreeMap::new(),
            barriers: Barriers::default(),
            admission: Admission::Closed,
        }
    }

    /// Sets whether the nodes admit others.
    pub(super) fn admitting(self, admission: Admission) -> Self {
        Self { admission, ..self }
    }

    /// Returns the data directory of a node.
    pub(super) fn dir(&self, name: &str) -> PathBuf {
        self.disks.path().join(name)
    }

    /// Boots a node on its own disk.
    pub(super) fn boot(&self, name: &str) -> Node {
        self.boot_on(name, name)
    }

    /// Boots a node on the disk of the node `disk`.
    pub(super) fn boot_on(&self, name: &str, disk: &str) -> Node {
        self.boot_at(name, disk, &address(name), &address(name))
    }

    /// Boots another machine with the name of an existing node.
    pub(super) fn twin_of(&self, name: &str) -> Node {
        self.boot_at(name, "twin", "elsewhere:7070", "elsewhere:7070")
    }

    /// Boots a node at a new address.
    pub(super) fn boot_moved(&self, name: &str, address: &str) -> Node {
        self.boot_at(name, name, address, address)
    }

    /// Boots a node that advertises `advertised` instead of its real address.
    pub(super) fn boot_advertising(&self, name: &str, advertised: &str) -> Node {
        self.boot_at(name, name, &address(name), advertised)
    }

    fn boot_at(&self, name: &str, disk: &str, address: &str, advertised: &str) -> Node {
        let ahead = self.ahead.get(name).copied().unwrap_or_default();
        let clock: Arc<dyn Clock> = Arc::new(OffsetClock(RealClock::new(), ahead));
        let dir = self.dir(disk);
        let options = StoreOptions {
            segment_bytes: 1 << 20,
            snapshot_after: self.snapshot_after,
            reserve: Reserve {
                bytes: 0,
                percent: 0,
            },
            ..StoreOptions::new(Arc::clone(&clock), Arc::clone(&self.rng))
        };
        let poison = Arc::new(|error: &std::io::Error| panic!("poisoned: {error}"));
        let store = Store::open(Arc::new(RealDisk), dir.join("store"), options, poison).unwrap();
        let (tasks, stop, routes) = (Tasks::default(), CancellationToken::new(), Routes::new());
        let wire = Link {
            net: self.net.clone(),
            from: address.to_owned(),
            routes: routes.clone(),
            tasks: tasks.clone(),
        };
        let server = RaftServer::new();
        let (replicas, reported) = watch::channel(Vec::new());
        let deps = Deps {
            groups: GroupDeps {
                store: store.clone(),
                server: server.clone(),
                wire: Arc::new(wire),
                clock,
                tasks: tasks.clone(),
                pace: Pace::default(),
            },
            disk: Arc::new(RealDisk),
            dir,
            dial: Arc::new(Caller {
                net: self.net.clone(),
                from: address.to_owned(),
            }),
            commands: Arc::new(Stored),
            views: Arc::new(Stored),
            rng: Arc::clone(&self.rng),
            routes,
            replicas: reported,
            reach: watch::channel(None).1,
            pause_delay: watch::channel(None).1,
            access: Arc::new(|| 0),
            copies: watch::channel(Vec::new()).1,
            barriers: self.barriers.clone(),
            stop: stop.clone(),
        };
        let millis = Duration::from_millis;
        let seeds = self.seeds.as_ref().unwrap_or(&self.names);
        let config = Config {
            cluster: self.cluster.to_owned(),
            group: GroupConfig {
                heartbeat: millis(50),
                append_timeout: millis(1_000),
                ..GroupConfig::new(GroupId::Meta, ReplicaId(0)).with_election_timeout(self.election)
            },
            times: Times {
                heartbeat: millis(50),
                suspect: millis(500),
                away: millis(60_000),
                stable_period: millis(100),
                round: millis(50),
                call: self.call,
                retry: millis(20),
                propose: millis(5_000),
                // By default this is so long that a node only renews on request.
                renew: self.renew,
                init: millis(20_000),
            },
            admission: self.admission,
            history_budget: self.history_budget,
            ..Config::new(
                name.to_owned(),
                Addresses {
                    peer: advertised.to_owned(),
                    ..Addresses::default()
                },
                seeds.iter().map(|name| self::address(name)).collect(),
                self.level,
            )
        };
        let cluster = Cluster::new(config, deps);
        self.net.plug_in(address, cluster.members(), server);
        Node {
            name: name.to_owned(),
            address: address.to_owned(),
            cluster,
            replicas,
            net: self.net.clone(),
            stop,
            tasks,
            store,
        }
    }

    /// Boots all seeds, and creates a cluster by calling `init` on the first.
    pub(super) async fn bootstrap_cluster(&self, shards: u32) -> Vec<(Node, ClusterHandle)> {
        let nodes: Vec<Node> = self.names.iter().map(|name| self.boot(name)).collect();
        let starting = futures_util::future::join_all(nodes.iter().map(Node::start));
        let (handles, cluster) = tokio::join!(starting, nodes[0].init(shards));
        cluster.unwrap();
        let handles: Vec<ClusterHandle> = handles.into_iter().map(Result::unwrap).collect();
        for handle in &handles {
            ready(handle).await.unwrap();
        }
        nodes.into_iter().zip(handles).collect()
    }

    /// Empties a node's disk.
    pub(super) fn wipe(&self, name: &str) {
        std::fs::remove_dir_all(self.dir(name)).unwrap();
    }
}

impl Node {
    pub(super) async fn start(&self) -> Result<ClusterHandle, StartError> {
        let started = tokio::time::timeout(TIMEOUT, Box::pin(self.cluster.start())).await;
        started.unwrap_or_else(|_| panic!("{} does not start", self.name))
    }

    pub(super) async fn init(&self, shards: u32) -> Result<fanfare_core::id::ClusterId, InitError> {
        let made = tokio::time::timeout(TIMEOUT, Box::pin(self.cluster.init(shards))).await;
        made.unwrap_or_else(|_| panic!("{} does not init", self.name))
    }

    /// Starts the node and waits until it is registered.
    pub(super) async fn join(&self) -> ClusterHandle {
        let handle = self.start().await.unwrap();
        ready(&handle).await.unwrap();
        handle
    }

    /// Cancels the node's tasks.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    /// Disconnects the node and stops its replica.
    pub(super) async fn kill(self, handle: Option<ClusterHandle>) {
        self.net.unplug(&self.address);
        self.stop.cancel();
        if let Some(handle) = handle {
            handle.stop().await;
        }
        self.tasks.close();
        let ended = tokio::time::timeout(TIMEOUT, self.tasks.wait()).await;
        ended.unwrap_or_else(|_| panic!("{} leaves tasks behind", self.name));
        self.store.close().await;
    }
}

/// Stops the node `name` and removes it from `nodes`. Returns its last identity.
pub(super) async fn stop(nodes: &mut Vec<(Node, ClusterHandle)>, name: &str) -> Identity {
    let at = nodes.iter().position(|(node, _)| node.name == name);
    let (node, handle) = nodes.remove(at.unwrap());
    let identity = handle.identity();
    node.kill(Some(handle)).await;
    identity
}

/// Starts a node that must be refused, and returns the error. If no peer responds during startup,
/// the refusal comes at registration.
pub(super) async fn refused(node: Node) -> StartError {
    let started = node.start().await;
    let (handle, refused) = match started {
        Err(why) => (None, Err(why)),
        Ok(handle) => {
            let refused = ready(&handle).await;
            (Some(handle), refused)
        }
    };
    node.kill(handle).await;
    refused.expect_err("it started")
}

/// Starts an empty node, has `member` admit it, and waits until it is registered.
pub(super) async fn admit(member: &ClusterHandle, new: &Node) -> ClusterHandle {
    let admitting = async {
        wait_until(|| new.cluster.stage().is_some()).await;
        member.admit(&new.address).await.unwrap()
    };
    let (handle, admitted) = tokio::join!(new.join(), admitting);
    assert_eq!(handle.identity().node, admitted);
    handle
}

/// Asserts that a proposal was applied.
#[track_caller]
pub(super) fn assert_done(result: &Result<Outcome, ProposeFailed>) {
    assert!(matches!(result, Ok(Outcome::Done { .. })), "{result:?}");
}

/// Waits until the node is registered.
pub(super) async fn ready(handle: &ClusterHandle) -> Result<Arc<View>, StartError> {
    let ready = tokio::time::timeout(TIMEOUT, handle.ready()).await;
    ready.unwrap_or_else(|_| panic!("node {} was not admitted", handle.identity().node))
}

/// Waits until the node has applied a view that satisfies `like`.
pub(super) async fn until(
    handle: &ClusterHandle,
    like: impl FnMut(&Arc<View>) -> bool,
) -> Arc<View> {
    let mut views = handle.view();
    let seen = tokio::time::timeout(TIMEOUT, views.wait_for(like)).await;
    let node: NodeId = handle.identity().node;
    Arc::clone(
        &seen
            .unwrap_or_else(|_| panic!("node {node} never saw the view"))
            .unwrap(),
    )
}

/// Polls until `holds` returns true, for conditions that have no notification.
pub(super) async fn wait_until(mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
}
