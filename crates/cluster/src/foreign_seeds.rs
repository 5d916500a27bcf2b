//! Warns if a member's seeds belong to another cluster. This happens when an operator mistakenly
//! creates a new cluster on a node that should have joined theirs.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ClusterId;
use fanfare_rpc::members::{NodeInfo, Stage};

use crate::shared::{Shared, publish_if_changed};

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Checks the seeds for as long as the node runs, and logs a warning when the result changes.
pub(crate) async fn monitor(shared: Arc<Shared>) {
    let mut stage = shared.stage.subscribe();
    let is_member = |stage: &Option<Stage>| matches!(stage, Some(Stage::Member { .. }));
    if stage.wait_for(is_member).await.is_err() {
        return;
    }
    while let Some(me) = shared.member() {
        let found = shared.foreign_seed_warning(me.cluster).await;
        if publish_if_changed(&shared.foreign_seeds, found.clone())
            && let Some(what) = found
        {
            tracing::warn!("{what}");
        }
        shared.deps.clock().sleep(CHECK_INTERVAL).await;
    }
}

impl Shared {
    /// Returns a warning about the seeds that are members of another cluster, if there are any.
    async fn foreign_seed_warning(&self, own: ClusterId) -> Option<String> {
        let mut apart = Vec::new();
        for seed in &self.config.seeds {
            if let Ok(NodeInfo { stage, .. }) = self.identify_anonymously(seed).await
                && matches!(stage, Stage::Member { cluster, .. } if cluster != own)
            {
                apart.push(seed.as_str());
            }
        }
        if apart.is_empty() {
            return None;
        }
        let apart = apart.join(", ");
        let own = match self.newest_view().member_nodes().count() {
            1 => "1 node".to_owned(),
            nodes => format!("{nodes} nodes"),
        };
        Some(format!(
            "some of its `seeds` belong to another cluster: {apart}. Its own cluster has {own}. Correct `seeds`; or, \
             if the node should be in the other cluster, stop it, move its data directory away and start it again"
        ))
    }
}
