//! The `fanfare.v1.ClusterAdmin` service.

use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::convert::cluster::dump_to_pb;
use crate::convert::repair::repair_request;
use crate::convert::roster::clients_request_from_pb;
use crate::convert::wire::Wire;
use crate::convert::{Malformed, topic};
use crate::keys::NewKey;
use crate::pb::v1 as pb;
use crate::pb::v1::cluster_admin_server::ClusterAdmin as Service;
use crate::public::{Caller, ClusterAdmin, ClusterChange, RepairRequest};
use crate::roster::{SessionsAsked, Target};
use crate::trace::TraceQuery;

use super::call::{Handler, Rpc, refused};

/// The maximum number of topics per `Sample` call.
const MAX_SAMPLES: usize = 10_000;

impl Handler<dyn ClusterAdmin> {
    async fn change<Raw>(
        &self,
        request: Request<Raw>,
        read: impl FnOnce(Raw) -> ClusterChange,
    ) -> Rpc<pb::NodeChange> {
        let change = |caller, change| self.service.change(caller, change);
        self.calls
            .respond(request, |raw| Ok(read(raw)), change)
            .await
    }

    async fn repair<Raw>(
        &self,
        request: Request<Raw>,
        read: impl FnOnce(Raw) -> Result<RepairRequest, Malformed>,
    ) -> Rpc<pb::RepairResponse> {
        let repair = |caller, wanted| self.service.repair(caller, wanted);
        self.calls.respond(request, read, repair).await
    }
}

fn removed(request: pb::RemoveNodeRequest) -> ClusterChange {
    let pb::RemoveNodeRequest {
        node,
        fewer_replicas,
        stay,
    } = request;
    match (fewer_replicas, stay) {
        (_, true) => ClusterChange::Stay { node },
        (true, false) => ClusterChange::RemoveNow { node },
        (false, false) => ClusterChange::Remove { node },
    }
}

fn trace_query(mut raw: pb::GetTraceRequest) -> Result<TraceQuery, Malformed> {
    raw.limit = match raw.limit {
        0 => TraceQuery::MAX_EVENTS,
        1..=TraceQuery::MAX_EVENTS => raw.limit,
        _ => return Err(Malformed::new("limit", "must be at most 1000")),
    };
    raw.try_into()
}

fn sampled(pb::SampleRequest { topics }: pb::SampleRequest) -> Result<Vec<TopicName>, Malformed> {
    if topics.len() > MAX_SAMPLES {
        return Err(Malformed::new(
            "topics",
            format!("can have at most {MAX_SAMPLES} topics"),
        ));
    }
    topics.iter().map(|name| topic(name, "topics")).collect()
}

#[tonic::async_trait]
impl Service for Handler<dyn ClusterAdmin> {
    async fn get_view(&self, request: Request<pb::GetViewRequest>) -> Rpc<pb::ClusterView> {
        let view = |caller, pb::GetViewRequest {}| self.service.view(caller);
        self.calls.respond(request, Ok, view).await
    }

    async fn get_own_view(&self, request: Request<pb::GetViewRequest>) -> Rpc<pb::ClusterView> {
        let view = |caller, pb::GetViewRequest {}| self.service.own_view(caller);
        self.calls.respond(request, Ok, view).await
    }

    type WatchViewStream = BoxStream<'static, Result<pb::ClusterView, Status>>;

    async fn watch_view(
        &self,
        request: Request<pb::WatchViewRequest>,
    ) -> Rpc<Self::WatchViewStream> {
        let watch = |caller: Caller, pb::WatchViewRequest {}| async move {
            let id = caller.request_id.clone();
            let statuses = ReceiverStream::new(self.service.watch_view(caller).await?);
            let views = statuses.map(move |status| status.map(Into::into).map_err(refused(&id)));
            Ok(views.boxed())
        };
        self.calls.respond(request, Ok, watch).await
    }

    async fn sample(&self, request: Request<pb::SampleRequest>) -> Rpc<pb::SampleResponse> {
        let sample = |caller, topics| self.service.sample(caller, topics);
        self.calls.respond(request, sampled, sample).await
    }

    async fn drain_node(&self, request: Request<pb::DrainNodeRequest>) -> Rpc<pb::NodeChange> {
        self.change(request, |pb::DrainNodeRequest { node }| {
            ClusterChange::Drain { node }
        })
        .await
    }

    async fn remove_node(&self, request: Request<pb::RemoveNodeRequest>) -> Rpc<pb::NodeChange> {
        self.change(request, removed).await
    }

    async fn replace_node(&self, request: Request<pb::ReplaceNodeRequest>) -> Rpc<pb::NodeChange> {
        let read = |pb::ReplaceNodeRequest { old, new }| ClusterChange::Replace { old, new };
        self.change(request, read).await
    }

    async fn transfer_shard(
        &self,
        request: Request<pb::TransferShardRequest>,
    ) -> Rpc<pb::TransferShardResponse> {
        let read = |pb::TransferShardRequest { shard, node }| {
            let shard = ShardId(shard);
            ClusterChange::Transfer { shard, node }
        };
        self.change(request, read).await?;
        Ok(Response::new(pb::TransferShardResponse {}))
    }

    async fn repair_shard(
        &self,
        request: Request<pb::RepairShardRequest>,
    ) -> Rpc<pb::RepairResponse> {
        let read = |wanted| {
            let pb::RepairShardRequest {
                shard,
                accept_data_loss,
                lost,
            } = wanted;
            repair_request(Some(shard), accept_data_loss, lost)
        };
        self.repair(request, read).await
    }

    async fn repair_metadata(
        &self,
        request: Request<pb::RepairMetadataRequest>,
    ) -> Rpc<pb::RepairResponse> {
        let read = |wanted| {
            let pb::RepairMetadataRequest {
                accept_data_loss,
                lost,
            } = wanted;
            repair_request(None, accept_data_loss, lost)
        };
        self.repair(request, read).await
    }

    async fn accept_damage(
        &self,
        request: Request<pb::AcceptDamageRequest>,
    ) -> Rpc<pb::AcceptDamageResponse> {
        let accept = |caller, pb::AcceptDamageRequest { shard }| {
            self.service.accept_damage(caller, ShardId(shard))
        };
        self.calls.respond(request, Ok, accept).await
    }

    async fn confirm_budget(
        &self,
        request: Request<pb::ConfirmBudgetRequest>,
    ) -> Rpc<pb::ConfirmBudgetResponse> {
        let confirm = |caller, pb::ConfirmBudgetRequest { bytes }| {
            let confirmed = self.service.confirm_budget(caller, bytes);
            async { confirmed.await.map(|()| pb::ConfirmBudgetResponse {}) }
        };
        self.calls.respond(request, Ok, confirm).await
    }

    async fn start_scrub(&self, request: Request<pb::StartScrubRequest>) -> Rpc<pb::ScrubStatus> {
        let start = |caller, pb::StartScrubRequest {}| self.service.start_scrub(caller);
        self.calls.respond(request, Ok, start).await
    }

    async fn get_scrub(&self, request: Request<pb::GetScrubRequest>) -> Rpc<pb::ScrubStatus> {
        let status = |caller, pb::GetScrubRequest {}| self.service.scrub_status(caller);
        self.calls.respond(request, Ok, status).await
    }

    async fn upgrade_cluster(
        &self,
        request: Request<pb::UpgradeClusterRequest>,
    ) -> Rpc<pb::UpgradeClusterResponse> {
        let upgrade = |caller, pb::UpgradeClusterRequest {}| self.service.upgrade(caller);
        self.calls.respond(request, Ok, upgrade).await
    }

    async fn list_sessions(
        &self,
        request: Request<pb::ListSessionsRequest>,
    ) -> Rpc<pb::ListSessionsResponse> {
        let sessions = |caller, wanted| self.service.sessions(caller, wanted);
        self.calls
            .respond(request, SessionsAsked::try_from, sessions)
            .await
    }

    async fn disconnect(
        &self,
        request: Request<pb::DisconnectRequest>,
    ) -> Rpc<pb::DisconnectResponse> {
        let disconnect = |caller, target| self.service.disconnect(caller, target);
        self.calls
            .respond(request, Target::try_from, disconnect)
            .await
    }

    async fn get_trace(&self, request: Request<pb::GetTraceRequest>) -> Rpc<pb::Trace> {
        let trace = |caller, query| self.service.trace(caller, query);
        self.calls.respond(request, trace_query, trace).await
    }

    async fn erase_trace(
        &self,
        request: Request<pb::EraseTraceRequest>,
    ) -> Rpc<pb::EraseTraceResponse> {
        let erase =
            |caller, pb::EraseTraceRequest { subject }| self.service.erase_trace(caller, subject);
        let unresponsive = self.calls.decode_and_handle(request, Ok, erase).await?;
        Ok(Response::new(pb::EraseTraceResponse { unresponsive }))
    }

    async fn list_clients(
        &self,
        request: Request<pb::ListClientsRequest>,
    ) -> Rpc<pb::ListClientsResponse> {
        let clients = |caller, (order, limit)| self.service.clients(caller, order, limit);
        self.calls
            .respond(request, clients_request_from_pb, clients)
            .await
    }

    async fn get_metrics(&self, request: Request<pb::GetMetricsRequest>) -> Rpc<pb::NodeMetrics> {
        let counts = |caller, pb::GetMetricsRequest {}| self.service.counts(caller);
        self.calls.respond(request, Ok, counts).await
    }

    async fn get_outbox(&self, request: Request<pb::GetOutboxRequest>) -> Rpc<pb::OutboxStatus> {
        let status = |caller, pb::GetOutboxRequest {}| self.service.outbox_status(caller);
        self.calls.respond(request, Ok, status).await
    }

    async fn create_key(
        &self,
        request: Request<pb::CreateKeyRequest>,
    ) -> Rpc<pb::CreateKeyResponse> {
        let create = |caller, wanted| self.service.create_key(caller, wanted);
        self.calls.respond(request, NewKey::try_from, create).await
    }

    async fn list_keys(&self, request: Request<pb::ListKeysRequest>) -> Rpc<pb::ListKeysResponse> {
        let keys = |caller, pb::ListKeysRequest {}| self.service.keys(caller);
        self.calls.respond(request, Ok, keys).await
    }

    async fn revoke_key(
        &self,
        request: Request<pb::RevokeKeyRequest>,
    ) -> Rpc<pb::RevokeKeyResponse> {
        let revoke = |caller, pb::RevokeKeyRequest { name }| self.service.revoke_key(caller, name);
        self.calls.decode_and_handle(request, Ok, revoke).await?;
        Ok(Response::new(pb::RevokeKeyResponse {}))
    }

    async fn revoke_subject(
        &self,
        request: Request<pb::RevokeSubjectRequest>,
    ) -> Rpc<pb::RevokeSubjectResponse> {
        let revoke = |caller, wanted| self.service.revoke_subject(caller, wanted);
        self.calls.respond(request, Wire::from_wire, revoke).await
    }

    async fn list_revocations(
        &self,
        request: Request<pb::ListRevocationsRequest>,
    ) -> Rpc<pb::ListRevocationsResponse> {
        let list = |caller, query| self.service.revocations(caller, query);
        self.calls.respond(request, Wire::from_wire, list).await
    }

    async fn lift_revocation(
        &self,
        request: Request<pb::LiftRevocationRequest>,
    ) -> Rpc<pb::LiftRevocationResponse> {
        let lift = |caller, pb::LiftRevocationRequest { subject }| {
            self.service.lift_revocation(caller, subject)
        };
        let lifted = self.calls.decode_and_handle(request, Ok, lift).await?;
        Ok(Response::new(pb::LiftRevocationResponse { lifted }))
    }

    type DumpShardStream = BoxStream<'static, Result<pb::TopicDump, Status>>;

    async fn dump_shard(
        &self,
        request: Request<pb::DumpShardRequest>,
    ) -> Rpc<Self::DumpShardStream> {
        let dump = |caller, pb::DumpShardRequest { shard }| {
            self.service.dump_shard(caller, ShardId(shard))
        };
        let dumps = self.calls.decode_and_handle(request, Ok, dump).await?;
        let parts = ReceiverStream::new(dumps)
            .flat_map(|dump| stream::iter(dump_to_pb(&dump).into_iter().map(Ok)));
        Ok(Response::new(parts.boxed()))
    }
}
