//! What nodes ask of each other, in core types: the seam between `edge` and `broker`. One
//! implementation calls the broker in this process, the other goes over gRPC.

use std::sync::Arc;

use fanfare_core::gap::{Page, Resumed};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishAnswer, PublishRequest, ReadError, Redirect,
    ResumeRequest,
};
use fanfare_core::message::Draft;
use fanfare_core::presence::link::{Question, Report};
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Receipt;
use fanfare_core::shard::{RuleChange, Toll};
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::topics::{TopicCommand, TopicRow};

/// What a shard's replica tells or does, or who may know better.
pub type Read<T> = BoxFuture<'static, Result<T, ReadError>>;

/// A node's broker, as edges use it: its own or another node's.
pub trait Peer: Send + Sync + 'static {
    /// Opens a publish link. Drafts go in, verdicts come out; both are bounded. The end of the
    /// verdicts leaves all that is unanswered unknown. Dropping the sender half-closes: what was
    /// sent is still answered.
    fn publish(&self, drafts: mpsc::Receiver<PublishRequest>) -> mpsc::Receiver<PublishAnswer>;

    /// Opens a delivery link. Its end ends all attachments on it.
    fn deliver(
        &self,
        edge: NodeId,
        messages: mpsc::Receiver<EdgeMessage>,
    ) -> mpsc::Receiver<LeaderMessage>;

    /// Opens a presence link. Its end is that of all that was claimed on it.
    fn presence(
        &self,
        _edge: NodeId,
        _reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<Question> {
        mpsc::channel(1).1
    }

    /// Who is in a topic, as the leader of its `$members` knows, once a majority has confirmed that it leads.
    fn members(&self, _shard: ShardId, _query: MemberQuery) -> Read<MemberList> {
        Box::pin(std::future::ready(Err(ReadError::Reroute(
            Redirect::default(),
        ))))
    }

    /// The resume answer of subscribers to topics of one shard, confirmed by a majority (C21–C23).
    /// Waits up to `wait_ms` for a `min_position`. One result for each request, in order.
    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>>;

    /// The same for one subscriber, at once, if this node alone can say it.
    fn look(&self, _shard: ShardId, _request: &ResumeRequest) -> Option<Resumed> {
        None
    }

    /// Places a message of an ephemeral topic at once, if this node leads the topic's shard and nothing is in the way.
    /// `None`: send it over a publish link, which also says why not.
    fn place(&self, _shard: ShardId, _draft: &Draft) -> Option<Receipt> {
        None
    }

    /// A page of history: of any replica up to what it has applied, or of the leader.
    fn page(&self, request: PageRequest) -> Read<Page>;

    /// Who leads the shard, as this node's replica sees it.
    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect>;

    /// Creates, deletes or describes topics of one shard, on its leader.
    fn topics(&self, shard: ShardId, command: TopicCommand) -> Read<Vec<TopicRow>>;

    /// What a change of rules would do to topics of one shard, as its leader knows.
    fn weigh(&self, shard: ShardId, change: RuleChange) -> Read<Toll>;
}

/// Finds the peer of a node: the local broker for this node's id, a channel for others. `None` if
/// the view has no such node.
pub trait Peers: Send + Sync + 'static {
    fn peer(&self, node: NodeId) -> Option<Arc<dyn Peer>>;
}
