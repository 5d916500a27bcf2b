//! A cluster in memory for tests of this crate: shards whose leaders place drafts, move, fall
//! silent and lose their links at a test's word.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::gap::{Page, Resumed};
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishAnswer, PublishRequest, ReadError, Redirect,
    ResumeRequest, Verdict,
};
use fanfare_core::message::{Draft, Key};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::{Reached, Receipt, Refusal};
use fanfare_core::rule::{Class, RuleLayer, Rules};
use fanfare_core::shard::{RuleChange, Toll};
use fanfare_core::view::{Addresses, Node, NodeState, Replica, ShardRow, StoreState, View};
use fanfare_host::{RealClock, SeededRng, Tasks};
use fanfare_rpc::peer::{Peer, Peers};
use fanfare_rpc::topics::{TopicCommand, TopicInfo, TopicRow};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::Edge;
use crate::config::{EdgeConfig, EdgeDeps};

pub const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// How leaders treat drafts, and commands for topics.
#[derive(Clone, Debug, Default)]
pub enum Mood {
    #[default]
    Serve,
    /// Places them and never says so.
    PlaceInSilence,
    /// Neither places nor answers.
    Swallow,
    Refuse(Refusal),
}

/// The cluster. Clones share it.
#[derive(Clone, Default)]
pub struct World(Arc<Mutex<Cluster>>);

#[derive(Default)]
struct Cluster {
    leaders: BTreeMap<ShardId, Redirect>,
    mood: Mood,
    /// Payloads by topic, in the order of placing; the offset is the index from 1.
    placed: BTreeMap<TopicName, Vec<String>>,
    keys: BTreeMap<(TopicName, Key), (u64, u64)>,
    /// Nodes that do not answer when asked for a leader.
    mute: BTreeSet<NodeId>,
    links: Vec<(NodeId, CancellationToken)>,
    /// So many of the first links hear drafts and do nothing with them.
    hushed: usize,
    /// Drafts that reached a node.
    reached: usize,
    /// Age of the key of the last draft that had one.
    key_age: std::time::Duration,
    topics: BTreeMap<TopicName, RuleLayer>,
    tracker: Tasks,
}

impl World {
    fn with<R>(&self, act: impl FnOnce(&mut Cluster) -> R) -> R {
        act(&mut self.0.lock())
    }

    /// Makes a node the leader of all shards, in a new term.
    pub fn elect(&self, leader: Option<NodeId>) {
        self.with(|cluster| {
            for shard in 0..2 {
                let row = cluster.leaders.entry(ShardId(shard)).or_default();
                *row = Redirect {
                    leader,
                    term: Term(row.term.0 + 1),
                };
            }
        });
    }

    pub fn mood(&self, mood: Mood) {
        self.with(|cluster| cluster.mood = mood);
    }

    pub fn mute(&self, node: NodeId) {
        self.with(|cluster| cluster.mute.insert(node));
    }

    /// Breaks all publish links to a node.
    pub fn cut(&self, node: NodeId) {
        self.with(|cluster| {
            let cut = cluster.links.iter().filter(|(of, _)| *of == node);
            cut.for_each(|(_, link)| link.cancel());
        });
    }

    /// On the publish links that are there now nothing is done or said any more; they stay open.
    pub fn hush(&self) {
        self.with(|cluster| cluster.hushed = cluster.links.len());
    }

    /// The payloads of a topic, in order.
    pub fn placed(&self, topic: &str) -> Vec<String> {
        let topic: TopicName = topic.parse().unwrap();
        self.with(|cluster| cluster.placed.get(&topic).cloned().unwrap_or_default())
    }

    /// How old the last key was taken for.
    pub fn key_age(&self) -> std::time::Duration {
        self.with(|cluster| cluster.key_age)
    }

    pub fn reached(&self) -> usize {
        self.with(|cluster| cluster.reached)
    }

    /// An edge of node 1 and its view, led by node 1.
    pub async fn edge(&self, config: EdgeConfig) -> (Edge, EdgeDeps, watch::Sender<Arc<View>>) {
        self.elect(Some(NODES[0]));
        let (view, receiver) = watch::channel(Arc::new(view()));
        let deps = EdgeDeps {
            clock: Arc::new(RealClock::new()),
            rng: Arc::new(SeededRng::new(7)),
            node: NODES[0],
            view: receiver,
            peers: Arc::new(self.clone()),
            tracker: Tasks::default(),
            stop: CancellationToken::new(),
            metrics: Arc::default(),
            backlog: Arc::default(),
            pressure: Arc::default(),
        };
        let edge = Edge::build(config, deps.clone()).await.unwrap();
        (edge, deps, view)
    }

    fn judge(
        &self,
        node: NodeId,
        runs: &mut Runs,
        request: PublishRequest,
    ) -> Option<PublishAnswer> {
        let seq = request.seq;
        let verdict = self.with(|cluster| {
            cluster.reached += 1;
            if request.draft.key.is_some() {
                cluster.key_age = std::time::Duration::from_millis(request.draft.key_age_ms);
            }
            let lead = cluster
                .leaders
                .get(&request.shard)
                .copied()
                .unwrap_or_default();
            let run = runs
                .entry((request.stream, request.shard))
                .or_insert((request.run, false));
            assert!(request.run >= run.0, "runs only grow");
            if request.run > run.0 {
                *run = (request.run, false);
            }
            run.1 |= lead.leader != Some(node);
            if run.1 {
                return Some(Verdict::Reroute(lead));
            }
            match cluster.mood.clone() {
                Mood::Serve => Some(cluster.place(request.draft)),
                Mood::PlaceInSilence => {
                    cluster.place(request.draft);
                    None
                }
                Mood::Swallow => None,
                Mood::Refuse(refusal) => Some(Verdict::Refused(refusal)),
            }
        });
        verdict.map(|verdict| PublishAnswer { seq, verdict })
    }
}

type Runs = BTreeMap<(u64, ShardId), (u32, bool)>;

impl Cluster {
    fn place(&mut self, draft: Draft) -> Verdict {
        let rows = self.placed.entry(draft.topic.clone()).or_default();
        let head = rows.len() as u64;
        let hash = draft.content.hash64();
        let key = draft.key.map(|key| (draft.topic.clone(), key));
        let (offset, duplicate) = match key.as_ref().and_then(|key| self.keys.get(key)) {
            Some((_, known)) if *known != hash => {
                let refusal = Refusal::for_publish(Code::IdempotencyMismatch, "another content");
                return Verdict::Refused(refusal);
            }
            Some((offset, _)) => (*offset, true),
            None if draft.expect.is_some_and(|want| want.offset.0 != head) => {
                let mut refusal = Refusal::for_publish(Code::ExpectationFailed, "another head");
                refusal.head = Some(Position::new(1, head));
                return Verdict::Refused(refusal);
            }
            None => {
                rows.push(String::from_utf8_lossy(&draft.content.payload).into_owned());
                (head + 1, false)
            }
        };
        let remaining = key.is_some().then_some(120_000);
        if let Some(key) = key {
            self.keys.insert(key, (offset, hash));
        }
        Verdict::Placed(Receipt {
            topic: draft.topic,
            position: Some(Position::new(1, offset)),
            class: Class::Durable,
            reached: Reached::Durable,
            duplicate,
            dedup_remaining_ms: remaining,
        })
    }
}

/// Three nodes, two shards with a replica on each, no rules.
pub fn view() -> View {
    let node = |id: NodeId| Node {
        id,
        name: format!("n{id}"),
        generation: Generation(1),
        level: fanfare_core::level::KNOWN,
        disk: DiskId(u128::from(id.0)),
        store: StoreState::ReadWrite,
        state: NodeState::Active,
        addresses: Addresses::default(),
        history_budget: 0,
    };
    let replicas = |base: u64| {
        NODES.iter().map(move |id| Replica {
            id: ReplicaId(base + id.0),
            node: *id,
        })
    };
    let shard = |id: u32| ShardRow {
        id: ShardId(id),
        replicas: replicas(u64::from(id) * 10).collect(),
        leaving: Vec::new(),
        repaired: None,
        preferred: Some(NODES[0]),
        begun: true,
    };
    View {
        version: 1,
        cluster: ClusterId(1),
        level: fanfare_core::level::KNOWN,
        nodes: NODES.iter().map(|id| (*id, node(*id))).collect(),
        shards: vec![shard(0), shard(1)],
        payload_limit: 64 << 10,
        ..View::empty()
    }
}

impl Peers for World {
    fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>> {
        NODES.contains(&node).then(|| -> Arc<dyn Peer> {
            Arc::new(Member {
                node,
                world: self.clone(),
            })
        })
    }
}

/// One node, as edges see it.
struct Member {
    node: NodeId,
    world: World,
}

impl Peer for Member {
    /// Topics called `live.*` are in memory.
    fn place(&self, shard: ShardId, draft: &Draft) -> Option<Receipt> {
        let is_live = draft.topic.as_str().starts_with("live.");
        self.world.with(|cluster| {
            let leads = cluster.leaders.get(&shard)?.leader == Some(self.node);
            let serves = matches!(cluster.mood, Mood::Serve);
            match (is_live && leads && serves).then(|| cluster.place(draft.clone()))? {
                Verdict::Placed(receipt) => Some(receipt),
                Verdict::Refused(_) | Verdict::Reroute(_) => None,
            }
        })
    }

    fn publish(&self, mut drafts: mpsc::Receiver<PublishRequest>) -> mpsc::Receiver<PublishAnswer> {
        let (answers, receiver) = mpsc::channel(1_024);
        let (node, world, cut) = (self.node, self.world.clone(), CancellationToken::new());
        let (tracker, link) = self.world.with(|cluster| {
            cluster.links.push((node, cut.clone()));
            (cluster.tracker.clone(), cluster.links.len())
        });
        tracker.spawn(async move {
            let mut runs = Runs::new();
            loop {
                let request = tokio::select! {
                    biased;
                    () = cut.cancelled() => return,
                    request = drafts.recv() => request,
                };
                let Some(request) = request else { return };
                if world.with(|cluster| link <= cluster.hushed) {
                    continue;
                }
                if let Some(answer) = world.judge(node, &mut runs, request) {
                    answers.send(answer).await.ok();
                }
            }
        });
        receiver
    }

    fn deliver(
        &self,
        _edge: NodeId,
        _says: mpsc::Receiver<EdgeMessage>,
    ) -> mpsc::Receiver<LeaderMessage> {
        mpsc::channel(1).1
    }

    fn resume_from(
        &self,
        _shard: ShardId,
        requests: Vec<ResumeRequest>,
        _wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        let refusal = ReadError::Refused(Refusal::new(
            Code::NotReady,
            "this cluster is for publishers",
        ));
        std::future::ready(vec![Err(refusal); requests.len()]).boxed()
    }

    fn page(&self, _request: PageRequest) -> BoxFuture<'static, Result<Page, ReadError>> {
        let refusal = Refusal::new(Code::NotReady, "this cluster is for publishers");
        std::future::ready(Err(ReadError::Refused(refusal))).boxed()
    }

    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect> {
        let (mute, lead) = self.world.with(|cluster| {
            let lead = cluster.leaders.get(&shard).copied().unwrap_or_default();
            (cluster.mute.contains(&self.node), lead)
        });
        if mute {
            std::future::pending().boxed()
        } else {
            std::future::ready(lead).boxed()
        }
    }

    /// Two messages of each topic that a change concerns.
    fn weigh(
        &self,
        shard: ShardId,
        change: RuleChange,
    ) -> BoxFuture<'static, Result<Toll, ReadError>> {
        let toll = self.world.with(|cluster| {
            let lead = cluster.leaders.get(&shard).copied().unwrap_or_default();
            if lead.leader != Some(self.node) {
                return Err(ReadError::Reroute(lead));
            }
            let here = cluster.topics.keys().filter(|name| name.shard(2) == shard);
            let topics = here.filter(|name| change.concerns(name)).count() as u64;
            Ok(Toll {
                topics,
                others: 0,
                losing: topics,
                messages: 2 * topics,
            })
        });
        std::future::ready(toll).boxed()
    }

    fn topics(
        &self,
        shard: ShardId,
        command: TopicCommand,
    ) -> BoxFuture<'static, Result<Vec<TopicRow>, ReadError>> {
        let node = self.node;
        let silent = self
            .world
            .with(|cluster| matches!(cluster.mood, Mood::PlaceInSilence));
        let result = self.world.with(|cluster| {
            let lead = cluster.leaders.get(&shard).copied().unwrap_or_default();
            if lead.leader != Some(node) {
                return Err(ReadError::Reroute(lead));
            }
            let info = |(name, rules): (&TopicName, &RuleLayer)| {
                TopicRow::from(TopicInfo {
                    name: name.clone(),
                    class: Class::Durable,
                    epoch: fanfare_core::position::Epoch(1),
                    start: Position::new(1, 1),
                    head: Position::new(1, 0),
                    bytes: 0,
                    rules: rules.over(&Rules::default()),
                })
            };
            Ok(match command {
                TopicCommand::Create { name, rules } => {
                    let have = cluster
                        .topics
                        .entry(name.clone())
                        .or_insert_with(|| rules.clone());
                    if *have != rules {
                        let refusal = Refusal::new(Code::TopicExists, "with other rules");
                        return Err(ReadError::Refused(refusal));
                    }
                    vec![info((&name, &rules))]
                }
                TopicCommand::SetOwn { name, rules, whole } => {
                    let refused = || ReadError::Refused(Refusal::new(Code::TopicNotFound, "none"));
                    let own = cluster.topics.get_mut(&name).ok_or_else(refused)?;
                    *own = match whole {
                        true => rules,
                        false => rules.with(own),
                    };
                    vec![info((&name, own))]
                }
                TopicCommand::Delete { name, .. } => {
                    cluster.topics.remove(&name);
                    Vec::new()
                }
                TopicCommand::Get { name } => cluster
                    .topics
                    .get_key_value(&name)
                    .map(info)
                    .into_iter()
                    .collect(),
                TopicCommand::List { after, limit, .. } => {
                    let here = cluster
                        .topics
                        .iter()
                        .filter(|(name, _)| name.shard(2) == shard);
                    let here =
                        here.filter(|(name, _)| after.as_ref().is_none_or(|after| *name > after));
                    here.take(limit as usize).map(info).collect()
                }
            })
        });
        if silent {
            return std::future::pending().boxed();
        }
        std::future::ready(result).boxed()
    }
}
