//! Reports this node's history budget to the metadata group whenever the view has a different
//! value.

use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::view::{Command, View};

use crate::shared::Shared;

/// Keeps this node's current budget in the view.
pub(crate) async fn report(shared: Arc<Shared>, me: Identity) {
    let mut budget = shared.history_budget.subscribe();
    loop {
        let history = *budget.borrow_and_update();
        tokio::select! { biased;
            _ = budget.changed() => {}
            () = propose(&shared, me, history) => return,
        }
    }
}

/// Proposes the budget until the view has it for this generation, and again whenever it differs.
async fn propose(shared: &Arc<Shared>, me: Identity, history: u64) {
    let command = Command::SetBudget {
        node: me.node,
        generation: me.generation,
        history,
    };
    let outdated = |view: &View| {
        let node = view.nodes.get(&me.node);
        // Nodes at an older feature level could not decode the command, so wait until the level is
        // raised.
        view.level >= command.level()
            && node.is_some_and(|node| {
                node.generation == me.generation && node.history_budget != history
            })
    };
    let mut views = shared.views.subscribe();
    while views.wait_for(|view| outdated(view)).await.is_ok() {
        let proposed = shared.propose(&command, shared.config.times.propose).await;
        if let Err(error) = proposed {
            tracing::debug!(%error, "the history budget was not reported yet");
        }
        shared.deps.clock().sleep(shared.config.times.retry).await;
    }
}
