//! The services of the public gRPC listener, in core types: what `edge` and `server` implement and
//! this crate serves (protocol section 9). Nothing of protobuf or HTTP is in here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::{Advice, Code};
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Answer, Page, Since};
use fanfare_core::id::{NodeId, ReplicaId, ShardId, Term};
use fanfare_core::message::Draft;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::presence::{Join, MemberList, MemberQuery};
use fanfare_core::readiness::Reason;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_core::repair::Findings;
use fanfare_core::rule::{Class, PatternRules, RuleLayer};
use fanfare_core::shard::{RuleChange, Toll};
use fanfare_core::view::View;
use tokio::sync::mpsc;

pub use crate::caller::{Caller, Gate, Purpose, Remote, Reply};
use crate::keys::KeyAdmin;
use crate::roster::{
    ClientOrder, ClientsPage, NodeCounts, SessionInfo, SessionsAsked, SessionsPage, Target,
};
use crate::topics::TopicRow;

/// `fanfare.v1.Publisher`.
pub trait Publisher: Send + Sync + 'static {
    /// Largest payload the cluster takes now, in bytes. What is above never gets here.
    fn payload_limit(&self) -> u64;

    /// Places one draft, or says why not and what is known of its outcome. `within` is what is
    /// left of the caller's deadline.
    fn publish(&self, caller: Caller, draft: Draft, within: Duration) -> Reply<Receipt>;

    /// Opens a publish stream (C3). Drafts of one topic must be placed and answered in the order
    /// they come; topics are independent. The end of `drafts` is the client's half-close: what was
    /// sent is still answered. The end of the answers leaves all that is unanswered unknown; an error is
    /// told as the reason. At
    /// most [`STREAM_DRAFTS`] and [`STREAM_BYTES`] are unanswered, which the caller sees to.
    fn publish_stream(
        &self,
        caller: Caller,
        drafts: mpsc::Receiver<StreamDraft>,
    ) -> Reply<StreamAnswers>;
}

/// Most drafts of a publish stream without an answer; then reading stops.
pub const STREAM_DRAFTS: usize = 1_024;
/// Most bytes, by [`Draft::cost`], of a publish stream without an answer; then reading stops.
pub const STREAM_BYTES: u64 = 8 << 20;

/// One draft of a publish stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDraft {
    /// Number of the draft in its stream: unique, ascending. Not the client's id.
    pub seq: u64,
    pub draft: Draft,
    /// The publisher's patience, from its arrival on.
    pub within: Duration,
    /// Refused if the one before it of its topic was, for something that may pass.
    pub in_order: bool,
}

/// What becomes of the drafts of a publish stream. A refusal ends it.
pub type StreamAnswers = mpsc::Receiver<Result<StreamAnswer, Refusal>>;

/// What became of the draft `seq` of a publish stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamAnswer {
    pub seq: u64,
    pub result: Result<Receipt, Refusal>,
}

/// `fanfare.v1.Subscriber`.
pub trait Subscriber: Send + Sync + 'static {
    /// Opens a session, or refuses all of it. The session ends when the events do, after an
    /// [`Event::Disconnect`] if there was time, or when the receiver is dropped (the client left).
    /// The channel is bounded: a full one is a slow consumer's socket.
    fn subscribe(&self, caller: Caller, request: SubscribeRequest) -> Reply<mpsc::Receiver<Event>>;
}

/// A request for a session. Topics are not repeated, nor are two of equal hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscribeRequest {
    /// At least one, unless there are joins. How many are allowed is the edge's to say.
    pub topics: Vec<Start>,
    /// Positions of topics whose `since` is `None`.
    pub cursor: Option<Cursor>,
    /// Silence after which a heartbeat is wanted, 5–55 s; `None`: the edge's default.
    pub heartbeat: Option<Duration>,
    /// True: `Items` carry a cursor with several topics too.
    pub cursors: bool,
    /// Topics to be a member of while it lasts. Whether their data is JSON is the edge's to say.
    pub joins: Vec<Join<String>>,
    /// The client's name, which operators see.
    pub client: Option<String>,
}

/// From where one topic is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    pub topic: TopicName,
    /// Wins over the cursor; `None`: the cursor, else the head.
    pub since: Option<Since>,
    /// C23: attach only with a head at or above this.
    pub min_position: Option<Position>,
}

/// What a session hears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The topic's answer (C13), before its items.
    Subscribed(Subscribed),
    /// 1–256 items, at most 256 KiB or one.
    Items(Items),
    Heartbeat,
    /// The session's end: the last event. The call's status says the same.
    Disconnect(Disconnect),
}

/// How a subscription began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribed {
    pub topic: TopicName,
    pub class: Class,
    pub answer: Answer,
    pub head: Position,
    /// Cursor of the session from here on, in text form.
    pub cursor: String,
}

/// Items in this wire's format, made by [`crate::items`]: encoded once, shared by all sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Items {
    /// One or more whole items, one after the other.
    pub encoded: Bytes,
    /// Cursor after the last of them, in text form: of a session with one topic, or if asked for.
    pub cursor: Option<Arc<str>>,
}

/// Why a session ends and what to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disconnect {
    pub code: Code,
    pub advice: Advice,
    pub retry_after_ms: Option<u64>,
    /// Cursor after the last item sent, in text form.
    pub cursor: Option<String>,
    pub detail: String,
}

/// `fanfare.v1.History`.
pub trait History: Send + Sync + 'static {
    /// A page of what is retained of a topic.
    fn page(&self, caller: Caller, request: HistoryRequest) -> Reply<HistoryPage>;
}

/// A request for a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRequest {
    pub topic: TopicName,
    /// `None`: from the oldest retained message. [`Position::NONE`]: as [`Since::FIRST`].
    pub after: Option<Position>,
    /// Most items, 1–1000.
    pub limit: u32,
    pub min_position: Option<Position>,
    /// How long to wait for a first item or for `min_position`, at most 50 s.
    pub wait: Duration,
}

/// A page and where the next one begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryPage {
    pub page: Page,
    pub next: Position,
    /// True if more follows now.
    pub more: bool,
}

/// `fanfare.v1.Presence`.
pub trait Presence: Send + Sync + 'static {
    /// Who is in a topic.
    fn list(&self, caller: Caller, query: MemberQuery) -> Reply<MemberList>;
}

/// `fanfare.v1.TopicAdmin`. Needs the grant `admin`, which the implementation checks.
pub trait TopicAdmin: Send + Sync + 'static {
    /// Makes a topic; `topic_exists` if it is there with other rules.
    fn create(&self, caller: Caller, name: TopicName, rules: RuleLayer) -> Reply<TopicRow>;

    /// Describes a topic.
    fn get(&self, caller: Caller, name: TopicName) -> Reply<TopicRow>;

    /// Topics in the order of their names.
    fn list(&self, caller: Caller, request: ListTopics) -> Reply<Vec<TopicRow>>;

    /// Ends a topic; only if its epoch is `epoch`, if given.
    fn delete(&self, caller: Caller, name: TopicName, epoch: Option<Epoch>) -> Reply<()>;

    /// Changes the rules of a topic's own: all of them, or those that are said.
    fn set_rules(
        &self,
        caller: Caller,
        name: TopicName,
        rules: RuleLayer,
        whole: bool,
    ) -> Reply<TopicRow>;

    /// What a change of rules would do to the topics that are there.
    fn weigh_rules(&self, caller: Caller, change: RuleChange) -> Reply<Toll>;

    /// Sets the rules of all topics that match.
    fn put_rule(&self, caller: Caller, pattern: TopicPattern, rules: PatternRules) -> Reply<()>;

    /// Forgets the rules of a pattern; no error if there were none.
    fn delete_rule(&self, caller: Caller, pattern: TopicPattern) -> Reply<()>;

    /// All patterns, from the least to the most specific.
    fn list_rules(&self, caller: Caller) -> Reply<Vec<(TopicPattern, PatternRules)>>;
}

/// Which topics to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListTopics {
    /// `None`: all.
    pub pattern: Option<TopicPattern>,
    /// Only names above this one.
    pub after: Option<TopicName>,
    /// Most topics, 1–1000. Fewer than that are answered only if there are no more.
    pub limit: u32,
}

/// A cluster as it changes, or why no more of it is told.
pub type Statuses = mpsc::Receiver<Result<ClusterStatus, Refusal>>;

/// `fanfare.v1.ClusterAdmin`. Needs the grant `admin`, which the implementation checks.
pub trait ClusterAdmin: KeyAdmin {
    /// The cluster as this node sees it.
    fn view(&self, caller: Caller) -> Reply<ClusterStatus>;

    /// The same, now and on each change. A slow reader misses states, never the newest. A refusal ends it.
    fn watch_view(&self, caller: Caller) -> Reply<Statuses>;

    /// Where topics stand; those that do not exist are left out.
    fn sample(&self, caller: Caller, topics: Vec<TopicName>) -> Reply<Vec<Sample>>;

    /// Raises the feature level by one step; refused while a node's binary does not know it.
    fn upgrade(&self, caller: Caller) -> Reply<Upgraded>;

    /// All rows of a shard on this node, for comparison with other replicas.
    fn dump_shard(&self, caller: Caller, shard: ShardId) -> Reply<mpsc::Receiver<TopicDump>>;

    /// Changes who is in the cluster or who leads. Answered once the change is recorded.
    fn change(&self, caller: Caller, change: ClusterChange) -> Reply<Changed>;

    /// What is left of a group that lost its majority; begins it anew if the request accepts that.
    fn repair(&self, caller: Caller, request: RepairRequest) -> Reply<Repair>;

    /// A page of this node's sessions.
    fn sessions(&self, caller: Caller, asked: SessionsAsked) -> Reply<SessionsPage<SessionInfo>>;

    /// Ends sessions of this node with `disconnected`; says how many were told.
    fn disconnect(&self, caller: Caller, target: Target) -> Reply<u64>;

    /// Who uses this node: the first `limit` in this order.
    fn clients(&self, caller: Caller, order: ClientOrder, limit: usize) -> Reply<ClientsPage>;

    /// What this node counts.
    fn counts(&self, caller: Caller) -> Reply<NodeCounts>;
}

/// What an operator wants of the cluster's nodes. Nodes are named, or told by their id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterChange {
    /// The node is to lead nothing and have no sessions until it is started again.
    Drain { node: String },
    /// The node's replicas are to move away, and then it is removed for ever.
    Remove { node: String },
    /// The node is removed at once, though shards have fewer replicas then.
    RemoveNow { node: String },
    /// The node is to stay after all.
    Stay { node: String },
    /// As `Remove`, with the node that takes the replicas over.
    Replace { old: String, new: String },
    /// The node is to lead the shard.
    Transfer { shard: ShardId, node: String },
}

/// What an operator asks about a group that lost its majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairRequest {
    /// `None`: the metadata.
    pub shard: Option<ShardId>,
    /// What only the lost copies had is lost. Else nothing is changed.
    pub accept_data_loss: bool,
    /// Silent nodes, by name or id, that will never come back with their data.
    pub lost: Vec<String>,
}

/// What was found of the group, and whether it began anew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    pub findings: Findings,
    /// The new beginning is recorded.
    pub done: bool,
}

/// A change that is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    pub node: NodeId,
    /// The view that holds it.
    pub version: u64,
}

/// What a request to raise the feature level came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upgraded {
    /// The cluster's level now.
    pub level: u32,
    /// The highest that the node that answers knows.
    pub known: u32,
    /// False if nothing was changed: the level is `known` already.
    pub raised: bool,
}

/// The view, and of each shard what its replicas say.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    pub view: Arc<View>,
    /// In the order of `view.shards`.
    pub shards: Vec<ShardStatus>,
    /// Nodes that this node hears, itself among them.
    pub alive: BTreeSet<NodeId>,
    /// Nodes whose disk has no room, by what they told last.
    pub full: BTreeSet<NodeId>,
    /// Nodes whose disks are much slower than most.
    pub slow: BTreeSet<NodeId>,
    /// The node that answers, and why clients should not be sent to it, if so.
    pub node: NodeId,
    pub not_ready: Option<Reason>,
    /// Nodes that run without their data directory.
    pub data_gone: BTreeSet<NodeId>,
    /// Of their binaries, as far as they are known.
    pub versions: BTreeMap<NodeId, String>,
    /// How far their wall clocks are ahead of most, in ms, as far as that is known.
    pub ahead: BTreeMap<NodeId, i64>,
    pub metadata: Metadata,
    /// What an operator should look at.
    pub remarks: Vec<String>,
}

/// The group that keeps the view, as a node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// Who leads it, if that node is reached.
    pub leader: Option<NodeId>,
    /// Who votes in it; nobody while that changes.
    pub voters: Vec<NodeId>,
}

/// A shard's leadership, as this node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardStatus {
    pub leader: Option<NodeId>,
    pub term: Term,
    /// Entries each replica is behind; known on the leader alone.
    pub behind: Vec<(ReplicaId, u64)>,
    /// Who votes, and nobody while that changes; `None` if it is not known.
    pub voters: Option<Vec<ReplicaId>>,
}

/// Where a topic stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    pub topic: TopicName,
    pub epoch: Epoch,
    pub start: Position,
    pub head: Position,
}

/// One topic of a shard, as one replica holds it (the observation `final`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDump {
    pub node: NodeId,
    pub topic: TopicName,
    pub class: Class,
    pub epoch: Epoch,
    pub start: Position,
    pub head: Position,
    /// Running hash over all slots below `start`.
    pub chain: u128,
    /// What is retained: offset and xxh3-128 of the payload.
    pub rows: Vec<(Offset, u128)>,
}
