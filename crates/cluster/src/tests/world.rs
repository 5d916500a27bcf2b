//! A test cluster on paused time, with real Raft groups, production timeouts and a disk in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::Barriers;
use fanfare_consensus::loopback::{self, LATENCY};
use fanfare_consensus::{Identity, Route, StoreOptions, TransportError};
use fanfare_core::id::{Generation, NodeId};
use fanfare_core::view::{self, Addresses, Command, Outcome, View};
use fanfare_host::simulated::{InlineDisk, PausedClock};
use fanfare_host::{Clock as _, Disk, MemDisk, Rng, SeededRng, create_replacing, read_file};
use fanfare_rpc::members::ReplicaStatus;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::THREE;
use super::net::{Caller, Net};
use crate::{
    Admission, Cluster, ClusterHandle, Config, Deps, InitError, Routes, StartError, Times,
};

/// A timeout that only a hung test exceeds.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// Awaits a future, and panics after [`TIMEOUT`].
pub(super) async fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TIMEOUT, work).await;
    done.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

/// Lets every node run several rounds, for a test of what must not happen in them.
pub(super) async fn several_rounds() {
    tokio::time::sleep(5 * Times::default().round).await;
}

/// The running nodes of a test.
pub(super) type Nodes = Vec<(Node, ClusterHandle)>;

/// The test environment: nodes, network and disks.
pub(super) struct World {
    pub(super) net: Net,
    names: Vec<&'static str>,
    /// The disk that has the data directories of all nodes.
    pub(super) disk: MemDisk,
    clock: PausedClock,
    rng: Arc<dyn Rng>,
    /// The size of the metadata log that triggers a snapshot.
    pub(super) snapshot_after: u64,
    /// The feature level of nodes that start from now on.
    pub(super) level: u32,
    pub(super) history_budget: u64,
    /// The zone of nodes that start from now on.
    pub(super) zone: Option<&'static str>,
    /// The cluster's name.
    pub(super) cluster: &'static str,
    /// The seeds, which default to all nodes.
    pub(super) seeds: Option<Vec<&'static str>>,
    pub(super) times: Times,
    /// How many milliseconds each node's wall clock is ahead.
    pub(super) ahead: BTreeMap<&'static str, u64>,
    /// The barriers of nodes that start from now on.
    pub(super) barriers: Barriers,
    admission: Admission,
}

/// One running instance of a node.
pub(super) struct Node {
    pub(super) name: String,
    address: String,
    pub(super) cluster: Cluster,
    pub(super) replicas: watch::Sender<Vec<ReplicaStatus>>,
    net: Net,
}

pub(super) fn address(name: &str) -> String {
    format!("{name}:7070")
}

/// Returns the absolute path of a file. Each node's data directory has the node's name.
pub(super) fn path(name: impl AsRef<Path>) -> PathBuf {
    Path::new("/data").join(name)
}

impl World {
    pub(super) fn of(names: &[&'static str], seed: u64) -> Self {
        Self {
            net: Net::default(),
            names: names.to_vec(),
            disk: MemDisk::new(),
            clock: PausedClock::starting_at(1_790_000_000_000),
            rng: Arc::new(SeededRng::new(seed)),
            snapshot_after: 64 << 20,
            level: fanfare_core::level::KNOWN,
            history_budget: 0,
            zone: None,
            cluster: "",
            seeds: None,
            times: Times {
                // This is so long that a node only renews its directory on request.
                renew: Duration::from_secs(3_600),
                ..Times::default()
            },
            ahead: BTreeMap::new(),
            barriers: Barriers::default(),
            admission: Admission::Closed,
        }
    }

    /// Creates a cluster of three nodes with the default settings.
    pub(super) async fn three(seed: u64, shards: u32) -> (Self, Nodes) {
        let world = Self::of(&THREE, seed);
        let nodes = world.bootstrap_cluster(shards).await;
        (world, nodes)
    }

    /// Sets whether the nodes admit others.
    pub(super) fn admitting(self, admission: Admission) -> Self {
        Self { admission, ..self }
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
        let clock = Arc::new(PausedClock::starting_at(self.clock.wall_ms() + ahead));
        let dir = path(disk);
        let disk: Arc<dyn Disk> = Arc::new(InlineDisk::new(self.disk.clone(), LATENCY));
        let options = StoreOptions {
            segment_bytes: 1 << 20,
            snapshot_after: self.snapshot_after,
            ..StoreOptions::new(clock, Arc::clone(&self.rng))
        };
        let routes = Routes::default();
        let (net, from, known) = (self.net.clone(), address.to_owned(), routes.clone());
        let find = move |Route { to, .. }| {
            let target = known.replica(to).ok_or(TransportError::NoAddress(to))?;
            net.server(&from, &target.address)
        };
        let groups = loopback::open(Arc::clone(&disk), dir.join("store"), options, find);
        let server = groups.server.clone();
        let (replicas, reported) = watch::channel(Vec::new());
        let deps = Deps {
            groups,
            disk,
            dir,
            dial: Arc::new(Caller {
                net: self.net.clone(),
                from: address.to_owned(),
            }),
            rng: Arc::clone(&self.rng),
            routes,
            replicas: reported,
            reach: watch::channel(None).1,
            pause_delay: watch::channel(None).1,
            access: Arc::new(|| 0),
            key_digests: crate::KeyDigests::default(),
            copies: watch::channel(Default::default()).1,
            barriers: self.barriers.clone(),
            stop: CancellationToken::new(),
        };
        let seeds = self.seeds.as_ref().unwrap_or(&self.names);
        let config = Config {
            cluster: self.cluster.to_owned(),
            times: self.times,
            admission: self.admission,
            history_budget: self.history_budget,
            zone: self.zone.map(str::to_owned),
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
        }
    }

    /// Boots all seeds, and creates a cluster by calling `init` on the first.
    pub(super) async fn bootstrap_cluster(&self, shards: u32) -> Nodes {
        let nodes: Vec<Node> = self.names.iter().map(|name| self.boot(name)).collect();
        let starting = futures_util::future::join_all(nodes.iter().map(Node::start));
        let (handles, cluster) = tokio::join!(starting, nodes[0].init(shards));
        cluster.unwrap();
        let handles: Vec<ClusterHandle> = handles.into_iter().map(Result::unwrap).collect();
        for handle in &handles {
            ready(handle).await.unwrap();
            until_started(handle, 1).await;
        }
        nodes.into_iter().zip(handles).collect()
    }

    /// Restarts a node, and moves it to the end of `nodes`. Returns its new handle.
    pub(super) async fn restart(&self, nodes: &mut Nodes, name: &str) -> ClusterHandle {
        stop(nodes, name).await;
        let node = self.boot(name);
        let handle = node.join().await;
        nodes.push((node, handle.clone()));
        handle
    }

    pub(super) fn read(&self, file: impl AsRef<Path>) -> Vec<u8> {
        read_file(&self.disk, &path(file), u64::from(u32::MAX)).unwrap()
    }

    pub(super) fn write(&self, file: impl AsRef<Path>, bytes: &[u8]) {
        let file = create_replacing(&self.disk, &path(file)).unwrap();
        file.write_all_at(bytes, 0).unwrap();
    }

    /// Removes a file, or a directory with all its contents.
    pub(super) fn remove(&self, name: impl AsRef<Path>) {
        let path = path(name);
        let Ok(entries) = self.disk.list(&path) else {
            return self.disk.remove(&path).unwrap();
        };
        entries.into_iter().for_each(|entry| self.remove(entry));
        self.disk.remove_dir(&path).unwrap();
    }

    /// Copies a file, or a directory with all its contents, replacing `to`.
    pub(super) fn copy(&self, from: impl AsRef<Path>, to: impl AsRef<Path>) {
        let (from, to) = (path(from), path(to));
        let Ok(entries) = self.disk.list(&from) else {
            return self.write(to, &self.read(from));
        };
        if self.disk.list(&to).is_ok() {
            self.remove(&to);
        }
        self.disk.create_dir_all(&to).unwrap();
        for entry in entries {
            let to = to.join(entry.file_name().unwrap());
            self.copy(entry, to);
        }
    }
}

impl Node {
    pub(super) async fn start(&self) -> Result<ClusterHandle, StartError> {
        with_timeout("a start", self.cluster.start()).await
    }

    pub(super) async fn init(&self, shards: u32) -> Result<fanfare_core::id::ClusterId, InitError> {
        with_timeout("init", self.cluster.init(shards)).await
    }

    /// Starts the node and waits until it is registered.
    pub(super) async fn join(&self) -> ClusterHandle {
        let handle = self.start().await.unwrap();
        ready(&handle).await.unwrap();
        handle
    }

    /// Cancels the node's tasks.
    pub(super) fn stop(&self) {
        self.cluster.shared.deps.stop.cancel();
    }

    /// Disconnects the node and stops its replica.
    pub(super) async fn kill(self, handle: Option<ClusterHandle>) {
        self.net.unplug(&self.address);
        self.stop();
        if let Some(handle) = handle {
            handle.stop().await;
        }
        let groups = &self.cluster.shared.deps.groups;
        groups.tasks.close();
        with_timeout("the node's tasks", groups.tasks.wait()).await;
        groups.store.close().await;
    }
}

/// Stops the node `name` and removes it from `nodes`. Returns its last identity.
pub(super) async fn stop(nodes: &mut Nodes, name: &str) -> Identity {
    let at = nodes.iter().position(|(node, _)| node.name == name);
    let (node, handle) = nodes.remove(at.unwrap());
    let identity = handle.identity();
    node.kill(Some(handle)).await;
    identity
}

pub(super) async fn stop_all(nodes: Nodes) {
    for (node, handle) in nodes {
        node.kill(Some(handle)).await;
    }
}

/// Moves the metadata leader to the front of `nodes`, and returns its ID.
pub(super) fn leader_first(nodes: &mut Nodes) -> NodeId {
    let leader = nodes[0].1.leader().unwrap();
    nodes.sort_by_key(|(_, handle)| handle.identity().node != leader);
    leader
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

/// Like [`refused`], but the refusal must come before the node starts its metadata replica.
pub(super) async fn refused_at_startup(node: Node) -> StartError {
    let why = node.start().await.err().expect("a refusal");
    node.kill(None).await;
    why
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

/// Proposes a command that must be applied, and returns the version of the view that has it.
pub(super) async fn apply(handle: &ClusterHandle, command: &Command) -> u64 {
    let result = handle.shared().propose(command, TIMEOUT).await;
    let Ok(Outcome::Done { version }) = result else {
        panic!("{command:?} gave {result:?}")
    };
    version
}

/// Waits until the node is registered.
pub(super) async fn ready(handle: &ClusterHandle) -> Result<Arc<View>, StartError> {
    with_timeout("a registration", handle.ready()).await
}

/// Waits until the node has applied a view that satisfies `like`.
pub(super) async fn until(
    handle: &ClusterHandle,
    like: impl FnMut(&Arc<View>) -> bool,
) -> Arc<View> {
    let mut views = handle.view();
    let seen = with_timeout("a view", views.wait_for(like)).await;
    Arc::clone(&seen.unwrap())
}

/// Waits until the node has applied a view in which the row of `id` satisfies `like`.
pub(super) async fn until_row(
    handle: &ClusterHandle,
    id: NodeId,
    like: impl Fn(&view::Node) -> bool,
) {
    until(handle, |view| like(&view.nodes[&id])).await;
}

/// Waits until the node has applied a view in which all nodes have started `times` times.
pub(super) async fn until_started(handle: &ClusterHandle, times: u64) -> Arc<View> {
    let started = |node: &view::Node| node.generation == Generation(times);
    until(handle, |view| view.nodes.values().all(started)).await
}

/// Polls until `holds` returns true, for conditions that have no notification.
pub(super) async fn wait_until(mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(LATENCY).await;
        }
    };
    with_timeout("a condition", waiting).await;
}
