//! Responds for this node's replicas to the requests of a snapshot, which any node passes on.

use fanfare_broker::PinError;
use fanfare_core::id::ShardId;
use fanfare_rpc::inspect::NodeResponse;
use fanfare_rpc::snapshots::{PinRequest, ReadRequest, ReleaseRequest};

use super::RoleAdmin;

fn no_replicas() -> NodeResponse {
    NodeResponse::PinFailed("it is an edge node".to_owned())
}

fn failed(error: PinError) -> NodeResponse {
    match error {
        PinError::Unavailable(why) => NodeResponse::Failed(why),
        PinError::Failed(why) => NodeResponse::PinFailed(why),
    }
}

impl RoleAdmin {
    pub(super) async fn confirm_shard(&self, shard: ShardId) -> NodeResponse {
        let Self::Storage(storage) = self else {
            return no_replicas();
        };
        match storage.broker.confirm_commit(shard).await {
            Some(commit) => NodeResponse::Commit(commit),
            None => NodeResponse::Failed("it does not lead the shard".to_owned()),
        }
    }

    pub(super) async fn pin(&self, request: PinRequest) -> NodeResponse {
        let Self::Storage(storage) = self else {
            return no_replicas();
        };
        let pinned = storage.broker.pin(request).await;
        pinned.map_or_else(failed, NodeResponse::Pinned)
    }

    pub(super) async fn read_pin(&self, request: ReadRequest) -> NodeResponse {
        let Self::Storage(storage) = self else {
            return no_replicas();
        };
        let read = storage.broker.read_pin(request).await;
        read.map_or_else(failed, NodeResponse::Chunk)
    }

    pub(super) fn release_pin(&self, request: ReleaseRequest) -> NodeResponse {
        if let Self::Storage(storage) = self {
            storage.broker.release_pin(request);
        }
        NodeResponse::Done
    }
}
