//! Reports this node's history budgets, for memory and for files, to the metadata group whenever
//! the view has a different value.

use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::budget::default_disk_budget;
use fanfare_core::level;
use fanfare_core::view::{Command, Node, View};

use crate::shared::Shared;

/// Keeps this node's current memory budget in the view.
pub(crate) async fn report(shared: Arc<Shared>, me: Identity) {
    let mut budget = shared.history_budget.subscribe();
    loop {
        let history = *budget.borrow_and_update();
        let command = Command::SetBudget {
            node: me.node,
            generation: me.generation,
            history,
        };
        tokio::select! { biased;
            _ = budget.changed() => {}
            () = propose(&shared, me, command, |node| node.history_budget == history) => return,
        }
    }
}

/// Puts this node's `history.disk` in the view, once the cluster is at the level that has it.
pub(crate) async fn report_disk(shared: Arc<Shared>, me: Identity) {
    let mut views = shared.views.subscribe();
    // A view with this start also has whatever the earlier starts reported.
    let recorded = loop {
        let view = Arc::clone(&views.borrow_and_update());
        if let Some(node) = own_row(&view, me, level::ON_DISK) {
            break node.history_disk;
        }
        if views.changed().await.is_err() {
            return;
        }
    };
    let bytes = match shared.config.history_disk {
        0 => {
            let free = free_space(&shared).await;
            default_disk_budget(recorded, free, shared.config.history_budget)
        }
        configured => configured,
    };
    if bytes != recorded {
        tracing::info!(bytes, before = recorded, "`history.disk` is set");
    }
    let command = Command::SetDiskBudget {
        node: me.node,
        generation: me.generation,
        bytes,
    };
    propose(&shared, me, command, |node| node.history_disk == bytes).await;
}

/// Measures the free space, and retries after an error: the view would keep a guess for good.
async fn free_space(shared: &Shared) -> u64 {
    loop {
        match shared.disk(|disk, dir| disk.space(dir)).await {
            Ok(space) => return space.free,
            // The log warns of this, because it checks the free space too.
            Err(error) => tracing::debug!(%error, "the free space is not known"),
        }
        shared.deps.clock().sleep(shared.config.times.round).await;
    }
}

/// Returns this node's row if the view records its current start and has reached `level`. Nodes at
/// an older feature level could not decode the commands.
fn own_row(view: &View, me: Identity, level: u32) -> Option<&Node> {
    let node = view.nodes.get(&me.node)?;
    (view.level >= level && node.generation == me.generation).then_some(node)
}

/// Proposes `command` whenever the view does not have its value for this generation.
async fn propose(
    shared: &Shared,
    me: Identity,
    command: Command,
    is_recorded: impl Fn(&Node) -> bool,
) {
    let outdated =
        |view: &View| own_row(view, me, command.level()).is_some_and(|node| !is_recorded(node));
    let mut views = shared.views.subscribe();
    while views.wait_for(|view| outdated(view)).await.is_ok() {
        let proposed = shared.propose(&command, shared.config.times.propose).await;
        if let Err(error) = proposed {
            tracing::debug!(%error, "a history budget was not reported yet");
        }
        shared.deps.clock().sleep(shared.config.times.retry).await;
    }
}
