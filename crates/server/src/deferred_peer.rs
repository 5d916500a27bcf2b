//! A stand-in for this node's broker, because connections and listeners are created before it.
//! Until the broker is set, reads are redirected and links close immediately.

use std::sync::{Arc, OnceLock};

use fanfare_core::admission::Saturation;
use fanfare_core::erasure::{EraseRequest, EraseStep};
use fanfare_core::gap::{Page, Resumed};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishReply, PublishRequest, ReadError, Redirect,
    ResumeRequest,
};
use fanfare_core::message::Draft;
use fanfare_core::outbound::call::Call;
use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, Matches, ShardPlace};
use fanfare_core::presence::link::{ClaimRequest, Report};
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Receipt;
use fanfare_core::shard::RuleReport;
use fanfare_core::state::{State, StateRequest};
use fanfare_core::usage::{UsageRequest, UsageStep};
use fanfare_rpc::batch::Batches;
use fanfare_rpc::peer::{Peer, Read, Replies, no_known_leader};
use fanfare_rpc::topics::{Deletion, Preview, TopicCommand, TopicRow};
use futures_util::future::{BoxFuture, FutureExt as _, ready};
use futures_util::stream::{self, StreamExt as _};
use tokio::sync::mpsc;

/// Forwards calls to this node's broker once it exists. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct DeferredPeer(Arc<OnceLock<Arc<dyn Peer>>>);

impl DeferredPeer {
    /// Forwards all further calls to `peer`. Only the first call of this method has an effect.
    pub(crate) fn set(&self, peer: Arc<dyn Peer>) {
        self.0.get_or_init(|| peer);
    }

    /// Opens a link to the broker, or returns one that is already closed.
    fn link<T>(&self, open: impl FnOnce(&dyn Peer) -> mpsc::Receiver<T>) -> mpsc::Receiver<T> {
        match self.0.get() {
            Some(peer) => open(&**peer),
            None => mpsc::channel(1).1,
        }
    }

    /// Like [`Self::link`], for a link that is a stream of batches.
    fn batches<T: Send + 'static>(&self, open: impl FnOnce(&dyn Peer) -> Batches<T>) -> Batches<T> {
        match self.0.get() {
            Some(peer) => open(&**peer),
            None => stream::empty().boxed(),
        }
    }

    /// Reads from the broker, or redirects the read.
    fn read<T: Send + 'static>(&self, read: impl FnOnce(&dyn Peer) -> Read<T>) -> Read<T> {
        match self.0.get() {
            Some(peer) => read(&**peer),
            None => ready(Err(no_known_leader())).boxed(),
        }
    }
}

impl Peer for DeferredPeer {
    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
        self.batches(|peer| peer.publish(drafts))
    }

    fn deliver(
        &self,
        edge: NodeId,
        messages: mpsc::Receiver<EdgeMessage>,
    ) -> Batches<LeaderMessage> {
        self.batches(|peer| peer.deliver(edge, messages))
    }

    fn presence(
        &self,
        edge: NodeId,
        reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<ClaimRequest> {
        self.link(|peer| peer.presence(edge, reports))
    }

    fn members(&self, shard: ShardId, query: MemberQuery) -> Read<MemberList> {
        self.read(|peer| peer.members(shard, query))
    }

    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        match self.0.get() {
            Some(peer) => peer.resume_from(shard, requests, wait_ms),
            None => ready(requests.iter().map(|_| Err(no_known_leader())).collect()).boxed(),
        }
    }

    fn try_resume(&self, shard: ShardId, request: &ResumeRequest) -> Option<Resumed> {
        self.0.get()?.try_resume(shard, request)
    }

    fn place(&self, shard: ShardId, draft: &Draft) -> Option<Receipt> {
        self.0.get()?.place(shard, draft)
    }

    fn page(&self, request: PageRequest) -> Read<Page> {
        self.read(|peer| peer.page(request))
    }

    fn state(&self, shard: ShardId, request: StateRequest) -> Read<State> {
        self.read(|peer| peer.state(shard, request))
    }

    fn follow(&self, updates: mpsc::Receiver<FollowUpdate>) -> mpsc::Receiver<Followed> {
        self.link(|peer| peer.follow(updates))
    }

    fn matching(&self, request: MatchRequest) -> Read<Matches> {
        self.read(|peer| peer.matching(request))
    }

    fn heads(
        &self,
        shards: Vec<ShardId>,
    ) -> BoxFuture<'static, Vec<Result<ShardPlace, ReadError>>> {
        match self.0.get() {
            Some(peer) => peer.heads(shards),
            None => ready(vec![Err(no_known_leader()); shards.len()]).boxed(),
        }
    }

    fn outbound_calls(&self, calls: Vec<(ShardId, Call)>) -> Replies {
        match self.0.get() {
            Some(peer) => peer.outbound_calls(calls),
            None => ready(vec![Err(no_known_leader()); calls.len()]).boxed(),
        }
    }

    fn saturation(&self) -> BoxFuture<'static, Option<Saturation>> {
        match self.0.get() {
            Some(peer) => peer.saturation(),
            None => ready(None).boxed(),
        }
    }

    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect> {
        match self.0.get() {
            Some(peer) => peer.leader(shard),
            None => ready(Redirect::default()).boxed(),
        }
    }

    fn topics(&self, shard: ShardId, command: TopicCommand) -> Read<Vec<TopicRow>> {
        self.read(|peer| peer.topics(shard, command))
    }

    fn delete_messages(&self, shard: ShardId, deletion: Deletion) -> Read<u64> {
        self.read(|peer| peer.delete_messages(shard, deletion))
    }

    fn erase(&self, shard: ShardId, request: EraseRequest) -> Read<EraseStep> {
        self.read(|peer| peer.erase(shard, request))
    }

    fn preview(&self, shard: ShardId, change: Preview) -> Read<RuleReport> {
        self.read(|peer| peer.preview(shard, change))
    }

    fn usage(&self, shard: ShardId, request: UsageRequest) -> Read<UsageStep> {
        self.read(|peer| peer.usage(shard, request))
    }
}
