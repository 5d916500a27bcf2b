//! Binds calls between nodes to TLS certificates. On a connection with a certificate, only calls
//! from the node that it names are accepted.

use std::fmt;
use std::sync::Arc;

use fanfare_core::id::NodeId;
use prost::Message as _;
use tonic::metadata::MetadataMap;

use crate::identity::{HEADER, Local, Reason};
use crate::pb::peer as pb;

/// Checks whether the other end of a connection has proven to be the node with a given name. A call
/// without a `Proof` arrived on a connection that does not authenticate nodes.
#[derive(Clone)]
pub struct Proof(pub Arc<dyn Fn(&str) -> bool + Send + Sync>);

impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proof(…)")
    }
}

impl Proof {
    /// Refuses a call whose sender is not the node that the connection authenticated. A node that
    /// is not in the view has only proven that it belongs to the cluster.
    pub(crate) fn check(&self, local: &Local, from: NodeId) -> Result<(), Box<tonic::Status>> {
        let view = local.view.borrow().clone();
        match view.nodes.get(&from) {
            Some(node) if !(self.0)(&node.name) => Err(local.refuse(Reason::SenderUnknown)),
            Some(_) | None => Ok(()),
        }
    }
}

impl Local {
    /// Returns a refusal if a call's header names a different sender than its connection has
    /// proven.
    pub fn reject_impostor<B: Default>(
        &self,
        headers: &http::HeaderMap,
        proof: &Proof,
    ) -> Option<http::Response<B>> {
        // A missing or invalid header is left for the services to reject.
        let header = headers.get(HEADER)?.clone();
        let only = http::HeaderMap::from_iter([(http::HeaderName::from_static(HEADER), header)]);
        let raw = MetadataMap::from_headers(only)
            .get_bin(HEADER)?
            .to_bytes()
            .ok()?;
        let from = pb::Header::decode(raw).ok()?.from;
        let refused = proof.check(self, NodeId(from)).err()?;
        Some(refused.into_http())
    }
}

#[cfg(test)]
mod tests;
