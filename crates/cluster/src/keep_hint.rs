//! Keeps the copy of the view in the data directory up to date.

use std::sync::Arc;

use crate::shared::Shared;

/// Rewrites the hint whenever the members, their addresses or the feature level change.
pub(crate) async fn follow(shared: Arc<Shared>) {
    let mut views = shared.views.subscribe();
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let stale = shared.hint().is_none_or(|hint| {
            view.version > hint.view.version
                && (view.nodes != hint.view.nodes
                    || view.meta != hint.view.meta
                    || view.level != hint.view.level)
        });
        if stale
            && view.is_bootstrapped()
            && let Err(error) = shared.write_hint(true, &view).await
        {
            tracing::warn!(%error, "the copy of the cluster state could not be saved");
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}
