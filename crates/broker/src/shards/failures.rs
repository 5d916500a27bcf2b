//! Restarts shard actors that fail or do not start, up to a limit.

use fanfare_core::id::ShardId;
use ractor::{ActorId, ActorProcessingErr};

use super::{ShardsRef, State};

impl State {
    /// Restarts a failed shard actor from the replica's state.
    pub(super) async fn on_failed(
        &mut self,
        child: ActorId,
        cause: &ActorProcessingErr,
        me: &ShardsRef,
    ) {
        let failed = self
            .leaderships
            .iter()
            .find(|(_, active)| active.leader.actor.get_id() == child);
        let Some(shard) = failed.map(|(shard, _)| *shard) else {
            return;
        };
        self.note_failure(shard, &cause.to_string());
        if let Some(active) = self.leaderships.remove(&shard) {
            let lead = active.leader.lead;
            lead.over.cancel();
            self.shared.directory.clear_leader(shard);
            if lead.holds() {
                self.begin_leadership(shard, lead.term, me).await;
            }
        }
    }

    /// Records an actor failure. If the shard fails too often, the node stops so that others take
    /// over.
    pub(super) fn note_failure(&mut self, shard: ShardId, why: &str) {
        tracing::error!(%shard, why, "a shard's actor failed");
        self.shared.deps.metrics.restarts.inc();
        let now = self.shared.deps.now();
        if !self
            .failures
            .entry(shard)
            .or_default()
            .record_and_should_restart(now)
        {
            let why = format!("the actor of shard {shard} keeps failing: {why}");
            self.shared.deps.tasks().give_up(why);
        }
    }

    /// Starts the leaderships that are missing because their actors failed to start.
    pub(super) async fn start_missing_leaderships(&mut self, me: &ShardsRef) {
        let mut missing = self.shared.directory.all();
        missing.retain(|(shard, local)| {
            !self.leaderships.contains_key(shard) && local.role.borrow().serves
        });
        for (shard, _) in missing {
            self.on_role(shard, me).await;
        }
    }
}
