//! Warns if a member's seeds belong to another cluster. This happens when an operator mistakenly
//! creates a new cluster on a node that should have joined theirs. Also finds out whether the seeds
//! lead to any other node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_core::id::ClusterId;
use fanfare_rpc::members::{NodeInfo, Stage};

use crate::shared::{Shared, publish_if_changed};

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Checks the seeds for as long as the node runs, and logs a warning when the result changes.
pub(crate) async fn monitor(shared: Arc<Shared>, is_own_seed: Arc<AtomicBool>) {
    let mut stage = shared.stage.subscribe();
    let is_member = |stage: &Option<Stage>| matches!(stage, Some(Stage::Member { .. }));
    if stage.wait_for(is_member).await.is_err() {
        return;
    }
    while let Some(me) = shared.member() {
        let mut responses = Vec::new();
        for seed in &shared.config.seeds {
            responses.push(shared.identify_anonymously(seed).await.ok());
        }
        // The addresses do not tell, because a node has several.
        let is_own =
            |info: &Option<NodeInfo>| info.as_ref().is_some_and(|info| shared.is_this_node(info));
        is_own_seed.store(responses.iter().all(is_own), Ordering::Relaxed);
        let found = shared.foreign_seed_warning(me.cluster, &responses);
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
    fn foreign_seed_warning(
        &self,
        own: ClusterId,
        responses: &[Option<NodeInfo>],
    ) -> Option<String> {
        let mut apart = Vec::new();
        for (seed, info) in self.config.seeds.iter().zip(responses) {
            if let Some(info) = info
                && matches!(info.stage, Stage::Member { cluster, .. } if cluster != own)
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
