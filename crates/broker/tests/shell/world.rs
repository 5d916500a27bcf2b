//! A test cluster on paused time, with stores in memory, Raft over a network that can be
//! partitioned, and a view that the tests modify.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_broker::{Broker, BrokerDeps, BrokerOptions, Metrics, ShardStatus};
use fanfare_consensus::barrier::{Barrier, Barriers};
use fanfare_consensus::{
    GroupDeps, RaftServer, Reserve, Route, StoreOptions, TransportError, loopback,
};
use fanfare_core::checksums::{RULES, Reports};
use fanfare_core::fair::NodePool;
use fanfare_core::hook::HookChange;
use fanfare_core::id::{ClusterId, NodeId, ReplicaId, ShardId};
use fanfare_core::rule::{RuleLayer, RuleTable};
use fanfare_core::shard::{Shard, TopicDump};
use fanfare_core::testing::{ephemeral, shard_row};
use fanfare_core::view::{Command, ShardRow, View};
use fanfare_host::simulated::{InlineDisk, PausedClock};
use fanfare_host::{Clock as _, Disk, MemDisk, Rng, SeededRng};
use fanfare_rpc::peer::Peer;
use futures_util::TryStreamExt as _;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::clients::Publisher;
use crate::outbound::Receiver;

pub(crate) const SHARD: ShardId = ShardId(0);
/// The first node, which is the only one in most tests.
pub(crate) const N1: NodeId = NodeId(1);

/// Waits for a condition, and panics after 30 seconds.
pub(crate) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    eventually_async(what, async || holds()).await;
}

/// Like [`eventually`], for a condition that has to read.
pub(crate) async fn eventually_async(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let met = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    with_timeout(what, met).await;
}

/// Awaits a future, and panics after 30 seconds.
pub(crate) async fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(Duration::from_secs(30), work).await;
    done.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

/// Waits for a moment between two attempts. Paused time stands still while a loop only yields.
pub(crate) async fn let_time_pass() {
    tokio::time::sleep(loopback::LATENCY).await;
}

/// The network between all nodes.
#[derive(Default)]
pub(crate) struct Net {
    servers: Mutex<BTreeMap<NodeId, RaftServer>>,
    cut: Mutex<BTreeSet<NodeId>>,
}

impl Net {
    /// Drops all traffic to and from the node.
    pub(crate) fn cut(&self, node: NodeId) {
        self.cut.lock().insert(node);
    }

    pub(crate) fn heal(&self, node: NodeId) {
        self.cut.lock().remove(&node);
    }

    fn server(&self, route: &Route) -> Result<RaftServer, TransportError> {
        let (from, to) = (node_of(route.from), node_of(route.to));
        let cut = self.cut.lock();
        if cut.contains(&from) || cut.contains(&to) {
            return Err(TransportError::Unreachable("cut".into()));
        }
        let server = self.servers.lock().get(&to).cloned();
        server.ok_or(TransportError::NoAddress(route.to))
    }
}

/// Returns a replica's node. Replica IDs are a multiple of 100 plus the node's ID.
fn node_of(replica: ReplicaId) -> NodeId {
    NodeId(replica.0 % 100)
}

/// Returns the node after `node` in a cluster of three, and its first replica.
pub(crate) fn next_node(node: NodeId) -> (NodeId, ReplicaId) {
    let next = node.0 % 3 + 1;
    (NodeId(next), ReplicaId(next))
}

/// Returns the data directory of a node.
pub(crate) fn dir(node: NodeId) -> PathBuf {
    format!("/data/{node}").into()
}

fn row(nodes: u64) -> ShardRow {
    ShardRow {
        begun: false,
        ..shard_row(0, (1..=nodes).map(|node| (node, node)))
    }
}

/// Returns a view with one shard, which is not placed yet. Topics that match `live.*` are ephemeral.
fn view() -> View {
    let mut rules = RuleTable::default();
    rules.version = 1;
    assert!(rules.put("live.*".parse().unwrap(), ephemeral()));
    View {
        version: 1,
        cluster: ClusterId(7),
        level: fanfare_core::level::KNOWN,
        shards: vec![row(0)],
        rules,
        payload_limit: 65_536,
        next_node: 10,
        next_replica: 1_000,
        ..View::empty()
    }
}

pub(crate) struct Node {
    pub(crate) broker: Broker,
    pub(crate) peer: Arc<dyn Peer>,
    groups: GroupDeps,
}

type Corruptions = Arc<Mutex<BTreeMap<ReplicaId, fn(&mut Shard)>>>;

fn change(view: &watch::Sender<Arc<View>>, act: impl FnOnce(&mut View)) {
    view.send_modify(|shared| {
        let mut view = View::clone(shared);
        act(&mut view);
        view.version += 1;
        *shared = Arc::new(view);
    });
}

/// Replaces each lost replica on its node if the others are a majority, as the metadata group does.
fn succeed(view: &mut View, lost: &[ReplicaId]) {
    let View {
        shards,
        given_up,
        next_replica,
        ..
    } = view;
    for row in shards.iter_mut().filter(|row| row.replicas.len() > 2) {
        for replica in row.replicas.iter_mut().filter(|r| lost.contains(&r.id)) {
            given_up.entry(row.id).or_default().push(*replica);
            replica.id = ReplicaId(*next_replica + replica.node.0);
            *next_replica += 100;
        }
    }
}

/// The brokers of one cluster.
pub(crate) struct World {
    pub(crate) net: Arc<Net>,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) options: BrokerOptions,
    /// The free disk space that the log requires, in bytes.
    pub(crate) reserve: u64,
    /// The log size in bytes that triggers a snapshot. It applies from a node's next start.
    pub(crate) snapshot_after: u64,
    /// The reports on replica state that all nodes have received.
    pub(crate) reports: watch::Sender<Arc<Reports>>,
    /// The rules version that the nodes report.
    pub(crate) rules: u64,
    /// Cancelled when the nodes begin to shut down.
    pub(crate) stopping: tokio_util::sync::CancellationToken,
    corruptions: Corruptions,
    /// The number of attempts to start a replica.
    pub(crate) tries: Arc<AtomicU64>,
    pub(crate) receiver: Arc<Receiver>,
    /// The changes of hooks that nodes have proposed, which the view does not apply.
    pub(crate) hook_changes: Arc<Mutex<Vec<HookChange>>>,
    /// The disk that has the data directories of all nodes.
    pub(crate) disk: Arc<dyn Disk>,
    clock: PausedClock,
    starts: u64,
}

impl World {
    /// Starts a cluster of `nodes` nodes, and waits until its shard has a leader.
    pub(crate) async fn new(nodes: u64) -> Self {
        Self::tuned(nodes, |_| {}).await
    }

    /// Starts a cluster of one node, and opens a publish link to it.
    pub(crate) async fn single() -> (Self, Publisher) {
        let world = Self::new(1).await;
        let publisher = world.publisher(N1);
        (world, publisher)
    }

    /// Like [`Self::new`], but calls `tune` before the nodes start.
    pub(crate) async fn tuned(nodes: u64, tune: impl FnOnce(&mut Self)) -> Self {
        let mut world = Self::unplaced(0).await;
        tune(&mut world);
        for node in 1..=nodes {
            world.start(NodeId(node)).await;
        }
        world.place(nodes);
        let leader = world.leader().await;
        eventually("every replica has caught up", || {
            let mut nodes = world.nodes.keys();
            nodes.all(|node| world.chain(*node) == world.chain(leader))
        })
        .await;
        world
    }

    /// Starts one node whose disk calls run on threads, for a test of a race in real time.
    pub(crate) async fn on_threads(tune: impl FnOnce(&mut Self)) -> Self {
        Self::tuned(1, |world| {
            world.disk = Arc::new(MemDisk::new());
            tune(world);
        })
        .await
    }

    /// Starts a cluster whose shard is not placed yet.
    pub(crate) async fn unplaced(nodes: u64) -> Self {
        let mut world = Self {
            net: Arc::default(),
            view: watch::Sender::new(Arc::new(view())),
            nodes: BTreeMap::new(),
            options: BrokerOptions::default(),
            reports: watch::Sender::new(Arc::default()),
            stopping: Default::default(),
            rules: RULES,
            corruptions: Arc::default(),
            tries: Arc::default(),
            receiver: Arc::default(),
            hook_changes: Arc::default(),
            disk: Arc::new(InlineDisk::new(MemDisk::new(), loopback::LATENCY)),
            clock: PausedClock::starting_at(1_790_000_000_000),
            starts: 0,
            reserve: 0,
            snapshot_after: 64 << 20,
        };
        for node in 1..=nodes {
            world.start(NodeId(node)).await;
        }
        world
    }

    /// Places the shard on the first `nodes` nodes.
    pub(crate) fn place(&mut self, nodes: u64) {
        self.change(|view| view.shards = vec![row(nodes)]);
    }

    pub(crate) fn change(&self, act: impl FnOnce(&mut View)) {
        change(&self.view, act);
    }

    pub(crate) fn put_rule(&self, pattern: &str, rules: RuleLayer) {
        self.change(|view| {
            view.rules.version += 1;
            assert!(view.rules.put(pattern.parse().unwrap(), rules));
        });
    }

    /// Returns a node's applied index and hash chain for the shard.
    pub(crate) fn chain(&self, node: NodeId) -> Option<(u64, u128)> {
        let status = self.status(node)?;
        Some((status.group.applied, status.chain))
    }

    /// Replaces a replica with a new one on the same node.
    pub(crate) fn give_up(&self, replica: ReplicaId) {
        self.change(|view| succeed(view, &[replica]));
    }

    /// Corrupts a replica's state after the next entry that it applies.
    pub(crate) fn corrupt(&self, replica: ReplicaId, how: fn(&mut Shard)) {
        self.corruptions.lock().insert(replica, how);
    }

    /// Delivers every node's replica reports to all nodes.
    pub(crate) fn deliver_reports(&self) {
        let mut reports = Reports::default();
        for row in self.nodes.values().flat_map(|node| node.broker.status()) {
            reports.add(row.replica, self.rules, row.checksums);
        }
        self.reports.send_replace(Arc::new(reports));
    }

    /// Starts a node with whatever is on its disk.
    pub(crate) async fn start(&mut self, node: NodeId) {
        self.starts += 1;
        let rng: Arc<dyn Rng> = Arc::new(SeededRng::new(self.starts));
        let clock = Arc::new(PausedClock::starting_at(self.clock.wall_ms()));
        let options = StoreOptions {
            segment_bytes: 4 << 20,
            snapshot_after: self.snapshot_after,
            reserve: Reserve {
                bytes: self.reserve,
                percent: 0,
            },
            ..StoreOptions::new(clock, Arc::clone(&rng))
        };
        let (net, disk) = (Arc::clone(&self.net), Arc::clone(&self.disk));
        let groups = loopback::open(disk, dir(node), options, move |route| net.server(&route));
        self.net.servers.lock().insert(node, groups.server.clone());
        let (tries, corruptions) = (Arc::clone(&self.tries), Arc::clone(&self.corruptions));
        let (view, hook_changes) = (self.view.clone(), Arc::clone(&self.hook_changes));
        let propose = move |command| {
            if let Command::ChangeHook { change, .. } = command {
                return hook_changes.lock().push(change);
            }
            change(&view, |view| {
                if let Command::ShardBegun { shard } = command {
                    view.shards[shard.0 as usize].begun = true;
                } else if let Command::Left { shard, replicas } = command {
                    let lost = view.given_up.entry(shard).or_default();
                    lost.retain(|replica| !replicas.contains(&replica.id));
                } else if let Command::ReplicasLost { replicas, .. } = command {
                    succeed(view, &replicas);
                } else if let Command::ShardRestored { .. } = command {
                    view.apply(&command);
                } else {
                    panic!("a broker must not propose {command:?}");
                }
            });
        };
        let deps = BrokerDeps {
            superseded: tokio::sync::watch::channel(false).1,
            ephemeral_topics: NodePool::new(u64::MAX),
            edge_nodes: Arc::new(std::collections::BTreeSet::new),
            node,
            groups: groups.clone(),
            rng,
            view: self.view.subscribe(),
            propose: Arc::new(propose),
            stopping: self.stopping.clone(),
            full: watch::channel(BTreeSet::new()).1,
            verdict: watch::channel(Arc::default()).1,
            reports: self.reports.subscribe(),
            barriers: Barriers::new(move |barrier, _| {
                if barrier == Barrier::ReplicaStarted {
                    tries.fetch_add(1, Ordering::SeqCst);
                }
                std::future::ready(())
            })
            .with_corruption_hook(move |_, replica, state| {
                let spoiler = corruptions.lock().remove(&replica);
                spoiler.into_iter().for_each(|corrupt| corrupt(state));
            }),
            metrics: Arc::new(Metrics::default()),
            options: self.options,
            sender: self.receiver.clone(),
        };
        let broker = Broker::build(deps).await.unwrap();
        let peer = broker.peer();
        let started = Node {
            broker,
            peer,
            groups,
        };
        self.nodes.insert(node, started);
    }

    /// Stops a node, and keeps its disk.
    pub(crate) async fn stop(&mut self, node: NodeId) {
        let gone = self.nodes.remove(&node).unwrap();
        self.net.servers.lock().remove(&node);
        with_timeout("shutdown", gone.broker.shutdown()).await;
        gone.groups.tasks.close();
        with_timeout("the node's tasks", gone.groups.tasks.wait()).await;
        gone.groups.store.close().await;
    }

    /// Stops and starts a node, and waits until the shard has a leader.
    pub(crate) async fn restart(&mut self, node: NodeId) {
        self.stop(node).await;
        self.start(node).await;
        self.leader().await;
    }

    /// Publishes the message `a` to `news`. Returns the leader and the publisher's link to it.
    pub(crate) async fn first_message(&self) -> (NodeId, Publisher) {
        let leader = self.leader().await;
        let mut publisher = self.publisher(leader);
        publisher.commit("news", "a").await;
        (leader, publisher)
    }

    /// Waits until a broker serves the shard, and returns its node.
    pub(crate) async fn leader(&self) -> NodeId {
        self.leader_among(&self.nodes.keys().copied().collect::<Vec<_>>())
            .await
    }

    /// Returns whether the node's broker serves the shard.
    pub(crate) fn leads(&self, node: NodeId) -> bool {
        let status = self.nodes[&node].broker.status();
        status.iter().any(|shard| shard.begun && shard.leads)
    }

    pub(crate) async fn leader_among(&self, nodes: &[NodeId]) -> NodeId {
        let mut found = None;
        eventually("a leader serves", || {
            found = nodes.iter().copied().find(|node| self.leads(*node));
            found.is_some()
        })
        .await;
        found.unwrap()
    }

    pub(crate) fn peer(&self, node: NodeId) -> &Arc<dyn Peer> {
        &self.nodes[&node].peer
    }

    pub(crate) fn publisher(&self, node: NodeId) -> Publisher {
        Publisher::of(self.peer(node))
    }

    pub(crate) fn status(&self, node: NodeId) -> Option<ShardStatus> {
        self.nodes[&node].broker.status().pop()
    }

    pub(crate) async fn dump(&self, node: NodeId) -> Vec<TopicDump> {
        let topics = self.nodes[&node].broker.dump(SHARD).unwrap();
        topics.try_collect().await.unwrap()
    }

    pub(crate) fn metrics(&self, node: NodeId) -> Arc<Metrics> {
        self.nodes[&node].broker.metrics()
    }
}
