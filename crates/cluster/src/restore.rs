//! Creates a cluster from the view of a snapshot, in place of `init`. `core::restore` decides whether
//! the nodes can take it.
//!
//! Every step is idempotent, and a repeated call finds the cluster that an earlier one has created.

use fanfare_core::id::ClusterId;
use fanfare_core::level::OUTBOX_OWNER;
use fanfare_core::restore::{Refusal, Source};
use fanfare_core::view::View;
use fanfare_rpc::members::Stage;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use crate::registration::Registration;
use crate::{Cluster, InitError};

/// A cluster that is held after a restore, and takes the shards that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restoring {
    pub cluster: ClusterId,
    /// When the snapshot that its view is from was started, in Unix milliseconds.
    pub snapshot_ms: u64,
    /// Whether this call has committed its first view.
    pub is_new: bool,
}

impl Cluster {
    /// Creates a held cluster from the seeds, or finds the one whose restore `source` can continue.
    /// As for [`Self::init`], `start` must be in progress.
    pub fn restore(&self, source: Source) -> BoxFuture<'_, Result<Restoring, InitError>> {
        // An adoption that is cancelled between its disk and its memory would leave a node that is
        // neither empty nor a member, so the work continues if the caller leaves.
        let (cluster, (done, result)) = (self.clone(), oneshot::channel());
        self.shared.run(async move {
            let restoring = Box::pin(cluster.restore_view(&source)).await;
            done.send(restoring).ok();
        });
        Box::pin(async move { result.await.unwrap_or(Err(InitError::Stopped)) })
    }

    async fn restore_view(&self, source: &Source) -> Result<Restoring, InitError> {
        let shared = &self.shared;
        let _one = shared.init.lock().await;
        let first = match self.once(&shared.stage).await? {
            Stage::Empty => Some(self.plan_restored_view(source).await?),
            Stage::Member { .. } => self.unapplied_first_view().filter(View::is_held),
        };
        if let Some(view) = first {
            let snapshot_ms = view.continue_restore(source)?;
            if !self.commit_first_view(&view).await? {
                let (cluster, nodes) = (view.cluster, view.nodes.len());
                tracing::info!(%cluster, nodes, snapshot_ms, "cluster created from a snapshot");
                return Ok(Restoring {
                    cluster,
                    snapshot_ms,
                    is_new: true,
                });
            }
        }
        let is_current = *shared.registration.borrow() == Registration::Done;
        let view = shared.newest_view();
        if !view.is_held() {
            return Err(Refusal::OtherCluster.into());
        }
        // A view that is still being replayed may have a hold that has ended.
        if !is_current {
            return Err(InitError::Starting);
        }
        Ok(Restoring {
            cluster: view.cluster,
            snapshot_ms: view.continue_restore(source)?,
            is_new: false,
        })
    }

    async fn plan_restored_view(&self, source: &Source) -> Result<View, InitError> {
        let (shards, max) = (source.view.shards.len(), View::MAX_SHARDS);
        if !(1..=max).contains(&shards) {
            return Err(InitError::Shards { max });
        }
        let founders = self.founders().await?;
        let mut new = self.plan_first_view(&founders, shards as u32)?;
        // A node reports no budget while the size of one of its shards is unknown.
        for (node, info) in new.nodes.values_mut().zip(&founders) {
            node.history_disk = info.history_disk;
        }
        let wall_ms = self.shared.deps.clock().wall_ms();
        let mut view = View::restored(new, source, wall_ms)?;
        // An older binary would drop the name from its copy of the view.
        let has_older_nodes = view.member_nodes().any(|node| node.level < OUTBOX_OWNER);
        view.copy_of
            .take_if(|name| has_older_nodes || *name == self.shared.config.cluster);
        Ok(view)
    }
}
