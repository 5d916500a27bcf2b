//! Tells the metadata how much history this node may hold, whenever the view says otherwise.

use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::view::{Command, View};

use crate::shared::Shared;

/// Keeps this node's current budget in the view.
pub(crate) async fn tell(shared: Arc<Shared>, me: Identity) {
    let mut budget = shared.history_budget.subscribe();
    loop {
        let history = *budget.borrow_and_update();
        tokio::select! { biased;
            _ = budget.changed() => {}
            () = propose(&shared, me, history) => return,
        }
    }
}

/// Proposes a budget until the view of this run has it, and again if it is lost.
async fn propose(shared: &Arc<Shared>, me: Identity, history: u64) {
    let told = Command::SetBudget {
        node: me.node,
        generation: me.generation,
        history,
    };
    let untold = |view: &View| {
        let node = view.nodes.get(&me.node);
        // A cluster of an older level could not read it: it is told once the level has risen.
        view.level >= told.level()
            && node.is_some_and(|node| {
                node.generation == me.generation && node.history_budget != history
            })
    };
    let mut views = shared.views.subscribe();
    while views.wait_for(|view| untold(view)).await.is_ok() {
        let proposed = shared.propose(&told, shared.config.times.propose).await;
        if let Err(error) = proposed {
            tracing::debug!(%error, "the history budget was not reported yet");
        }
        shared.deps.clock().sleep(shared.config.times.retry).await;
    }
}
