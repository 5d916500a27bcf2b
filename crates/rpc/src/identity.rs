//! Identity checks between nodes. Every call names its sender and receiver. A node refuses a call
//! that is not meant for it, and responds with its own identity.

use std::sync::Arc;

use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId};
use fanfare_core::injected::bug;
use fanfare_core::view::{NodeState, View};
use prost::Message as _;
use tokio::sync::watch;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};

use crate::convert::wire::{Wire as _, wire_names};
use crate::convert::{id_bytes, id128};
use crate::pb::peer as pb;

/// The versions of the protocol between nodes that this binary supports.
pub const PROTOCOL: std::ops::RangeInclusive<u32> = 1..=1;

/// The metadata key of a call's `Header`.
pub(crate) const HEADER: &str = "fanfare-peer-bin";
/// The metadata key of a refusal's `Misdirected`.
const REFUSED: &str = "fanfare-refused-bin";

/// A node's identity, from its marker file, with the generation of the current process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub generation: Generation,
    pub disk: DiskId,
}

/// This node's current identity and view.
#[derive(Clone, Debug)]
pub struct Local {
    /// `None` until the node is a member of a cluster.
    pub identity: watch::Receiver<Option<Identity>>,
    pub view: watch::Receiver<Arc<View>>,
}

/// The reason why a node refused a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The receiver is not a member of a cluster yet.
    NoIdentity,
    /// The call has no valid identity header.
    BadHeader,
    OtherCluster,
    OtherNode,
    /// The call is for an earlier or later generation of the receiver.
    OtherGeneration,
    /// The receiver's view does not have the sender, or has a different disk for it.
    SenderUnknown,
    /// The receiver knows a later generation of the sender.
    SenderOld,
    /// The nodes have no protocol version in common.
    Protocol,
}

/// A call that was refused before processing, and so had no effect. It identifies the node that
/// responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("refused ({reason:?}) by node {node}, generation {generation}, of cluster {cluster}")]
pub struct Misdirected {
    pub reason: Reason,
    pub cluster: ClusterId,
    pub node: NodeId,
    pub generation: Generation,
    /// The version of the receiver's view.
    pub view: u64,
}

/// How strictly generations are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    /// The call must name this node's current generation.
    Exact,
    /// For calls between replicas. Either side may have restarted without the other knowing,
    /// because a cold start of all nodes would otherwise deadlock. The disk must still match.
    Raft,
}

impl Local {
    /// Returns the header for a call to `to`, or `None` while this node has no identity.
    pub(crate) fn header(&self, to: NodeId, generation: Generation) -> Option<BinaryMetadataValue> {
        let Identity {
            cluster,
            node,
            generation: own,
            disk,
        } = (*self.identity.borrow())?;
        let header = pb::Header {
            cluster: id_bytes(cluster.0),
            to: to.0,
            to_generation: generation.0,
            from: node.0,
            from_generation: own.0,
            disk: id_bytes(disk.0),
            protocol_min: *PROTOCOL.start(),
            protocol_max: *PROTOCOL.end(),
            view: self.view.borrow().version,
        };
        Some(BinaryMetadataValue::from_bytes(&header.encode_to_vec()))
    }

    /// Checks that a call is meant for this node, and returns its sender. The status is boxed
    /// because it is large and rare.
    pub(crate) fn check(
        &self,
        metadata: &MetadataMap,
        check: Check,
    ) -> Result<NodeId, Box<tonic::Status>> {
        let identity = *self.identity.borrow();
        let view = self.view.borrow().clone();
        verify_header(metadata, identity, &view, check).map_err(|reason| self.refuse(reason))
    }

    /// Builds the status for a refused call.
    pub(crate) fn refuse(&self, reason: Reason) -> Box<tonic::Status> {
        let own = self.identity.borrow().unwrap_or(Identity {
            cluster: ClusterId(0),
            node: NodeId(0),
            generation: Generation(0),
            disk: DiskId(0),
        });
        let refused = Misdirected {
            reason,
            cluster: own.cluster,
            node: own.node,
            generation: own.generation,
            view: self.view.borrow().version,
        };
        Box::new(refused.status())
    }
}

fn verify_header(
    metadata: &MetadataMap,
    identity: Option<Identity>,
    view: &View,
    check: Check,
) -> Result<NodeId, Reason> {
    let own = identity.ok_or(Reason::NoIdentity)?;
    let raw = metadata.get_bin(HEADER).ok_or(Reason::BadHeader)?;
    let bytes = raw.to_bytes().map_err(|_| Reason::BadHeader)?;
    let header = pb::Header::decode(bytes).map_err(|_| Reason::BadHeader)?;
    let pb::Header {
        cluster,
        to,
        to_generation,
        from,
        from_generation,
        disk,
        protocol_min,
        protocol_max,
        view: _,
    } = header;
    let id = |raw: &[u8]| id128(raw, "header").map_err(|_| Reason::BadHeader);
    if id(&cluster)? != own.cluster.0 {
        return Err(Reason::OtherCluster);
    }
    // Injected bug: accept a call that is meant for another node.
    if to != own.node.0 && !bug("B18") {
        return Err(Reason::OtherNode);
    }
    if protocol_max < *PROTOCOL.start() || protocol_min > *PROTOCOL.end() {
        return Err(Reason::Protocol);
    }
    let for_this_start = match check {
        Check::Exact => to_generation == own.generation.0,
        Check::Raft => to_generation <= own.generation.0,
    };
    if !for_this_start && !bug("B18") {
        return Err(Reason::OtherGeneration);
    }
    let from = NodeId(from);
    // Edge nodes are not in the view, and have no replicas.
    if from.is_edge() {
        return match check {
            Check::Exact => Ok(from),
            Check::Raft => Err(Reason::SenderUnknown),
        };
    }
    // Accept a node that joined after this view: if it leads, it is the only source of the newer
    // view. IDs are never reused, so even an old view is authoritative for all lower IDs.
    let later = matches!(check, Check::Raft) && from.0 >= view.next_node;
    if view.is_bootstrapped() && !later {
        let known = view
            .nodes
            .get(&from)
            .filter(|node| node.state != NodeState::Gone);
        let known = known.ok_or(Reason::SenderUnknown)?;
        if id(&disk)? != known.disk.0 {
            return Err(Reason::SenderUnknown);
        }
        if from_generation < known.generation.0 {
            return Err(Reason::SenderOld);
        }
    }
    Ok(from)
}

/// Adds the header to a call.
pub(crate) fn put_header(metadata: &mut MetadataMap, header: BinaryMetadataValue) {
    metadata.insert_bin(HEADER, header);
}

wire_names! {
    Reason = pb::misdirected::Reason {
        NoIdentity, BadHeader, SenderUnknown, SenderOld, Protocol;
        OtherCluster = Cluster, OtherNode = Node, OtherGeneration = Generation
    }
}

impl Misdirected {
    fn status(&self) -> tonic::Status {
        let Self {
            reason,
            cluster,
            node,
            generation,
            view,
        } = *self;
        let message = pb::Misdirected {
            reason: reason.to_wire(),
            cluster: id_bytes(cluster.0),
            node: node.0,
            generation: generation.0,
            protocol_min: *PROTOCOL.start(),
            protocol_max: *PROTOCOL.end(),
            view,
        };
        let mut status = tonic::Status::failed_precondition(self.to_string());
        let value = BinaryMetadataValue::from_bytes(&message.encode_to_vec());
        status.metadata_mut().insert_bin(REFUSED, value);
        status
    }

    /// Returns the refusal that a status carries, if any.
    pub(crate) fn from_status(status: &tonic::Status) -> Option<Self> {
        let raw = status.metadata().get_bin(REFUSED)?.to_bytes().ok()?;
        let pb::Misdirected {
            reason,
            cluster,
            node,
            generation,
            protocol_min: _,
            protocol_max: _,
            view,
        } = pb::Misdirected::decode(raw).ok()?;
        let reason = match reason {
            0 => Reason::BadHeader,
            given => Reason::from_wire(given).ok()?,
        };
        Some(Self {
            reason,
            cluster: ClusterId(id128(&cluster, "cluster").ok()?),
            node: NodeId(node),
            generation: Generation(generation),
            view,
        })
    }
}

#[cfg(test)]
mod tests;
