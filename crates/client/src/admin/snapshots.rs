//! The calls with which `fanfare snapshot` copies and restores a cluster. They are not covered by the
//! compatibility promise.

use fanfare_rpc::snapshots::{
    Chunk, FinishedSnapshot, LoadRequest, LoadStatus, LostShards, PinRequest, PinStatus,
    ReadRequest, RecreateRequest, ReleaseRequest, ShardSources, SnapshotStart, StoredView,
};
use fanfare_types::id::ShardId;

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;

#[doc(hidden)]
impl Admin {
    pub async fn begin_snapshot(&self) -> Result<SnapshotStart, AdminError> {
        let call = self.call_with_retries(async |client| client.begin_snapshot().await);
        call.await.map_err(explain_older_node)
    }

    pub async fn locate_shard(&self, shard: ShardId) -> Result<ShardSources, AdminError> {
        self.call_with_retries(async |client| client.locate_shard(shard).await)
            .await
    }

    pub async fn pin_shard(&self, request: PinRequest) -> Result<PinStatus, AdminError> {
        self.call_with_retries(async |client| client.pin_shard(request).await)
            .await
    }

    pub async fn read_pin(&self, request: ReadRequest) -> Result<Chunk, AdminError> {
        self.call_with_retries(async |client| client.read_pin(request).await)
            .await
    }

    pub async fn release_pin(&self, request: ReleaseRequest) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.release_pin(request).await)
            .await
    }

    pub async fn read_view(&self) -> Result<StoredView, AdminError> {
        self.call_with_retries(async |client| client.read_view().await)
            .await
    }

    pub async fn finish_snapshot(&self, snapshot: &FinishedSnapshot) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.finish_snapshot(snapshot.clone()).await)
            .await
    }

    pub async fn recreate_shards(
        &self,
        request: &RecreateRequest,
    ) -> Result<LostShards, AdminError> {
        let call =
            self.call_with_retries(async |client| client.recreate_shards(request.clone()).await);
        call.await.map_err(explain_older_node)
    }

    pub async fn load_shard(&self, request: &LoadRequest) -> Result<LoadStatus, AdminError> {
        let call = self.call_with_retries(async |client| client.load_shard(request.clone()).await);
        call.await.map_err(explain_older_node)
    }
}
