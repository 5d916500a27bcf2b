//! The interface between `edge` and `broker`, in core types. One implementation calls the broker in
//! this process, and the other uses gRPC.

use std::sync::Arc;

use fanfare_core::admission::Saturation;
use fanfare_core::erasure::{EraseRequest, EraseStep};
use fanfare_core::gap::{Page, Resumed};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishReply, PublishRequest, ReadError, Redirect,
    ResumeRequest,
};
use fanfare_core::message::Draft;
use fanfare_core::outbound::call::{Call, Reply};
use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, Matches, ShardPlace};
use fanfare_core::presence::link::{ClaimRequest, Report};
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Receipt;
use fanfare_core::shard::RuleReport;
use fanfare_core::state::{State, StateRequest};
use fanfare_core::usage::{UsageRequest, UsageStep};
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::batch::Batches;
use crate::topics::{Deletion, Preview, TopicCommand, TopicRow};

/// The future result of a request to a shard's replica. The error may redirect to another node.
pub type Read<T> = BoxFuture<'static, Result<T, ReadError>>;

/// The future results of calls to several shards, in the order of the calls.
pub type Replies = BoxFuture<'static, Vec<Result<Reply, ReadError>>>;

/// Returns a redirect that names no leader, for a node that did not respond or cannot serve a call.
pub fn no_known_leader() -> ReadError {
    ReadError::Reroute(Redirect::default())
}

/// A node's broker, either local or remote, as edges use it.
pub trait Peer: Send + Sync + 'static {
    /// Opens a publish link, which takes drafts and returns verdicts. The link makes progress only while
    /// the verdicts are polled.
    ///
    /// If the verdicts end, the outcome of every unanswered draft that the link has taken is unknown.
    /// The end of `drafts` half-closes the link, and the drafts that were sent are still answered.
    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply>;

    /// Opens a delivery link. When it closes, all its attachments end.
    fn deliver(
        &self,
        edge: NodeId,
        messages: mpsc::Receiver<EdgeMessage>,
    ) -> Batches<LeaderMessage>;

    /// Opens a presence link. When it closes, all claims made on it end.
    fn presence(
        &self,
        _edge: NodeId,
        _reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<ClaimRequest> {
        mpsc::channel(1).1
    }

    /// Returns the members of a topic from the leader of its `$members` topic, after a majority has
    /// confirmed that leader.
    fn members(&self, _shard: ShardId, _query: MemberQuery) -> Read<MemberList> {
        Box::pin(std::future::ready(Err(no_known_leader())))
    }

    /// Resolves where subscribers resume in topics of one shard, confirmed by a majority (C21–C23).
    ///
    /// Waits up to `wait_ms` for a `min_position`. Unless `wait_ms` is 0, a request without one is
    /// rerouted if it takes longer than that. Returns one result per request, in order.
    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>>;

    /// Resolves one resume request immediately, if this node can do so without asking others.
    fn try_resume(&self, _shard: ShardId, _request: &ResumeRequest) -> Option<Resumed> {
        None
    }

    /// Appends a message to an ephemeral topic immediately, if this node leads its shard and the
    /// fast path is open. On `None`, send the draft over a publish link, which also reports any
    /// error.
    fn place(&self, _shard: ShardId, _draft: &Draft) -> Option<Receipt> {
        None
    }

    /// Returns a page of history, either from the leader or from what any replica has applied.
    fn page(&self, request: PageRequest) -> Read<Page>;

    /// Returns the values of a durable topic from its leader, after a majority has confirmed that
    /// leader (S1). It does not wait for a `min_position`.
    fn state(&self, _shard: ShardId, _request: StateRequest) -> Read<State> {
        Box::pin(std::future::ready(Err(no_known_leader())))
    }

    /// Opens a pattern link, on which an edge follows all its patterns in shards that this node leads.
    /// When it closes, all of them end.
    fn follow(&self, _updates: mpsc::Receiver<FollowUpdate>) -> mpsc::Receiver<Followed> {
        mpsc::channel(1).1
    }

    /// Returns the next items that match a pattern, from any replica that is not behind the request.
    fn matching(&self, _request: MatchRequest) -> Read<Matches> {
        Box::pin(std::future::ready(Err(no_known_leader())))
    }

    /// Returns the head of each shard, in order, after a majority has confirmed that this node leads it.
    fn heads(
        &self,
        shards: Vec<ShardId>,
    ) -> BoxFuture<'static, Vec<Result<ShardPlace, ReadError>>> {
        let reroute = Err(no_known_leader());
        Box::pin(std::future::ready(vec![reroute; shards.len()]))
    }

    /// Runs calls about hooks and devices, in shards that this node leads.
    fn outbound_calls(&self, calls: Vec<(ShardId, Call)>) -> Replies {
        let reroute = Err(no_known_leader());
        Box::pin(std::future::ready(vec![reroute; calls.len()]))
    }

    /// Returns how long work waits for the node's resources, or `None` if the node has not responded.
    fn saturation(&self) -> BoxFuture<'static, Option<Saturation>> {
        Box::pin(std::future::ready(None))
    }

    /// Returns the shard's leader, according to this node's replica.
    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect>;

    /// Creates, deletes or describes topics of one shard, on its leader.
    fn topics(&self, shard: ShardId, command: TopicCommand) -> Read<Vec<TopicRow>>;

    /// Deletes messages of a topic, on its leader, and returns how many were newly deleted.
    /// Repeating the request is safe.
    fn delete_messages(&self, _shard: ShardId, _deletion: Deletion) -> Read<u64> {
        Box::pin(std::future::ready(Err(no_known_leader())))
    }

    /// Deletes the next topics of a tenant, on the shard's leader.
    fn erase(&self, _shard: ShardId, _request: EraseRequest) -> Read<EraseStep> {
        Box::pin(std::future::ready(Err(no_known_leader())))
    }

    /// Returns the impact of a rule change on the topics of one shard, from its leader.
    fn preview(&self, shard: ShardId, change: Preview) -> Read<RuleReport>;

    /// Sums the next rows of a shard by tenant, after a majority has confirmed that this node leads it.
    fn usage(&self, _shard: ShardId, _request: UsageRequest) -> Read<UsageStep> {
        Box::pin(std::future::ready(Err(no_known_leader())))
    }
}

/// Finds the peer for a node: the local broker for this node's ID, and a gRPC client for others.
/// Returns `None` if the view has no such node.
pub trait Peers: Send + Sync + 'static {
    fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>>;
}
