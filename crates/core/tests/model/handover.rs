//! Leadership transfers. `core::leader::Handover` decides when, and this module elects the
//! successor.

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};

use crate::active_topics::Pending;
use crate::world::World;

impl World {
    /// Asks the shard's leader to hand over to this replica.
    pub(crate) fn transfer(&mut self, shard: ShardId, to: NodeId) {
        let Some(leader) = self.groups[&shard].leader.filter(|leader| *leader != to) else {
            return;
        };
        self.with_leadership(shard, leader, |world, lead| {
            lead.handover.request_handover(world.now, ReplicaId(to.0));
        });
        self.begin_handover(shard, leader);
    }

    fn begin_handover(&mut self, shard: ShardId, node: NodeId) {
        if !self.truly_leads(shard, node) {
            return;
        }
        self.with_leadership(shard, node, |world, lead| {
            let wanted = lead.handover.wanted(world.now);
            let wanted = wanted.filter(|one| world.is_up(NodeId(one.0)));
            if let Some(successor) = wanted {
                let queued = lead.drafts.take_queue().into_iter();
                let queued = queued.map(Pending::Publish);
                lead.handover.begin(world.now, successor, queued);
            }
        });
    }

    /// Asks the successor once nothing is pending. It takes over at once, unless it has died.
    pub(crate) fn hand_over(&mut self, shard: ShardId, node: NodeId) {
        let requested = self.with_leadership(shard, node, |world, lead| {
            lead.handover
                .take_successor_to_ask(world.now, lead.drafts.none_in_flight())?;
            lead.handover.on_transfer_requested(world.now)
        });
        let lives = !self.rng.one_in(4) && self.truly_leads(shard, node);
        if let Some((successor, _)) = requested.flatten().filter(|_| lives) {
            let successor = NodeId(successor.0);
            self.elect(shard, successor, usize::MAX, true);
            if self.groups[&shard].leader == Some(successor) {
                self.oracle.reach("handover: taken over");
            }
        }
    }

    /// Expires held requests and the handover itself. If the handover expires, the held requests
    /// are admitted again.
    pub(crate) fn tick_handover(&mut self, shard: ShardId, node: NodeId) {
        self.begin_handover(shard, node);
        let over = self.with_leadership(shard, node, |world, lead| {
            for held in lead.handover.expire(world.now) {
                if let Pending::Publish(work) = held {
                    world.refuse(shard, node, &work, Code::DeadlineExceeded);
                }
            }
            let late = lead.handover.is_late(world.now);
            late.then(|| lead.handover.give_up(world.now)).flatten()
        });
        let Some(over) = over.flatten() else { return };
        self.oracle.reach("handover: given up");
        for held in over.held {
            match held {
                Pending::Publish(work) => self.on_draft(shard, node, work),
                Pending::Attach(link, attach) => self.on_attach(node, link, attach),
            }
        }
    }
}
