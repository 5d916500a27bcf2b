//! Serves the local broker's links and reads to the edges of other nodes.

use std::future::ready;
use std::sync::Arc;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{EdgeMessage, PageRequest, PublishRequest, ResumeRequest};
use fanfare_core::pattern_link::{FollowUpdate, Followed, Matched, SingleEvent};
use fanfare_core::presence::link::Report;
use futures_util::stream::{AbortHandle, Abortable, BoxStream};
use futures_util::{Stream, StreamExt as _, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming};

use crate::batch::{batches, gathered, send_all};
use crate::convert::content::MetaCache;
use crate::convert::link::request;
use crate::convert::shard_topics::weigh;
use crate::convert::wire::Wire as _;
use crate::convert::{pattern, required};
use crate::identity::{Check, Local};
use crate::pb::peer as pb;
use crate::pb::peer::bulk_server::Bulk;
use crate::pb::peer::peer_server::Peer as Links;
use crate::peer::Peer;

use super::call::Rpc;

/// The capacity of the queue between a delivery link's connection and the broker.
const LINK_QUEUE: usize = 256;
/// The estimated size of a link message, excluding the topic messages in it.
const MESSAGE_OVERHEAD: u64 = 64;

#[derive(Clone)]
pub(super) struct PeerService {
    pub(super) local: Local,
    pub(super) peer: Arc<dyn Peer>,
    pub(super) tasks: TaskTracker,
}

impl PeerService {
    /// Checks that a call is for this node's current generation, and returns its sender and
    /// message.
    fn verify_call<T>(&self, call: Request<T>) -> Result<(NodeId, T), Status> {
        let checked = self.local.check(call.metadata(), Check::Exact);
        Ok((checked.map_err(|refused| *refused)?, call.into_inner()))
    }

    /// Runs a link: forwards incoming values to `into`, and responds with `outgoing`. The whole link
    /// closes if `incoming` ends without a half-close or a value cannot be decoded.
    fn link<T: Send + 'static, Out: 'static>(
        &self,
        incoming: impl Stream<Item = Result<Vec<T>, Status>> + Send + 'static,
        into: mpsc::Sender<T>,
        outgoing: impl Stream<Item = Out> + Send + 'static,
    ) -> Response<BoxStream<'static, Result<Out, Status>>> {
        let (link, broken) = AbortHandle::new_pair();
        let mut incoming = until_broken(incoming, link.clone()).boxed();
        self.tasks.spawn(async move {
            while let Some(batch) = incoming.next().await {
                if !send_all(&into, batch).await {
                    return link.abort();
                }
            }
        });
        Response::new(Abortable::new(outgoing, broken).map(Ok).boxed())
    }
}

/// Returns the incoming batches up to the first error, which closes the whole `link`.
fn until_broken<T>(
    incoming: impl Stream<Item = Result<Vec<T>, Status>>,
    link: AbortHandle,
) -> impl Stream<Item = Vec<T>> {
    incoming.scan(link, |link, batch| {
        let batch = batch.inspect_err(|status| {
            tracing::debug!(code = %status.code(), why = status.message(), "link broke");
            link.abort();
        });
        ready(batch.ok())
    })
}

#[tonic::async_trait]
impl Links for PeerService {
    type PublishStream = BoxStream<'static, Result<pb::Verdicts, Status>>;

    async fn publish(&self, call: Request<Streaming<pb::Drafts>>) -> Rpc<Self::PublishStream> {
        let (_, call) = self.verify_call(call)?;
        let incoming = call.map(|batch| {
            let pb::Drafts { drafts } = batch?;
            let mut metas = MetaCache::default();
            let drafts = drafts.into_iter().map(|raw| request(raw, &mut metas));
            drafts
                .collect::<Result<Vec<PublishRequest>, _>>()
                .map_err(Status::from)
        });
        let (link, broken) = AbortHandle::new_pair();
        let verdicts = self.peer.publish(until_broken(incoming, link).boxed());
        let out = gathered(verdicts).map(|batch| pb::Verdicts {
            verdicts: batch.into_iter().map(Into::into).collect(),
        });
        Ok(Response::new(Abortable::new(out, broken).map(Ok).boxed()))
    }

    type DeliverStream = BoxStream<'static, Result<pb::LeaderSays, Status>>;

    async fn deliver(&self, call: Request<Streaming<pb::EdgeSays>>) -> Rpc<Self::DeliverStream> {
        let (edge, call) = self.verify_call(call)?;
        let incoming = call.map(|batch| {
            let pb::EdgeSays { words } = batch?;
            let words = words.into_iter().map(EdgeMessage::try_from);
            words.collect::<Result<Vec<_>, _>>().map_err(Status::from)
        });
        let (messages, rx) = mpsc::channel(LINK_QUEUE);
        let out = self.peer.deliver(edge, rx).map(|batch| pb::LeaderSays {
            words: batch.into_iter().map(Into::into).collect(),
        });
        Ok(self.link(incoming, messages, out))
    }

    type FollowPatternsStream = BoxStream<'static, Result<pb::FollowedEvents, Status>>;

    async fn follow_patterns(
        &self,
        call: Request<Streaming<pb::FollowUpdate>>,
    ) -> Rpc<Self::FollowPatternsStream> {
        let (_, call) = self.verify_call(call)?;
        let incoming = call.map(|update| Ok(vec![FollowUpdate::try_from(update?)?]));
        // Each update is already a batch.
        let (updates, rx) = mpsc::channel(1);
        let out = batches(self.peer.follow(rx), event_cost).map(|batch| pb::FollowedEvents {
            events: batch.to_wire(),
        });
        Ok(self.link(incoming, updates, out))
    }

    type FollowStream = BoxStream<'static, Result<pb::PatternEvents, Status>>;

    /// Serves the edge of an older release, which opens a link for each pattern.
    async fn follow(
        &self,
        call: Request<Streaming<pb::FollowRequests>>,
    ) -> Rpc<Self::FollowStream> {
        let (_, mut call) = self.verify_call(call)?;
        let opening = required(call.message().await?, "pattern")?;
        let opening = FollowUpdate::single(pattern(&opening.pattern, "pattern")?);
        let later = call.map(|batch| -> Result<Vec<FollowUpdate>, Status> {
            Ok(vec![FollowUpdate {
                shards: Vec::from_wire(batch?.shards)?,
                ..FollowUpdate::default()
            }])
        });
        let incoming = stream::iter([Ok(vec![opening])]).chain(later);
        let (updates, rx) = mpsc::channel(1);
        let out = batches(self.peer.follow(rx), event_cost).map(|batch| {
            let events = batch.into_iter().map(SingleEvent::from);
            pb::PatternEvents {
                events: events.map(Into::into).collect(),
            }
        });
        Ok(self.link(incoming, updates, out))
    }

    async fn heads(&self, call: Request<pb::HeadsRequest>) -> Rpc<pb::HeadsResponse> {
        let (_, pb::HeadsRequest { shards }) = self.verify_call(call)?;
        let results = self.peer.heads(Vec::from_wire(shards)?).await.to_wire();
        Ok(Response::new(pb::HeadsResponse { results }))
    }

    async fn deliveries(&self, call: Request<pb::DeliveryCalls>) -> Rpc<pb::DeliveryResults> {
        let (_, pb::DeliveryCalls { calls }) = self.verify_call(call)?;
        let results = self
            .peer
            .outbound_calls(Vec::from_wire(calls)?)
            .await
            .to_wire();
        Ok(Response::new(pb::DeliveryResults { results }))
    }

    type PresenceStream = BoxStream<'static, Result<pb::PresenceQuestion, Status>>;

    async fn presence(
        &self,
        call: Request<Streaming<pb::PresenceReport>>,
    ) -> Rpc<Self::PresenceStream> {
        let (edge, call) = self.verify_call(call)?;
        let incoming = call.map(|report| Ok(vec![Report::try_from(report?)?]));
        // Each report is already a batch.
        let (reports, rx) = mpsc::channel(1);
        let questions = ReceiverStream::new(self.peer.presence(edge, rx));
        Ok(self.link(incoming, reports, questions.map(Into::into)))
    }

    async fn list_members(&self, call: Request<pb::MembersRequest>) -> Rpc<pb::MembersAnswer> {
        let (_, call) = self.verify_call(call)?;
        let (shard, query) = call.try_into()?;
        Ok(Response::new(self.peer.members(shard, query).await.into()))
    }

    async fn stand(&self, call: Request<pb::StandRequests>) -> Rpc<pb::Standings> {
        let (_, call) = self.verify_call(call)?;
        let pb::StandRequests {
            shard,
            requests,
            wait_ms,
        } = call;
        let requests = requests.into_iter().map(ResumeRequest::try_from);
        let requests = requests.collect::<Result<Vec<_>, _>>()?;
        let results = self
            .peer
            .resume_from(ShardId(shard), requests, wait_ms)
            .await;
        let results = results.into_iter().map(Into::into).collect();
        Ok(Response::new(pb::Standings { results }))
    }

    async fn saturation(
        &self,
        call: Request<pb::SaturationRequest>,
    ) -> Rpc<pb::SaturationResponse> {
        self.verify_call(call)?;
        let saturation = self.peer.saturation().await;
        let saturation = saturation.ok_or_else(|| Status::unavailable("the node is starting"))?;
        Ok(Response::new(saturation.to_wire()))
    }

    async fn leader(&self, call: Request<pb::LeaderRequest>) -> Rpc<pb::Redirect> {
        let (_, pb::LeaderRequest { shard }) = self.verify_call(call)?;
        Ok(Response::new(self.peer.leader(ShardId(shard)).await.into()))
    }

    async fn topics(&self, call: Request<pb::TopicsRequest>) -> Rpc<pb::TopicsAnswer> {
        let (_, call) = self.verify_call(call)?;
        let (shard, command) = call.try_into()?;
        Ok(Response::new(self.peer.topics(shard, command).await.into()))
    }

    async fn delete_messages(&self, call: Request<pb::DeletionRequest>) -> Rpc<pb::DeletionAnswer> {
        let (_, call) = self.verify_call(call)?;
        let (shard, deletion) = call.try_into()?;
        let deleted = self.peer.delete_messages(shard, deletion).await;
        Ok(Response::new(deleted.into()))
    }

    async fn weigh(&self, call: Request<pb::WeighRequest>) -> Rpc<pb::WeighAnswer> {
        let (_, call) = self.verify_call(call)?;
        let (shard, change) = weigh(call)?;
        Ok(Response::new(self.peer.preview(shard, change).await.into()))
    }

    async fn erase(&self, call: Request<pb::EraseRequest>) -> Rpc<pb::EraseResponse> {
        let (_, call) = self.verify_call(call)?;
        let (shard, request) = call.try_into()?;
        Ok(Response::new(self.peer.erase(shard, request).await.into()))
    }

    async fn usage(&self, call: Request<pb::UsageRequest>) -> Rpc<pb::UsageResponse> {
        let (_, call) = self.verify_call(call)?;
        let (shard, request) = call.try_into()?;
        Ok(Response::new(self.peer.usage(shard, request).await.into()))
    }
}

fn event_cost(event: &Followed) -> u64 {
    let (items, numbers) = match event {
        Followed::Run(run) => {
            let matches: usize = run.matches.values().map(Vec::len).sum();
            let items: u64 = run.items.iter().map(Matched::cost).sum();
            (items, matches + run.skipped.len())
        }
        Followed::Erased { patterns, .. } => (0, patterns.len()),
        Followed::Start { .. } | Followed::Ended { .. } => (0, 0),
    };
    MESSAGE_OVERHEAD + items + (numbers * size_of::<u64>()) as u64
}

#[tonic::async_trait]
impl Bulk for PeerService {
    async fn matching(&self, call: Request<pb::MatchRequest>) -> Rpc<pb::MatchResponse> {
        let (_, call) = self.verify_call(call)?;
        Ok(Response::new(
            self.peer.matching(call.try_into()?).await.into(),
        ))
    }

    async fn page(&self, call: Request<pb::PageRequest>) -> Rpc<pb::PageAnswer> {
        let (_, call) = self.verify_call(call)?;
        let request = PageRequest::try_from(call)?;
        Ok(Response::new(self.peer.page(request).await.into()))
    }

    async fn state(&self, call: Request<pb::StateRequest>) -> Rpc<pb::StateAnswer> {
        let (_, call) = self.verify_call(call)?;
        let (shard, request) = call.try_into()?;
        Ok(Response::new(self.peer.state(shard, request).await.into()))
    }
}
