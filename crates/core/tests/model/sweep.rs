//! A leader's walk over the rows of its shard, a few at a time, while other entries are applied.
//! `Shard::review` decides which rows it names in the log.

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::name::TopicName;
use fanfare_core::shard::Command;

use crate::group::Replica;
use crate::world::World;

/// The number of rows in one step of a walk.
const STEP: usize = 6;

/// A walk that is under way.
pub(crate) struct Sweep {
    /// The name after which it continues, or `None` once it has passed all rows.
    next: Option<Option<TopicName>>,
    /// The entry of the last change of rules before it began.
    settled: Option<u64>,
    /// The index of its last proposal.
    proposed: usize,
}

impl World {
    /// Returns true if a leader can begin or continue a walk.
    pub(crate) fn sweep_due(&self, shard: ShardId, node: NodeId, replica: &Replica) -> bool {
        let Some((lead, paging)) = replica.lead.as_ref().zip(replica.rows.paging()) else {
            return false;
        };
        let limit = if self.faulty {
            self.storage.sweep_at
        } else {
            1
        };
        let is_due = match &lead.sweep {
            Some(sweep) => sweep.proposed <= replica.applied,
            None => paging.earlier_rules.len() >= limit,
        };
        is_due && !replica.has_damaged_rows() && self.may_propose(shard, node, lead)
    }

    /// Begins a walk, unless one is under way.
    pub(crate) fn begin_sweep(&mut self, shard: ShardId, node: NodeId) {
        let Replica { rows, lead, .. } = self.replica_mut(shard, node);
        if let Some((lead, paging)) = lead.as_mut().zip(rows.paging()) {
            lead.sweep.get_or_insert(Sweep {
                next: Some(None),
                settled: paging.earlier_rules.last().map(|rules| rules.entry),
                proposed: 0,
            });
        }
    }

    /// Reviews the next rows. After the last, it lets the shard drop the earlier rules.
    pub(crate) fn continue_sweep(&mut self, shard: ShardId, node: NodeId) {
        if !self.sweep_due(shard, node, &self.groups[&shard].replicas[&node]) {
            return;
        }
        self.begin_sweep(shard, node);
        self.with_leadership(shard, node, |world, lead| {
            let now_ms = world.running_ms(lead, shard, node);
            let replica = &world.groups[&shard].replicas[&node];
            let Some(sweep) = &mut lead.sweep else { return };
            let (mut topics, mut settled) = (Vec::new(), 0);
            if let Some(after) = sweep.next.take() {
                let next = replica.scan(after.as_ref(), STEP, |name, topic| {
                    let review = replica.rows.review(name, topic);
                    if review.is_unsettled || review.forget_at.is_some_and(|at| at <= now_ms) {
                        topics.push(name.clone());
                    }
                });
                sweep.next = next.map(Some);
                if topics.is_empty() {
                    return;
                }
                world.oracle.reach("sweep: names rows");
            } else {
                let Some(entry) = sweep.settled.take() else {
                    lead.sweep = None;
                    return;
                };
                settled = entry;
                world.oracle.reach("sweep: drops earlier rules");
            }
            let command = Command::Sweep { topics, settled };
            world.trace(|| format!("{command:?}"));
            sweep.proposed = world.propose(shard, node, now_ms, command).unwrap_or(0);
        });
    }
}
