//! Chooses successors for the shards that a node gives up, spread over the other nodes, and hands
//! the shards over a few at a time. The callers decide whether and when a node does that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::Group;
use fanfare_core::fitness::Verdict;
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::membership::CAUGHT_UP;
use fanfare_core::view::{NodeState, ShardRow, View};

use crate::machine::ShardMachine;
use crate::messages::Msg;
use crate::shared::Shared;

/// The maximum number of concurrent handovers. Each is an election, with a few syncs on every
/// replica.
const MAX_CONCURRENT_HANDOVERS: usize = 4;
/// The interval between checks on the progress of the handovers.
const HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Counts the shards given to each node, so that they are spread evenly.
#[derive(Debug, Default)]
pub(crate) struct Successors {
    verdict: Arc<Verdict>,
    given: BTreeMap<NodeId, usize>,
}

impl Successors {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self {
            verdict: Arc::clone(&shared.deps.verdict.borrow()),
            given: BTreeMap::new(),
        }
    }

    /// Chooses the replica that should take over from node `me`.
    ///
    /// It must be on a node that stays, and `near` must report that it has caught up. Among the nodes
    /// that are the fittest to lead, the preferred leader wins, and otherwise the node that has been given
    /// the fewest shards.
    pub(crate) fn choose(
        &mut self,
        view: &View,
        row: &ShardRow,
        me: NodeId,
        near: impl Fn(ReplicaId) -> bool,
    ) -> Option<ReplicaId> {
        let stays = |node: NodeId| {
            let active = |row: &fanfare_core::view::Node| row.state == NodeState::Active;
            view.nodes.get(&node).is_some_and(active) && !view.departing.contains_key(&node)
        };
        let fit = row
            .replicas
            .iter()
            .filter(|replica| replica.node != me && stays(replica.node) && near(replica.id));
        let given = |node| self.given.get(&node).copied().unwrap_or_default();
        let successor = fit.min_by_key(|replica| {
            let is_preferred = row.preferred == Some(replica.node);
            let rank = self.verdict.successors.rank(replica.node);
            (rank, !is_preferred, given(replica.node), replica.id)
        })?;
        *self.given.entry(successor.node).or_default() += 1;
        Some(successor.id)
    }
}

/// Returns true if replica `id` is fewer than `entries` behind, and could lead `group`. One that
/// reports damage qualifies only if no other one does.
pub(crate) fn is_fit(
    shared: &Shared,
    group: &Group<ShardMachine>,
    id: ReplicaId,
    entries: u64,
) -> bool {
    let reports = Arc::clone(&shared.deps.reports.borrow());
    let is_sound = |id: &ReplicaId| !reports.damaged.contains(id);
    let is_near = |id: &ReplicaId| group.could_take_over(*id, entries);
    let has_sound = || {
        group
            .status()
            .voters
            .into_iter()
            .filter(is_sound)
            .any(|id| is_near(&id))
    };
    is_near(&id) && (is_sound(&id) || !has_sound())
}

/// Hands over every shard that this node leads and another node could lead. Shards without a
/// suitable successor stay.
pub(crate) async fn hand_over_all(shared: &Shared) {
    let mut successors = Successors::new(shared);
    loop {
        let view = shared.deps.view.borrow().clone();
        let (mut out, mut open) = (0, Vec::new());
        for (shard, local) in shared.directory.all() {
            match (local.leader, view.shard(shard)) {
                (Some(leader), _) if leader.lead.is_handing_over() => out += 1,
                (Some(leader), Some(row)) => open.push((leader, row)),
                (Some(_), None) | (None, _) => {}
            }
        }
        for (leader, row) in open {
            if out >= MAX_CONCURRENT_HANDOVERS {
                break;
            }
            let group = &leader.lead.group;
            let near = |id| is_fit(shared, group, id, CAUGHT_UP);
            if let Some(successor) = successors.choose(&view, row, shared.deps.node, near) {
                out += 1;
                // If the message is lost, the next iteration asks again.
                leader.tell(Msg::Transfer(successor));
            }
        }
        if out == 0 {
            return;
        }
        shared.deps.groups.clock.sleep(HANDOVER_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests;
