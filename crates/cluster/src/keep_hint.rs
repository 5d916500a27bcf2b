//! Keeps the copy of the view in the data directory up to date.

use std::sync::Arc;

use crate::cold_copy::ColdCopy;
use crate::shared::Shared;

/// Rewrites the hint whenever the members, their addresses or the feature level change, or a hold
/// begins. Once the hint has the hold of a cold copy, it replaces that copy's marker.
pub(crate) async fn follow(shared: Arc<Shared>) {
    let mut cold_copy = shared.cold_copy.get().copied();
    let mut views = shared.views.subscribe();
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let stale = shared.hint().is_none_or(|hint| {
            view.version > hint.view.version
                && (view.nodes != hint.view.nodes
                    || view.meta != hint.view.meta
                    || view.level != hint.view.level
                    || view.held_at != hint.view.held_at)
        });
        if stale
            && view.is_bootstrapped()
            && let Err(error) = shared.write_hint(true, &view).await
        {
            tracing::warn!(%error, "the copy of the cluster state could not be saved");
        }
        let is_saved = |copy: &mut ColdCopy| {
            let hint = shared.hint();
            hint.is_some_and(|hint| copy.is_covered_by(&hint.view))
        };
        if cold_copy.take_if(is_saved).is_some()
            && let Err(error) = shared.disk(ColdCopy::remove).await
        {
            tracing::warn!(%error, "the marker of the cold copy stays, but has no further effect");
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}
