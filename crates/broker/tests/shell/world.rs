//! A test cluster in one process, with stores on a temporary disk, Raft over an in-memory network
//! that can be partitioned, and a view that the tests modify.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fanfare_broker::{Broker, BrokerDeps, BrokerOptions, Metrics};
use fanfare_consensus::barrier::{Barrier, Barriers};
use fanfare_consensus::{
    Call, Codec, GroupDeps, Kind, Malformed, Pace, RaftServer, Reserve, Route, Store, StoreOptions,
    Transport, TransportError,
};
use fanfare_core::checksums::{RULES, Reports};
use fanfare_core::id::{ClusterId, NodeId, ReplicaId, ShardId};
use fanfare_core::rule::{RuleLayer, RuleTable};
use fanfare_core::shard::{Block, Entry, Shard};
use fanfare_core::testing::{ephemeral, shard_row};
use fanfare_core::view::{Command, ShardRow, View};
use fanfare_host::{Clock, RealClock, RealDisk, Rng, SeededRng, Tasks};
use fanfare_rpc::convert::stored;
use fanfare_rpc::peer::Peer;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};

pub(crate) const SHARD: ShardId = ShardId(0);

/// Waits for a condition, and panics after 30 seconds.
pub(crate) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let met = async {
        while !holds() {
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

struct Entries;

impl Codec<Entry> for Entries {
    fn encode(&self, entry: &Entry) -> Bytes {
        stored::encode_entry(entry)
    }

    fn decode(&self, bytes: &Bytes) -> Result<Entry, Malformed> {
        stored::decode_entry(bytes).map_err(|bad| Malformed {
            what: bad.to_string(),
        })
    }
}

struct Blocks;

impl Codec<Block> for Blocks {
    fn encode(&self, block: &Block) -> Bytes {
        stored::encode_block(block)
    }

    fn decode(&self, bytes: &Bytes) -> Result<Block, Malformed> {
        stored::decode_block(bytes).map_err(|bad| Malformed {
            what: bad.to_string(),
        })
    }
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

struct TestTransport {
    net: Arc<Net>,
    tasks: Tasks,
}

impl Transport for TestTransport {
    fn call(&self, call: Call) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let server = self.net.server(&call.route);
        Box::pin(async move { server?.serve(call).await })
    }

    fn snapshot(
        &self,
        route: Route,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        let (answers, out) = mpsc::channel(8);
        let server = self.net.server(&route);
        self.tasks.spawn(async move {
            match server {
                Ok(server) => server.serve_snapshot(route, bodies, answers).await,
                Err(error) => drop(answers.send(Err(error)).await),
            }
        });
        out
    }

    fn appends(
        &self,
        route: Route,
        mut bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        let (answers, out) = mpsc::channel(8);
        let net = Arc::clone(&self.net);
        self.tasks.spawn(async move {
            while let Some(body) = bodies.recv().await {
                let answer = match net.server(&route) {
                    Ok(server) => {
                        server
                            .serve(Call {
                                route,
                                kind: Kind::Append,
                                body,
                            })
                            .await
                    }
                    Err(error) => Err(error),
                };
                let ended = answer.is_err();
                if answers.send(answer).await.is_err() || ended {
                    return;
                }
            }
        });
        out
    }
}

/// Returns a replica's node. Replica IDs are 100 × shard + node.
fn node_of(replica: ReplicaId) -> NodeId {
    NodeId(replica.0 % 100)
}

fn row(shard: u32, nodes: u64) -> ShardRow {
    let replica = |node| (100 * u64::from(shard) + node, node);
    ShardRow {
        begun: false,
        ..shard_row(shard, (1..=nodes).map(replica))
    }
}

/// Returns a view with one shard on `nodes` nodes. Topics that match `live.*` are ephemeral.
fn view(nodes: u64) -> View {
    let mut rules = RuleTable::default();
    rules.version = 1;
    assert!(rules.put("live.*".parse().unwrap(), ephemeral()));
    View {
        version: 1,
        cluster: ClusterId(7),
        level: fanfare_core::level::KNOWN,
        shards: vec![row(0, nodes)],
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
    store: Store,
    tasks: Tasks,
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
    corruptions: Corruptions,
    /// The number of attempts to start a replica.
    pub(crate) tries: Arc<AtomicU64>,
    dir: TempDir,
    starts: u64,
}

impl World {
    /// Starts a cluster of `nodes` nodes, and waits until its shard has a leader.
    pub(crate) async fn new(nodes: u64) -> Self {
        Self::with(nodes, BrokerOptions::default()).await
    }

    pub(crate) async fn with(nodes: u64, options: BrokerOptions) -> Self {
        Self::tuned(nodes, options, |_| {}).await
    }

    /// Like [`Self::with`], but calls `tune` before the nodes start.
    pub(crate) async fn tuned(nodes: u64, options: BrokerOptions, tune: fn(&mut Self)) -> Self {
        let mut world = Self::unplaced(0, options).await;
        tune(&mut world);
        for node in 1..=nodes {
            world.start(NodeId(node)).await;
        }
        world.place(nodes);
        world.leader().await;
        world
    }

    /// Starts a cluster whose shard is not placed yet.
    pub(crate) async fn unplaced(nodes: u64, options: BrokerOptions) -> Self {
        let mut empty = view(nodes);
        empty.shards[0].replicas.clear();
        let (view, _) = watch::channel(Arc::new(empty));
        let dir = tempfile::tempdir().unwrap();
        let (net, nodes_by_id) = (Arc::new(Net::default()), BTreeMap::new());
        let mut world = Self {
            net,
            view,
            nodes: nodes_by_id,
            options,
            reports: watch::Sender::new(Arc::default()),
            rules: RULES,
            corruptions: Arc::default(),
            tries: Arc::default(),
            dir,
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
        self.change(|view| view.shards = vec![row(0, nodes)]);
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
        let dump = self.nodes[&node].broker.dump(SHARD)?;
        Some((dump.applied, dump.chain))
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
        let tasks = Tasks::default();
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let rng: Arc<dyn Rng> = Arc::new(SeededRng::new(self.starts));
        let options = StoreOptions {
            segment_bytes: 4 << 20,
            snapshot_after: self.snapshot_after,
            reserve: Reserve {
                bytes: self.reserve,
                percent: 0,
            },
            ..StoreOptions::new(Arc::clone(&clock), Arc::clone(&rng))
        };
        let dir = self.disk(node);
        let open = move || {
            let poisoned =
                Arc::new(|error: &std::io::Error| panic!("the log is poisoned: {error}"));
            Store::open(Arc::new(RealDisk), dir, options, poisoned)
        };
        let store = tokio::task::spawn_blocking(open).await.unwrap().unwrap();
        let server = RaftServer::new();
        self.net.servers.lock().insert(node, server.clone());
        let wire = Arc::new(TestTransport {
            net: Arc::clone(&self.net),
            tasks: tasks.clone(),
        });
        let groups = GroupDeps {
            store: store.clone(),
            server,
            wire,
            clock,
            tasks: tasks.clone(),
            pace: Pace::default(),
        };
        let (tries, corruptions) = (Arc::clone(&self.tries), Arc::clone(&self.corruptions));
        let view = self.view.clone();
        let propose = move |command| {
            change(&view, |view| {
                if let Command::ShardBegun { shard } = command {
                    view.shards[shard.0 as usize].begun = true;
                } else if let Command::Left { shard, replicas } = command {
                    let lost = view.given_up.entry(shard).or_default();
                    lost.retain(|replica| !replicas.contains(&replica.id));
                } else if let Command::ReplicasLost { replicas, .. } = command {
                    succeed(view, &replicas);
                } else {
                    panic!("a broker must not propose {command:?}");
                }
            });
        };
        let deps = BrokerDeps {
            node,
            groups,
            rng,
            view: self.view.subscribe(),
            entries: Arc::new(Entries),
            blocks: Arc::new(Blocks),
            propose: Arc::new(propose),
            full: watch::channel(BTreeSet::new()).1,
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
        };
        let broker = Broker::build(deps).await.unwrap();
        let peer = broker.peer();
        self.nodes.insert(
            node,
            Node {
                broker,
                peer,
                store,
                tasks,
            },
        );
    }

    /// Returns the data directory of a node.
    pub(crate) fn disk(&self, node: NodeId) -> PathBuf {
        self.dir.path().join(node.to_string())
    }

    /// Stops a node, and keeps its disk.
    pub(crate) async fn stop(&mut self, node: NodeId) {
        let gone = self.nodes.remove(&node).unwrap();
        self.net.servers.lock().remove(&node);
        with_timeout("shutdown", gone.broker.shutdown()).await;
        gone.tasks.close();
        with_timeout("the node's tasks", gone.tasks.wait()).await;
        gone.store.close().await;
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

    pub(crate) fn node(&self, node: u64) -> &Node {
        &self.nodes[&NodeId(node)]
    }

    pub(crate) fn metrics(&self, node: NodeId) -> Arc<Metrics> {
        self.nodes[&node].broker.metrics()
    }
}
