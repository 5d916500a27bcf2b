//! Admin requests about the history files. Each goes to one particular storage node.

use fanfare_rpc::client::PublicClient;
use fanfare_rpc::received::NodeOverview;
use fanfare_rpc::storage::ScrubStatus;
use fanfare_types::id::ShardId;

use crate::admin::Admin;
use crate::server_error::AdminError;

impl Admin {
    /// Requests a scrub of all replicas on a storage node, and returns at once. The scrub is done
    /// when [`scrub_status`](Self::scrub_status) has the same `generation`, and a `finished` of at
    /// least this response's `requested`. If the generation has changed, request it again.
    pub async fn start_scrub(&self, node: &NodeOverview) -> Result<ScrubStatus, AdminError> {
        let call = async |client: PublicClient| client.start_scrub().await;
        self.call_node("its", &node.addresses.grpc, call).await
    }

    /// Returns the progress of the scrubs that were requested from a storage node.
    pub async fn scrub_status(&self, node: &NodeOverview) -> Result<ScrubStatus, AdminError> {
        let call = async |client: PublicClient| client.scrub_status().await;
        self.call_node("its", &node.addresses.grpc, call).await
    }

    /// Puts a storage node's lower history budget into effect, which permanently trims stored
    /// messages. `bytes` must be its `unconfirmed_budget_bytes`.
    pub async fn confirm_budget(&self, node: &NodeOverview, bytes: u64) -> Result<(), AdminError> {
        let call = async |client: PublicClient| client.confirm_budget(bytes).await;
        self.call_node("its", &node.addresses.grpc, call).await
    }

    /// Permanently gives up the messages of a shard that no replica can read, and returns the
    /// number of affected topics. Their readers get a `data_loss` gap. The request is refused
    /// unless `leader` leads the shard and every replica reports damage.
    pub async fn accept_damage(
        &self,
        leader: &NodeOverview,
        shard: ShardId,
    ) -> Result<u64, AdminError> {
        let call = async |client: PublicClient| client.accept_damage(shard).await;
        self.call_node("the leader's", &leader.addresses.grpc, call)
            .await
    }
}
