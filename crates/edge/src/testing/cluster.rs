//! A cluster in memory that uses the real shards and attachments of `core`, without a log.
//!
//! All nodes share one state. The test decides which node leads, how it responds, and what the
//! links lose.

mod actions;
mod admin;
mod delivery;
mod node;
mod patterns;
mod replicas;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::attach::{LinkId, Listener, Listeners, Notice, SendQueue};
use fanfare_core::code::Code;
use fanfare_core::gap::{Page, Resumed, Since};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::leader::verdict;
use fanfare_core::link::{
    Attach, EdgeMessage, Ended, LeaderMessage, PageRequest, PublishReply, PublishRequest,
    ReadError, Redirect, ResumeRequest, Verdict,
};
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_core::rule::{Class, RuleLayer, RuleTable, Slow};
use fanfare_core::shard::{
    At, Batch, Command, Effects, Entry, Outcome, RuleImpact, RuleReport, Secret, Shard, Unreadable,
};
use fanfare_host::Tasks;
use fanfare_rpc::peer::{Peer, Peers};
use fanfare_rpc::topics::{Preview, TopicCommand, TopicRow};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use node::FakeNode;

pub const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// How the leader handles publishes and topic commands.
#[derive(Clone, Debug, Default)]
pub enum LeaderBehavior {
    #[default]
    Serve,
    /// Applies them, but never responds.
    ApplySilently,
    /// Neither places messages nor responds.
    Ignore,
    Refuse(Refusal),
}

/// A handle to the cluster. Clones share the same cluster.
#[derive(Clone)]
pub struct FakeCluster(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    shards: BTreeMap<ShardId, Shard>,
    index: u64,
    lead: Redirect,
    behavior: LeaderBehavior,
    /// The payloads of each topic, in the order in which they were placed.
    placed: BTreeMap<TopicName, Vec<Bytes>>,
    /// The topics that were created by a command.
    topics: BTreeMap<TopicName, RuleLayer>,
    listeners: BTreeMap<TopicName, Listeners>,
    links: BTreeMap<LinkId, Link>,
    next_link: u64,
    /// Cancelled to break the current links, or to silence them.
    cut: CancellationToken,
    hush: CancellationToken,
    /// The number of runs that are still to be dropped, and of those that were.
    lose: usize,
    lost: usize,
    /// The requested attachments, with their nodes and positions.
    attach_requests: Vec<(NodeId, TopicName, Option<Position>)>,
    resumes: usize,
    pages: usize,
    /// The number of messages that have arrived over publish links.
    received: usize,
    /// The age of the last idempotency key.
    key_age: Duration,
    /// The nodes that do not respond to resume requests and leader searches.
    mute: Vec<NodeId>,
    /// The former leader that never learns of its successor, and the term in which it led.
    deposed: Redirect,
    /// The number of times that a node was asked for its leader.
    leader_requests: usize,
    /// True if the next resume request panics.
    crashes: bool,
    /// The topic whose resume requests take a second.
    slow: Option<TopicName>,
    replicas: replicas::Replicas,
    actions: actions::Actions,
    /// The topics whose attachments get no response.
    ignored: Vec<TopicName>,
    /// Notified after each entry.
    applied: tokio::sync::watch::Sender<()>,
    tracker: Tasks,
}

struct Link {
    node: NodeId,
    queue: SendQueue,
    news: Arc<Notify>,
}

impl FakeCluster {
    pub(super) fn new() -> Self {
        let mut inner = Inner {
            shards: (0..2).map(|id| (ShardId(id), Shard::new(2))).collect(),
            ..Inner::default()
        };
        inner.begin_term(Some(NODES[0]));
        let begin = Command::Begin {
            epoch_counter: 100,
            secret: Secret([7; 32]),
            level: fanfare_core::level::KNOWN,
        };
        inner.apply_to_all(0, &begin);
        Self(Arc::new(Mutex::new(inner)))
    }

    fn with<T>(&self, act: impl FnOnce(&mut Inner) -> T) -> T {
        act(&mut self.0.lock())
    }

    /// Places one message, and returns its position.
    pub fn publish(&self, topic: &str, payload: &str) -> Position {
        self.publish_all(topic, &[payload])
    }

    /// Places messages as one batch, and returns the last position.
    pub fn publish_all(&self, topic: &str, payloads: &[&str]) -> Position {
        self.publish_as(topic, "text/plain", payloads)
    }

    /// Places messages of a type as one batch, and returns the last position.
    pub fn publish_as(&self, topic: &str, kind: &str, payloads: &[&str]) -> Position {
        let draft = |payload: &&str| draft(topic, kind, payload);
        self.publish_drafts(payloads.iter().map(draft).collect())
    }

    fn publish_drafts(&self, drafts: Vec<Draft>) -> Position {
        let Verdict::Placed(receipt) = self.with(|inner| inner.place(drafts)) else {
            panic!("the messages were not placed")
        };
        receipt.position.unwrap()
    }

    /// Places one message for each number as one batch, and returns the last position.
    pub fn publish_numbers(&self, topic: &str, numbers: impl Iterator<Item = u64>) -> Position {
        let texts: Vec<String> = numbers.map(|number| number.to_string()).collect();
        self.publish_all(topic, &Vec::from_iter(texts.iter().map(String::as_str)))
    }

    /// Advances the shards' running time by an hour.
    pub fn pass_an_hour(&self) {
        self.with(|inner| inner.apply_to_all(3_600_000, &Command::Tick));
    }

    /// Deletes a topic.
    pub fn delete(&self, topic: &str) {
        let topic: TopicName = topic.parse().unwrap();
        let shard = topic.shard(2);
        self.with(|inner| inner.apply(shard, Command::Delete { topic, epoch: None }));
    }

    /// Replaces all rules with those of one pattern.
    pub fn set_rules(&self, pattern: &str, rules: RuleLayer) {
        let mut table = RuleTable::default();
        assert!(table.put(pattern.parse().unwrap(), rules));
        self.replace_rules(table);
    }

    fn replace_rules(&self, mut table: RuleTable) {
        table.version = self.with(|inner| inner.index);
        self.with(|inner| inner.apply_to_all(0, &Command::SetRules(table)));
        // Edges receive the new rules when they attach again.
        self.with(|inner| inner.end_all(&Ended::StreamEnded));
    }

    /// Makes all topics retain more than any test publishes.
    pub fn retain_all(&self, slow: Slow) {
        let rules = RuleLayer {
            retain_bytes: Some(1 << 30),
            retain_count: Some(100_000),
            slow: Some(slow),
            slow_lag: Some(100),
            ..RuleLayer::default()
        };
        self.set_rules(">", rules);
    }

    /// Changes the leader of all shards. The old leader redirects its edges.
    pub fn elect(&self, leader: Option<NodeId>) {
        self.with(|inner| {
            let lead = inner.begin_term(leader);
            inner.end_all(&Ended::NotLeader(lead));
        });
    }

    /// Changes the leader without the old one noticing.
    pub fn replace_leader_silently(&self, leader: NodeId) -> Redirect {
        self.with(|inner| inner.begin_term(Some(leader)))
    }

    /// Changes the leader as if the old one's disk hung. The old leader then refuses publishes and
    /// resumes, and still names itself, sooner than the other nodes name the new one.
    pub fn depose_hung_leader(&self, successor: NodeId) {
        self.with(|inner| {
            inner.deposed = inner.lead;
            inner.begin_term(Some(successor));
        });
    }

    /// Returns the number of times that a node was asked for its leader.
    pub fn leader_requests(&self) -> usize {
        self.with(|inner| inner.leader_requests)
    }

    /// Sets how the leader handles publishes and topic commands.
    pub fn set_behavior(&self, behavior: LeaderBehavior) {
        self.with(|inner| inner.behavior = behavior);
    }

    /// Returns the payloads of a topic, in order.
    pub fn placed(&self, topic: &str) -> Vec<String> {
        let topic: TopicName = topic.parse().unwrap();
        let payloads = self.with(|inner| inner.placed.get(&topic).cloned());
        let text = |payload: Bytes| String::from_utf8_lossy(&payload).into_owned();
        payloads.into_iter().flatten().map(text).collect()
    }

    /// Returns the number of messages that have arrived over publish links.
    pub fn received(&self) -> usize {
        self.with(|inner| inner.received)
    }

    /// Returns the age that the last idempotency key arrived with.
    pub fn key_age(&self) -> Duration {
        self.with(|inner| inner.key_age)
    }

    /// Breaks all current links.
    pub fn cut(&self) {
        self.with(|inner| std::mem::take(&mut inner.cut).cancel());
    }

    /// Silences all current links in both directions, without closing them.
    pub fn hush(&self) {
        self.with(|inner| std::mem::take(&mut inner.hush).cancel());
    }

    /// Drops the next `count` runs in transit.
    pub fn lose_runs(&self, count: usize) {
        self.with(|inner| inner.lose = count);
    }

    /// Returns the number of dropped runs.
    pub fn lost(&self) -> usize {
        self.with(|inner| inner.lost)
    }

    /// Makes a node stop responding to resume requests and leader searches.
    pub fn mute(&self, node: NodeId) {
        self.with(|inner| inner.mute.push(node));
    }

    /// Makes the next resume request panic in its caller's task.
    pub fn crash(&self) {
        self.with(|inner| inner.crashes = true);
    }

    /// Makes the resume requests of a topic take a second, as with a busy disk.
    pub fn slow_down(&self, topic: &str) {
        self.with(|inner| inner.slow = Some(topic.parse().unwrap()));
    }

    /// Stops responding to the attachments of a topic.
    pub fn ignore(&self, topic: &str) {
        self.with(|inner| inner.ignored.push(topic.parse().unwrap()));
    }

    pub fn attachments(&self) -> usize {
        self.with(|inner| inner.listeners.values().map(Listeners::len).sum())
    }

    /// Returns the requested attachments, with their nodes and positions.
    pub fn attach_requests(&self) -> Vec<(NodeId, TopicName, Option<Position>)> {
        self.with(|inner| inner.attach_requests.clone())
    }

    /// Returns the number of resume requests and of page requests.
    pub fn reads(&self) -> (usize, usize) {
        self.with(|inner| (inner.resumes, inner.pages))
    }
}

impl Inner {
    fn begin_term(&mut self, leader: Option<NodeId>) -> Redirect {
        self.lead.leader = leader;
        self.lead.term.0 += 1;
        self.lead
    }

    /// Applies a command to every shard, `ms` after its last one.
    fn apply_to_all(&mut self, ms: u64, command: &Command) {
        for shard in [ShardId(0), ShardId(1)] {
            self.later(shard, ms, command.clone());
        }
    }

    fn apply(&mut self, shard: ShardId, command: Command) -> Outcome {
        self.later(shard, 0, command)
    }

    fn later(&mut self, shard: ShardId, ms: u64, command: Command) -> Outcome {
        self.index += 1;
        let at = At {
            term: self.lead.term,
            index: self.index,
        };
        let row = self.shards.get_mut(&shard).unwrap();
        let running_ms = row.running_ms() + ms;
        let (outcome, effects) = row.apply(
            at,
            &Entry {
                running_ms,
                command,
            },
        );
        self.pass_on(effects);
        self.applied.send_replace(());
        outcome
    }

    fn pass_on(&mut self, effects: Effects) {
        let mut notices = Vec::new();
        for (topic, messages) in effects.placed {
            for message in &messages {
                self.actions.apply(&topic, message);
            }
            let payloads = messages
                .iter()
                .map(|message| message.content.payload.clone());
            self.placed
                .entry(topic.clone())
                .or_default()
                .extend(payloads);
            if let Some(listeners) = self.listeners.get_mut(&topic) {
                notices.extend(listeners.offer(&messages));
            }
        }
        for (topic, _) in effects.deleted {
            self.actions.delete(&topic);
            if let Some(listeners) = self.listeners.get_mut(&topic) {
                notices.extend(listeners.end_all(&Ended::StreamEnded));
            }
        }
        self.send(notices);
    }

    /// Places messages of one topic as a batch, and returns the verdict on the last one.
    fn place(&mut self, drafts: Vec<Draft>) -> Verdict {
        let topic = drafts[0].topic.clone();
        let batch = Batch {
            wall_ms: 1_772_360_130_123 + self.replicas.later_ms,
            drafts,
        };
        let Outcome::Placed(outcomes) = self.apply(topic.shard(2), Command::Place(batch)) else {
            panic!("a batch has one outcome for each message")
        };
        verdict(&topic, outcomes.last().unwrap(), Class::Durable).unwrap()
    }

    fn resume(
        &self,
        node: NodeId,
        shard: ShardId,
        request: &ResumeRequest,
    ) -> Result<Resumed, ReadError> {
        let state = self.reads(node, shard)?;
        let resumed =
            state.resume_from(&request.topic, request.since, request.poll, self.lead.term);
        let mut resumed = resumed.map_err(unread)?;
        resumed.last_deletion = self.replicas.last_deletion(&request.topic);
        resumed.end = self.actions.end(&request.topic);
        if request.min_position.is_some_and(|min| resumed.head < min) {
            let refusal = Refusal::new(Code::NotReady, "below `min_position`");
            return Err(ReadError::Refused(refusal));
        }
        Ok(resumed)
    }

    fn reads(&self, node: NodeId, shard: ShardId) -> Result<&Shard, ReadError> {
        if self.lead.leader == Some(node) {
            Ok(&self.shards[&shard])
        } else if self.deposed.leader == Some(node) {
            Err(ReadError::Refused(Refusal::new(
                Code::Overloaded,
                "the disk hangs",
            )))
        } else {
            Err(ReadError::Reroute(self.lead))
        }
    }
}

/// Returns a draft without a key.
pub fn draft(topic: &str, content_type: &str, payload: &str) -> Draft {
    let (topic, content_type) = (topic.parse().unwrap(), content_type.parse().unwrap());
    Draft::new(topic, content_type, payload.to_owned())
}

/// Returns another topic of the same shard.
pub fn neighbour(topic: &str) -> String {
    let home = |name: &str| name.parse::<TopicName>().unwrap().shard(2);
    let mut names = (0..20).map(|n| format!("other.{n}"));
    names.find(|name| home(name) == home(topic)).unwrap()
}

fn unread(why: Unreadable) -> ReadError {
    let code = match why {
        Unreadable::TopicNotFound => Code::TopicNotFound,
        Unreadable::Ephemeral | Unreadable::NotBegun => Code::NotReady,
        Unreadable::NotLoaded | Unreadable::OnDisk => Code::Internal,
    };
    ReadError::Refused(Refusal::new(code, why.to_string()))
}

impl Peers for FakeCluster {
    fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>> {
        let fake = FakeNode {
            node,
            cluster: self.clone(),
        };
        NODES
            .contains(&node)
            .then(|| Arc::new(fake) as Arc<dyn Peer>)
    }
}
