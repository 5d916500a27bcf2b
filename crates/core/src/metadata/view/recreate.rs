//! Gives a lost shard one new replica, which starts once it is loaded. `lost_shard` has the terms.

use std::collections::BTreeMap;

use crate::id::{NodeId, ReplicaId, ShardId};
use crate::view::{Recreated, Refusal, Repaired, ShardRow, StoreState, View};

impl ShardRow {
    /// Returns how the shard's current group began, if it began without a copy.
    pub fn recreated(&self) -> Option<Recreated> {
        self.repaired?.recreated
    }

    /// Returns true if the shard was recreated, and its replica has no state yet.
    pub fn awaits_load(&self) -> bool {
        self.recreated().is_some_and(|start| !start.is_loaded)
    }
}

impl View {
    pub(super) fn recreate_shards(
        &mut self,
        base: u64,
        seconds: u64,
        homes: &BTreeMap<ShardId, NodeId>,
    ) -> Result<u64, Refusal> {
        if base != self.version {
            let version = self.version;
            return Err(Refusal::StalePlan { version });
        }
        for (&shard, &node) in homes {
            self.shard(shard).ok_or(Refusal::UnknownShard { shard })?;
            if self.present(node)?.store != StoreState::ReadWrite {
                return Err(Refusal::DataLoss { node });
            }
        }
        for (&shard, &node) in homes {
            self.recreate_shard(shard, node, seconds);
        }
        self.changed();
        self.renew_rules_and_hooks();
        Ok(self.version)
    }

    fn recreate_shard(&mut self, shard: ShardId, node: NodeId, seconds: u64) {
        let at = shard.0 as usize;
        let old = &self.shards[at];
        if old.awaits_load() && old.replica_on(node).is_some() {
            return;
        }
        let previous = old.recreated().map_or(0, |start| start.seconds);
        let recreated = Recreated {
            seconds: seconds.max(previous.max(self.held_at).saturating_add(1)),
            is_loaded: false,
        };
        let replica = self.new_replica(node);
        self.shards[at] = ShardRow {
            id: shard,
            replicas: vec![replica],
            leaving: Vec::new(),
            preferred: Some(node),
            begun: true,
            repaired: Some(Repaired {
                from: ReplicaId(0),
                to: replica.id,
                recreated: Some(recreated),
            }),
        };
        self.given_up.remove(&shard);
        if let Some(hold) = &mut self.hold {
            hold.unloaded.remove(&shard);
        }
    }

    pub(super) fn replica_loaded(&mut self, shard: ShardId, replica: ReplicaId) -> u64 {
        let repaired = self.row_mut(shard).and_then(|row| row.repaired.as_mut());
        let own = repaired.filter(|repaired| repaired.to == replica);
        if let Some(start) = own.and_then(|repaired| repaired.recreated.as_mut())
            && !start.is_loaded
        {
            start.is_loaded = true;
            return self.changed();
        }
        self.version
    }
}
