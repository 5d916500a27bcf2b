//! Tracks which generation of each node to call.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::id::{Generation, NodeId};
use parking_lot::Mutex;

use crate::identity::{Local, Misdirected, Reason};

/// One generation of a node at one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct At {
    pub node: NodeId,
    pub generation: Generation,
    /// The `HOST:PORT` of its peer listener.
    pub address: String,
}

/// Generations newer than those in the view, as nodes have reported them when refusing a call.
///
/// A restart is not recorded while the metadata group has no leader, but the node may still lead
/// shards.
#[derive(Clone, Debug, Default)]
pub(super) struct Generations(Arc<Mutex<BTreeMap<NodeId, Generation>>>);

impl Generations {
    /// Records the generation with which `node` refused a call.
    pub(super) fn record_refusal(&self, node: NodeId, refused: &Misdirected, local: &Local) {
        let own = local.identity.borrow().map(|own| own.cluster);
        let itself = own == Some(refused.cluster) && refused.node == node;
        if refused.reason != Reason::OtherGeneration || !itself {
            return;
        }
        let view = local.view.borrow().clone();
        let mut generations = self.0.lock();
        generations.insert(node, refused.generation);
        generations.retain(|node, reported| {
            let known = view.nodes.get(node);
            known.is_some_and(|known| known.generation < *reported)
        });
    }

    /// Returns the generation to call, given that the view has `known`.
    pub(super) fn latest(&self, node: NodeId, known: Generation) -> Generation {
        let reported = self.0.lock().get(&node).copied();
        reported.map_or(known, |reported| reported.max(known))
    }
}
