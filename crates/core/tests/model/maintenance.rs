//! Performs the actions of `core::leader::Maintenance`, and a leader's other periodic work.

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::leader::{Due, LiveWriters, Maintenance, Streams, Wanted};
use fanfare_core::level::ON_DISK;
use fanfare_core::millis;
use fanfare_core::shard::{Command, Secret};

use crate::leadership::{EPOCHS, Leadership};
use crate::world::World;

/// In the model, ephemeral streams do not count against the shard's share.
struct NoEphemeralStreams;

impl Streams for NoEphemeralStreams {
    fn bytes(&self) -> u64 {
        0
    }

    fn weight(&self, _: u64) -> (u32, u64) {
        (0, 0)
    }
}

impl World {
    /// Returns true if the leader has a maintenance command to propose.
    pub(crate) fn maintenance_due(&self, shard: ShardId, node: NodeId) -> bool {
        let Some(lead) = &self.groups[&shard].replicas[&node].lead else {
            return false;
        };
        let mut trial = lead.maintenance.clone();
        let due = self.next_command(shard, node, lead, &mut trial);
        due.is_some()
    }

    /// Returns true if a leader may propose commands of its own.
    pub(crate) fn may_propose(&self, shard: ShardId, node: NodeId, lead: &Leadership) -> bool {
        !lead.handover.is_under_way() && self.truly_leads(shard, node)
    }

    fn next_command(
        &self,
        shard: ShardId,
        node: NodeId,
        lead: &Leadership,
        maintenance: &mut Maintenance,
    ) -> Option<Command> {
        if !self.may_propose(shard, node, lead) {
            return None;
        }
        let wanted = Wanted {
            hooks: fanfare_core::hook::Hooks::NONE,
            // In memory, the leader's proposals depend on the level, so the shards use different
            // ones.
            level: if self.level < ON_DISK && shard.0.is_multiple_of(2) {
                1
            } else {
                self.level
            },
            rules: &self.rules,
            share: self.share,
            wall_ms: 0,
            is_held: false,
            writers: LiveWriters::NONE,
            epochs: if lead.topics.wants_epochs() {
                EPOCHS
            } else {
                0
            },
        };
        let rows = &self.groups[&shard].replicas[&node].rows;
        let begin = || (100 + u64::from(shard.0) * 1_000_000, Secret([7; 32]));
        let running_ms = millis(lead.passed);
        match maintenance.next(
            self.now,
            running_ms,
            &wanted,
            &NoEphemeralStreams,
            rows,
            begin,
        ) {
            Some(Due::Propose(command)) => Some(command),
            Some(Due::GiveBack { .. }) | None => None,
        }
    }

    pub(crate) fn maintenance(&mut self, shard: ShardId, node: NodeId) {
        self.with_leadership(shard, node, |world, lead| {
            let running_ms = world.running_ms(lead, shard, node);
            let mut maintenance = lead.maintenance.clone();
            let Some(command) = world.next_command(shard, node, lead, &mut maintenance) else {
                return;
            };
            lead.maintenance = maintenance;
            lead.maintenance_at = world.propose(shard, node, running_ms, command);
        });
    }

    /// Runs a leader's timer.
    pub(crate) fn tick_leadership(&mut self, shard: ShardId, node: NodeId) {
        self.with_leadership(shard, node, |world, lead| {
            world.running_ms(lead, shard, node);
            lead.retry = true;
            lead.maintenance.on_tick();
            let mut expired = lead.drafts.expire(world.now);
            expired.extend(lead.drafts.expire_held(world.now));
            for response in expired {
                world.respond(shard, node, response);
            }
        });
        self.tick_handover(shard, node);
    }
}
