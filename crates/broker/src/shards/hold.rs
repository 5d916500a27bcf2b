//! Begins new epochs in the shards of a held cluster.
//!
//! A shard that the view lists as missing has no leadership until it has applied the `Repair` of
//! the hold. Nothing else can therefore be proposed in an old epoch.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{ShardId, Term};
use fanfare_core::level::AUDIT_REPLAY;
use fanfare_core::push::device::DeviceChange;
use fanfare_core::shard::{Command, Entry};
use fanfare_core::view;

use super::{Msg, ShardsRef, State};
use crate::directory::LocalReplica;
use crate::options::BrokerDeps;
use crate::replica::Replica;

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the `seconds` of the `Repair` that a shard must apply before its leader may serve. A
/// shard that has not begun needs a leader for that first.
pub(super) fn due_repair(deps: &BrokerDeps, shard: ShardId, replica: &Replica) -> Option<u64> {
    let seconds = deps.view.borrow().pending_repair(shard)?;
    let state = replica.read();
    (state.begun() && state.repaired_at() != seconds).then_some(seconds)
}

/// Reports the last `Repair` of a missing shard to the metadata group, unless it is older than the
/// one that the hold asks for. Returns true if it did.
fn report(deps: &BrokerDeps, shard: ShardId, replica: &Replica) -> bool {
    let Some(pending) = deps.view.borrow().pending_repair(shard) else {
        return false;
    };
    let seconds = replica.read().repaired_at();
    if seconds >= pending {
        (deps.propose)(view::Command::ShardRestored { shard, seconds });
    }
    seconds >= pending
}

impl State {
    /// Proposes the `Repair` of the hold, and then begins the leadership. The upkeep repeats this
    /// until it has succeeded, which is safe because the same `Repair` counts once.
    pub(super) fn propose_repair(
        &self,
        shard: ShardId,
        term: Term,
        seconds: u64,
        local: LocalReplica,
        me: &ShardsRef,
    ) {
        // The shard would ignore this `Repair`, so the view has to ask for a later one.
        if report(&self.shared.deps, shard, &local.replica) {
            return;
        }
        let (deps, me) = (Arc::clone(&self.shared.deps), me.clone());
        // The copy may be from the moment before the shard followed its cluster to this level.
        let level = deps.view().level;
        let raise = (local.replica.read().level() < level).then_some(Command::SetLevel(level));
        // A hook that the copy does not know yet would miss the gap of the repair.
        let hooks = deps.view().hooks.table();
        let hooks = (local.replica.read().hooks().version < hooks.version)
            .then_some(Command::SetHooks(hooks));
        let silence = (level >= AUDIT_REPLAY && local.replica.read().device_count() > 0)
            .then(|| Command::SetDevices(vec![DeviceChange::Silence { seconds }]));
        self.shared.spawn(async move {
            for command in raise
                .into_iter()
                .chain(hooks)
                .chain(silence)
                .chain([Command::Repair { seconds }])
            {
                let entry = Entry {
                    running_ms: 0,
                    command,
                };
                if let Err(error) = local.group.propose(term, entry, PROPOSAL_TIMEOUT).await {
                    return tracing::debug!(%shard, %error, "new epochs have not begun yet");
                }
            }
            if due_repair(&deps, shard, &local.replica).is_none() {
                tracing::info!(%shard, "the shard continues in new epochs");
                report(&deps, shard, &local.replica);
                // A stopped supervisor begins no leadership.
                me.cast(Msg::Role(shard)).ok();
            }
        });
    }

    /// Ends the leaderships that began before the hold, so that they begin again after its `Repair`.
    pub(super) fn interrupt_for_repair(&mut self, me: &ShardsRef) {
        let deps = &self.shared.deps;
        let due = self.leaderships.iter().filter_map(|(shard, active)| {
            due_repair(deps, *shard, &active.leader.lead.replica).map(|_| *shard)
        });
        for shard in due.collect::<Vec<_>>() {
            drop(self.end_leadership(shard));
            me.cast(Msg::Role(shard)).ok();
        }
    }

    /// Repeats the reports that the view does not have yet, and catches shards that have just begun.
    pub(super) fn follow_hold(&mut self, me: &ShardsRef) {
        self.interrupt_for_repair(me);
        for (shard, active) in &self.leaderships {
            report(&self.shared.deps, *shard, &active.leader.lead.replica);
        }
    }
}
