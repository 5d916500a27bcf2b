//! The gRPC client for another node's broker.

use std::time::Duration;

use fanfare_core::admission::Saturation;
use fanfare_core::code::{Code, Outcome};
use fanfare_core::erasure::{EraseRequest, EraseStep};
use fanfare_core::gap::{Page, Resumed};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishReply, PublishRequest, ReadError, Redirect,
    ResumeRequest,
};
use fanfare_core::outbound::call::Call;
use fanfare_core::pattern_link::{
    FollowUpdate, Followed, MatchRequest, Matches, ShardPlace, needs_upgrade,
};
use fanfare_core::presence::link::{ClaimRequest, Report};
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Refusal;
use fanfare_core::shard::RuleReport;
use fanfare_core::state::{State, StateRequest};
use fanfare_core::usage::{UsageRequest, UsageStep};
use futures_util::future::{BoxFuture, FutureExt as _, join};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status};

use crate::batch::Batches;
use crate::convert::Malformed;
use crate::convert::shard_topics::weigh_to_pb;
use crate::convert::wire::Wire as _;
use crate::pb::peer as pb;
use crate::peer::{Peer, Read, Replies, no_known_leader};
use crate::topics::{Deletion, Preview, TopicCommand, TopicRow};

use super::failure::{Failure, or_if_unknown};
use super::link::{self, LINK_QUEUE};
use super::pattern_link;
use super::remote::Remote;

/// A node needs about this long to measure its saturation. The call takes no less if the node is of an
/// older release, so that its caller may ask in a loop.
const MEASURING_TIME: Duration = Duration::from_millis(25);

impl Remote {
    /// Makes a unary call with `send`, and waits at most `within` for its response.
    async fn call<Body, Raw, Sent>(
        &self,
        body: Body,
        within: Duration,
        send: impl FnOnce(Self, Request<Body>) -> Sent,
    ) -> Result<Raw, Failure>
    where
        Sent: Future<Output = Result<Response<Raw>, Status>>,
    {
        let request = self.request_with_timeout(body, within)?;
        self.await_response(within, send(self.clone(), request))
            .await
    }

    /// Sends a read and decodes its response. A transport failure becomes a redirect, because
    /// another node may be able to serve the read.
    fn read<Body: Send + 'static, Raw, T, Sent>(
        &self,
        what: &'static str,
        body: Body,
        send: impl FnOnce(Self, Request<Body>) -> Sent + Send + 'static,
    ) -> Read<T>
    where
        Sent: Future<Output = Result<Response<Raw>, Status>> + Send,
        Result<T, ReadError>: TryFrom<Raw, Error = Malformed>,
    {
        let (remote, within) = (self.clone(), self.dialer.settings.long_timeout);
        Box::pin(async move {
            let raw = remote.call(body, within, send).await;
            let response = raw.and_then(|raw| Ok(raw.try_into()?));
            response.unwrap_or_else(|failure| {
                remote.log(what, &failure);
                Err(no_known_leader())
            })
        })
    }

    /// Returns `count` results, with redirects for those that a call did not return.
    fn or_redirects<T>(
        &self,
        what: &'static str,
        response: Result<Vec<Result<T, ReadError>>, Failure>,
        count: usize,
    ) -> Vec<Result<T, ReadError>> {
        let response = response.inspect_err(|failure| self.log(what, failure));
        let mut results = response.unwrap_or_default();
        results.resize_with(count, || Err(no_known_leader()));
        results
    }

    fn log(&self, what: &'static str, failure: &Failure) {
        tracing::debug!(node = %self.node, what, %failure, "a node did not respond");
    }
}

impl Peer for Remote {
    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
        link::publish(self.clone(), drafts)
    }

    /// The receiver takes the edge's ID from the call's header.
    fn deliver(
        &self,
        _edge: NodeId,
        messages: mpsc::Receiver<EdgeMessage>,
    ) -> Batches<LeaderMessage> {
        link::deliver(self.clone(), messages)
    }

    fn presence(
        &self,
        _edge: NodeId,
        reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<ClaimRequest> {
        let (questions, rx) = mpsc::channel(LINK_QUEUE);
        let tasks = self.dialer.tasks.without_panic_handler();
        tasks.spawn(link::presence(self.clone(), reports, questions));
        rx
    }

    fn members(&self, shard: ShardId, query: MemberQuery) -> Read<MemberList> {
        let send = async |to: Self, call| to.links().list_members(call).await;
        self.read("members", pb::MembersRequest::from((shard, query)), send)
    }

    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        let remote = self.clone();
        async move {
            let count = requests.len();
            // The caller decides when to ask another node. A failure would make it ask this one again.
            let within =
                remote.dialer.settings.long_timeout + Duration::from_millis(wait_ms.into());
            let call_result = async {
                let call = pb::StandRequests {
                    shard: shard.0,
                    requests: requests.into_iter().map(Into::into).collect(),
                    wait_ms,
                };
                let call = remote.request_with_timeout(call, within)?;
                let response = remote
                    .await_response(within, remote.links().stand(call))
                    .await?;
                let results = response.results.into_iter().map(Result::try_from);
                let results = results.collect::<Result<Vec<_>, Malformed>>()?;
                match results.len() == count {
                    true => Ok(results),
                    false => Err(Failure::NoAnswer(
                        "the number of results does not match the number of \
                                                    requests"
                            .to_owned(),
                    )),
                }
            };
            call_result.await.unwrap_or_else(|failure: Failure| {
                remote.log("stand", &failure);
                vec![Err(no_known_leader()); count]
            })
        }
        .boxed()
    }

    fn page(&self, request: PageRequest) -> Read<Page> {
        let send = async |to: Self, call| to.bulk().page(call).await;
        self.read("page", pb::PageRequest::from(request), send)
    }

    fn state(&self, shard: ShardId, request: StateRequest) -> Read<State> {
        let send = async |to: Self, call| to.bulk().state(call).await;
        self.read("state", pb::StateRequest::from((shard, request)), send)
    }

    fn follow(&self, updates: mpsc::Receiver<FollowUpdate>) -> mpsc::Receiver<Followed> {
        // A run can have a whole log entry, so the queue is short.
        let (to_edge, rx) = mpsc::channel(16);
        let tasks = self.dialer.tasks.without_panic_handler();
        tasks.spawn(pattern_link::follow(self.clone(), updates, to_edge));
        rx
    }

    fn matching(&self, request: MatchRequest) -> Read<Matches> {
        let send = async |to: Self, call| {
            let refused = Err::<Matches, _>(ReadError::Refused(needs_upgrade()));
            or_if_unknown(to.bulk().matching(call).await, || refused.into())
        };
        self.read("matching", pb::MatchRequest::from(request), send)
    }

    fn heads(
        &self,
        shards: Vec<ShardId>,
    ) -> BoxFuture<'static, Vec<Result<ShardPlace, ReadError>>> {
        let (remote, within) = (self.clone(), self.dialer.settings.short_timeout);
        let (count, shards) = (shards.len(), shards.to_wire());
        let send = async move |to: Self, call| {
            let refused = Err::<ShardPlace, _>(ReadError::Refused(needs_upgrade()));
            or_if_unknown(to.links().heads(call).await, || pb::HeadsResponse {
                results: vec![refused.into(); count],
            })
        };
        Box::pin(async move {
            let raw = remote.call(pb::HeadsRequest { shards }, within, send).await;
            let heads = raw.and_then(|raw| Ok(Vec::from_wire(raw.results)?));
            remote.or_redirects("heads", heads, count)
        })
    }

    fn outbound_calls(&self, calls: Vec<(ShardId, Call)>) -> Replies {
        let (remote, within) = (self.clone(), self.dialer.settings.long_timeout);
        let (count, calls) = (calls.len(), calls.to_wire());
        Box::pin(async move {
            let send = async |to: Self, call| to.links().deliveries(call).await;
            let raw = remote.call(pb::DeliveryCalls { calls }, within, send).await;
            let results = raw.and_then(|raw| Ok(Vec::from_wire(raw.results)?));
            remote.or_redirects("deliveries", results, count)
        })
    }

    fn saturation(&self) -> BoxFuture<'static, Option<Saturation>> {
        let (remote, within) = (self.clone(), self.dialer.settings.short_timeout);
        let send = async |to: Self, call| {
            let unknown = || Saturation::UNKNOWN.to_wire();
            or_if_unknown(to.links().saturation(call).await, unknown)
        };
        Box::pin(async move {
            let call = remote.call(pb::SaturationRequest {}, within, send);
            let (raw, ()) = join(call, tokio::time::sleep(MEASURING_TIME)).await;
            let response = raw.and_then(|raw| Ok(Saturation::from_wire(raw)?));
            response
                .inspect_err(|failure| remote.log("saturation", failure))
                .ok()
        })
    }

    fn leader(&self, ShardId(shard): ShardId) -> BoxFuture<'static, Redirect> {
        let (remote, within) = (self.clone(), self.dialer.settings.short_timeout);
        async move {
            let send = async |to: Self, call| to.links().leader(call).await;
            let raw = remote.call(pb::LeaderRequest { shard }, within, send).await;
            let response = raw.and_then(|raw| Ok(raw.try_into()?));
            response.unwrap_or_else(|failure| {
                remote.log("leader", &failure);
                Redirect::default()
            })
        }
        .boxed()
    }

    fn topics(&self, shard: ShardId, command: TopicCommand) -> Read<Vec<TopicRow>> {
        let (remote, within) = (self.clone(), self.dialer.settings.long_timeout);
        let changes = match command {
            TopicCommand::Create { .. }
            | TopicCommand::SetOwn { .. }
            | TopicCommand::Trim { .. }
            | TopicCommand::Delete { .. } => true,
            TopicCommand::Get { .. }
            | TopicCommand::List { .. }
            | TopicCommand::DeleteForgotten { .. }
            | TopicCommand::KeepOpen { .. } => false,
        };
        async move {
            let send = async |to: Self, call| to.links().topics(call).await;
            let raw = remote.call((shard, command).into(), within, send).await;
            let response = raw.and_then(|raw| Ok(raw.try_into()?));
            response.unwrap_or_else(|failure| {
                remote.log("topics", &failure);
                Err(match changes && !failure.is_definite() {
                    true => outcome_unknown(),
                    false => no_known_leader(),
                })
            })
        }
        .boxed()
    }

    fn delete_messages(&self, shard: ShardId, deletion: Deletion) -> Read<u64> {
        let (remote, within) = (self.clone(), self.dialer.settings.long_timeout);
        async move {
            let send = async |to: Self, call| to.links().delete_messages(call).await;
            let raw = remote.call((shard, deletion).into(), within, send).await;
            let response = raw.and_then(|raw| Ok(raw.try_into()?));
            response.unwrap_or_else(|failure| {
                remote.log("delete_messages", &failure);
                Err(match failure.is_definite() {
                    true => no_known_leader(),
                    false => outcome_unknown(),
                })
            })
        }
        .boxed()
    }

    fn erase(&self, shard: ShardId, request: EraseRequest) -> Read<EraseStep> {
        let send = async |to: Self, call| to.links().erase(call).await;
        self.read("erase", pb::EraseRequest::from((shard, request)), send)
    }

    fn preview(&self, shard: ShardId, change: Preview) -> Read<RuleReport> {
        let send = async |to: Self, call| to.links().weigh(call).await;
        self.read("weigh", weigh_to_pb(shard, &change), send)
    }

    fn usage(&self, shard: ShardId, request: UsageRequest) -> Read<UsageStep> {
        let send = async |to: Self, call| {
            let why = "a shard's leader is too old to measure usage: upgrade every node";
            let refusal = Refusal::new(Code::NotReady, why);
            let refused = Err::<UsageStep, _>(ReadError::Refused(refusal));
            or_if_unknown(to.links().usage(call).await, || refused.into())
        };
        self.read("usage", pb::UsageRequest::from((shard, request)), send)
    }
}

/// Returns the error for a change that the leader may have received.
fn outcome_unknown() -> ReadError {
    ReadError::Refused(Refusal {
        outcome: Outcome::Unknown,
        ..Refusal::new(Code::OutcomeUnknown, "the shard's leader did not respond")
    })
}
