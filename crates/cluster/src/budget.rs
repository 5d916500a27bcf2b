//! Reports this node's history budgets, for memory and for files, to the metadata group whenever
//! the view has a different value. A value that would trim stored messages waits for an operator.

use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::budget::default_disk_budget;
use fanfare_core::budget::lowering::{Budget, Effect, Unconfirmed, effect};
use fanfare_core::id::ShardId;
use fanfare_core::level;
use fanfare_core::view::{Node, Outcome, View};
use fanfare_rpc::members::ReplicaStatus;

use crate::balance::leaders;
use crate::shared::Shared;
use crate::{ClusterHandle, ProposeFailed};

/// Keeps this node's current budgets in the view.
pub(crate) async fn report(shared: Arc<Shared>, me: Identity) {
    let (mut views, mut budgets) = (shared.views.subscribe(), shared.history_budget.subscribe());
    let (times, mut disk) = (&shared.config.times, None);
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let memory = *budgets.borrow_and_update();
        let (mut unconfirmed, mut pause) = (None, None);
        // A view with this start also has whatever the earlier starts reported.
        let own = view.nodes.get(&me.node);
        if let Some(node) = own.filter(|node| node.generation == me.generation) {
            if disk.is_none() && view.level >= level::ON_DISK {
                disk = Some(disk_budget(&shared, node.history_disk).await);
            }
            let disk = disk.map(|bytes| (Budget::Disk, bytes));
            for (budget, bytes) in [(Budget::Memory, memory)].into_iter().chain(disk) {
                let command = budget.command(me.node, me.generation, bytes);
                // Nodes at an older feature level could not decode the command.
                if view.level < command.level() || budget.of(node) == bytes {
                    continue;
                }
                match effect_now(&shared, &view, node, (budget, bytes)) {
                    Effect::None => {
                        if let Err(error) = shared.propose(&command, times.propose).await {
                            tracing::debug!(%error, "a history budget was not reported yet");
                        }
                        pause = Some(times.retry);
                    }
                    Effect::Unknown => pause = Some(times.round),
                    Effect::Trims(loss) => (unconfirmed, pause) = (Some(loss), Some(times.round)),
                }
            }
        }
        *shared.unconfirmed_budget.lock() = unconfirmed;
        if let Some(pause) = pause {
            shared.deps.clock().sleep(pause).await;
        } else {
            tokio::select! { biased;
                _ = budgets.changed() => {}
                _ = views.changed() => {}
            }
        }
    }
}

fn effect_now(shared: &Shared, view: &View, node: &Node, wanted: (Budget, u64)) -> Effect {
    let (reports, own) = (shared.reports(), shared.deps.replicas.borrow().clone());
    let leaders = leaders(&reports);
    let size = |shard: ShardId| {
        let own = own.iter().find(|replica| replica.shard == shard);
        size(leaders.get(&shard)?, own)
    };
    effect(view, node, wanted, size)
}

/// Returns the size of a shard, from the reports of its leader and of this node's replica.
fn size(leader: &ReplicaStatus, own: Option<&ReplicaStatus>) -> Option<u64> {
    if leader.bytes > 0 {
        return Some(leader.bytes);
    }
    // An older release reports no size.
    let own = own.filter(|own| own.applied >= leader.applied);
    own.map(|own| own.bytes)
}

/// Returns this node's `history.disk`. `recorded` is the value in the view.
async fn disk_budget(shared: &Shared, recorded: u64) -> u64 {
    let bytes = match shared.config.history_disk {
        0 => {
            let space = free_space(shared).await;
            default_disk_budget(recorded, space, shared.config.history_budget)
        }
        configured => configured,
    };
    if bytes != recorded {
        tracing::info!(bytes, before = recorded, "`history.disk` is set");
    }
    bytes
}

/// Finds the `history.disk` of a node without a cluster. It stays unknown if the free space is.
pub(crate) async fn measure_first(shared: &Shared) {
    let (mut bytes, memory) = (shared.config.history_disk, shared.config.history_budget);
    if bytes == 0
        && memory > 0
        && let Ok(space) = shared.disk(|disk, dir| disk.space(dir)).await
    {
        bytes = default_disk_budget(0, (space.free, space.total), memory);
    }
    shared.first_disk_budget.get_or_init(|| bytes);
}

/// Measures the free space and the volume, and retries after an error: the view would keep a guess
/// for good.
async fn free_space(shared: &Shared) -> (u64, u64) {
    loop {
        match shared.disk(|disk, dir| disk.space(dir)).await {
            Ok(space) => return (space.free, space.total),
            // The log warns of this, because it checks the free space too.
            Err(error) => tracing::debug!(%error, "the free space is not known"),
        }
        shared.deps.clock().sleep(shared.config.times.round).await;
    }
}

impl ClusterHandle {
    /// Returns the budget of this node that is not in effect, because it would trim stored messages.
    #[must_use]
    pub fn unconfirmed_budget(&self) -> Option<Unconfirmed> {
        *self.shared().unconfirmed_budget.lock()
    }

    /// Puts a budget that [`Self::unconfirmed_budget`] has returned into effect.
    pub async fn confirm_budget(&self, confirmed: Unconfirmed) -> Result<Outcome, ProposeFailed> {
        let (me, Unconfirmed { budget, bytes, .. }) = (self.identity(), confirmed);
        let command = budget.command(me.node, me.generation, bytes);
        self.propose(&command).await
    }
}
