//! gRPC clients that are generated from the protos, independently of the product's own.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use fanfare_client::Connector;
use futures_util::TryFutureExt as _;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint};

use pb::cluster_admin_client::ClusterAdminClient;

/// The generated code of `fanfare.v1`.
#[expect(clippy::all, reason = "generated")]
pub mod pb {
    tonic::include_proto!("fanfare.v1");
}

/// The generated messages of Raft calls between nodes.
pub mod peer_pb {
    tonic::include_proto!("fanfare.peer.v1");
}

/// Every method of the public services, as `/SERVICE/METHOD`.
pub const METHODS: &[&str] = include!(concat!(env!("OUT_DIR"), "/methods.rs"));

/// Connects to a node's gRPC endpoint.
pub async fn channel(connector: &Arc<dyn Connector>, address: &str) -> Result<Channel> {
    let (connector, target) = (Arc::clone(connector), address.to_owned());
    let dial = tower::service_fn(move |_| connector.connect(&target).map_ok(TokioIo::new));
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let channel = endpoint.connect_with_connector(dial).await;
    channel.with_context(|| format!("connecting to {address}"))
}

/// Returns the cluster as a node sees it.
pub async fn view(connector: &Arc<dyn Connector>, address: &str) -> Result<pb::ClusterView> {
    let mut admin = ClusterAdminClient::new(channel(connector, address).await?);
    Ok(admin.get_view(pb::GetViewRequest {}).await?.into_inner())
}

/// Returns the name that the checker uses for a topic's class.
pub(crate) fn class_name(class: pb::Class) -> &'static str {
    match class {
        pb::Class::Durable | pb::Class::Unspecified => "durable",
        pb::Class::Ephemeral => "ephemeral",
    }
}
