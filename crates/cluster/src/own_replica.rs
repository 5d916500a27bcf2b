//! Finds a node's metadata replica, and verifies that the data directory is complete and belongs to
//! the node.

use std::path::Path;

use fanfare_consensus::{Identity, StoreMismatch};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::view::{Command, View};
use fanfare_host::Disk;

use crate::hint::{self, Hint};
use crate::shared::Shared;
use crate::{HintError, StartError, names, repair};

/// Checks that the data in `dir` belongs to the node `name` of `cluster`, as far as that is
/// possible without starting the node.
pub fn check_data(
    disk: &dyn Disk,
    dir: &Path,
    cluster: &str,
    name: &str,
) -> Result<(), StartError> {
    names::check(disk, dir, cluster)?;
    // Missing or unreadable files are left for startup to handle.
    let (Ok(marker), Ok(Some(hint))) = (Identity::read(disk, dir), Hint::read(disk, dir)) else {
        return Ok(());
    };
    match hint.view.cluster == marker.cluster {
        true => is_own(&hint.view, marker.node, dir, name),
        false => Ok(()),
    }
}

/// Fails if the data belongs to another node, or if the cluster has continued without this node.
fn is_own(view: &View, node: NodeId, dir: &Path, name: &str) -> Result<(), StartError> {
    let row = view.nodes.get(&node);
    if let Some(row) = row.filter(|row| row.name != name) {
        return Err(StartError::AnotherNode {
            dir: dir.to_owned(),
            name: name.to_owned(),
            found: row.name.clone(),
        });
    }
    match repair::eviction_reason(view, node) {
        Some(refusal) => Err(StartError::Refused(refusal)),
        None => Ok(()),
    }
}

impl Shared {
    /// Returns the marker, updated to the newest generation found in the directory, and the id of
    /// this node's metadata replica.
    ///
    /// Fails if the directory belongs to another node or is incomplete, or if the cluster has
    /// continued without this node.
    pub(crate) async fn own_replica(
        &self,
        mut marker: Identity,
        hint: Option<&Hint>,
    ) -> Result<(Identity, ReplicaId), StartError> {
        let dir = self.deps.dir.clone();
        if let Some(hint) = hint {
            is_own(&hint.view, marker.node, &dir, &self.config.name)?;
        }
        let store = self.deps.groups.store.clone();
        let known = match self.disk(move |_, _| store.check(&marker)).await {
            Err(StoreMismatch::Marker(error)) => return Err(error.into()),
            // The volume may just be mounted late, so do not report the data as lost.
            Err(why) => return Err(StartError::LogLost { dir, why }),
            Ok(known) => known,
        };
        let given = hint.and_then(|hint| hint.view.meta_on(marker.node));
        let replica = match (self.stored_meta(given).await?, hint) {
            // After a repair, the view assigns this node a newer replica, which may still be empty.
            (Some(replica), _) => given.map_or(replica, |given| given.max(replica)),
            (None, Some(hint)) if hint.begun && known.is_none() => {
                let dir = dir.join("log");
                return Err(self.lost(marker, StoreMismatch::LogGone { dir }).await);
            }
            (None, _) => given.ok_or_else(|| HintError::Unusable {
                path: hint::path(&dir),
            })?,
        };
        // A marker restored from a backup lacks the latest starts.
        marker.generation = marker.generation.max(known.unwrap_or_default());
        Ok((marker, replica))
    }

    /// Reports the missing disk to the cluster, and returns the error that stops the node.
    pub(crate) async fn lost(&self, marker: Identity, why: StoreMismatch) -> StartError {
        self.enter(marker);
        let lost = Command::MissDisk { node: marker.node };
        if let Err(error) = self.propose(&lost, self.config.times.init).await {
            tracing::warn!(%error, "the loss of this node's log was not recorded");
        }
        let dir = self.deps.dir.clone();
        StartError::LogLost { dir, why }
    }
}
