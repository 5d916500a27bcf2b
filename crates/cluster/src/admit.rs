//! Admits a node to a cluster that has been bootstrapped. The configuration decides whether a node
//! may join by itself. There are no join tokens.

use std::sync::Arc;

use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId};
use fanfare_core::level::ZONES;
use fanfare_core::view::{Command, Outcome, Refusal, View};
use fanfare_rpc::members::{Adopt, AdoptError, CallError, JoinError, NodeInfo, Stage};

use crate::shared::Shared;
use crate::{Admission, ClusterHandle, ProposeFailed};

/// The reason why a node was not admitted. It is always safe to call `admit` again.
#[derive(Debug, thiserror::Error)]
pub enum AdmitError {
    #[error("the node at {address} does not respond")]
    Silent { address: String, source: CallError },
    #[error("the node is a member of cluster {cluster}")]
    Taken { cluster: ClusterId },
    #[error("the node at {address} belongs to cluster `{found}`, and this one to `{name}`")]
    OtherCluster {
        address: String,
        found: String,
        name: String,
    },
    #[error("the node could not be recorded in the metadata")]
    Propose(#[from] ProposeFailed),
    #[error("the cluster refuses the node")]
    Refused(#[source] Refusal),
    #[error("the node did not accept this cluster")]
    Adopt(#[source] AdoptError),
    /// This node is not a member yet, or its cluster has not been bootstrapped.
    #[error("there is no cluster here")]
    NoCluster,
    #[error("this node is stopping")]
    Stopped,
}

impl ClusterHandle {
    /// Adds the empty node at `address` to the cluster, and returns its id. It starts as a learner
    /// in the metadata group. If it is already a member, this only returns its id.
    pub async fn admit(&self, address: &str) -> Result<NodeId, AdmitError> {
        self.shared().admit(address).await
    }
}

impl Shared {
    /// Handles a join request by admitting the node at the address in `info`, unless admission is
    /// closed.
    pub(crate) async fn join(&self, info: NodeInfo) -> Result<NodeId, JoinError> {
        if self.config.admission == Admission::Closed {
            return Err(JoinError::Closed);
        }
        match self.admit(&info.addresses.peer).await {
            Ok(node) => Ok(node),
            Err(AdmitError::Refused(refusal)) => Err(JoinError::Refused(refusal)),
            Err(error) => Err(JoinError::Later(crate::error::chain(&error))),
        }
    }

    async fn admit(&self, address: &str) -> Result<NodeId, AdmitError> {
        let own = self.member().ok_or(AdmitError::NoCluster)?.cluster;
        if !self.views.borrow().is_bootstrapped() {
            return Err(AdmitError::NoCluster);
        }
        let silent = |source| AdmitError::Silent {
            address: address.to_owned(),
            source,
        };
        let info = self.identify(address).await.map_err(silent)?;
        if self.is_foreign(&info) {
            return Err(AdmitError::OtherCluster {
                address: address.to_owned(),
                found: info.cluster_name,
                name: self.config.cluster.clone(),
            });
        }
        match info.stage {
            Stage::Member { cluster, node, .. } if cluster == own => return Ok(node),
            Stage::Member { cluster, .. } => return Err(AdmitError::Taken { cluster }),
            Stage::Empty => {}
        }
        let disk = self.disk_for(&info);
        let has_zones = self.views.borrow().level >= ZONES;
        let add = Command::AddNode {
            name: info.name,
            disk,
            level: info.level,
            addresses: info.addresses,
            zone: info.zone.filter(|_| has_zones),
        };
        let (version, node) = match self.propose(&add, self.config.times.propose).await? {
            Outcome::Added { version, node, .. } => (version, node),
            Outcome::Refused(refusal) => return Err(AdmitError::Refused(refusal)),
            Outcome::Done { .. } => return Err(AdmitError::Propose(ProposeFailed::Unknown)),
        };
        let view = self.view_of(version).await?;
        let adopt = Adopt {
            cluster: own,
            node,
            disk,
            view: View::clone(&view),
        };
        let adopted = self.adopted(address, adopt).await;
        adopted.map_err(AdmitError::Adopt)?;
        Ok(node)
    }

    /// Returns the disk id of an earlier, unfinished admission of this node, or else a new one.
    ///
    /// Another machine with the same name gets a new id and is therefore refused, because the first
    /// one may still be starting.
    fn disk_for(&self, info: &NodeInfo) -> DiskId {
        let view = self.newest_view();
        let begun = view.node_named(&info.name).filter(|node| {
            node.generation == Generation(0) && node.addresses.peer == info.addresses.peer
        });
        begun.map_or_else(|| DiskId(self.deps.rng.next_u128()), |node| node.disk)
    }

    async fn view_of(&self, version: u64) -> Result<Arc<View>, AdmitError> {
        let mut views = self.views.subscribe();
        tokio::select! {
            biased;
            () = self.deps.stop.cancelled() => Err(AdmitError::Stopped),
            view = views.wait_for(|view| view.version >= version) => {
                view.map(|view| Arc::clone(&view)).map_err(|_| AdmitError::Stopped)
            }
        }
    }
}
