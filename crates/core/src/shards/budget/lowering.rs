//! Decides whether a node's new budget may enter the view without an operator's confirmation.
//!
//! All replicas of a shard use the smallest share among their nodes, so one node's low budget trims
//! messages on every replica. The view therefore keeps a node's previous budget for as long as the new
//! budget would trim stored messages.

use crate::id::{Generation, NodeId, ShardId};
use crate::level::ON_DISK;
use crate::view::{Command, Node, View};

/// One of a node's two budgets for history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    Memory,
    Disk,
}

impl Budget {
    /// Returns the budget that limits durable topics at a feature level.
    pub fn durable(level: u32) -> Self {
        if level >= ON_DISK {
            Self::Disk
        } else {
            Self::Memory
        }
    }

    /// Returns the budget's key in the configuration.
    pub fn setting(self) -> &'static str {
        match self {
            Self::Memory => "history.budget",
            Self::Disk => "history.disk",
        }
    }

    /// Returns the size of this budget that the view records for a node, or 0 if the node has not
    /// reported the budget.
    pub fn of(self, node: &Node) -> u64 {
        match self {
            Self::Memory => node.history_budget,
            Self::Disk => node.history_disk,
        }
    }

    /// Returns the command that puts a node's budget in the view.
    pub fn command(self, node: NodeId, generation: Generation, bytes: u64) -> Command {
        match self {
            Self::Memory => Command::SetBudget {
                node,
                generation,
                history: bytes,
            },
            Self::Disk => Command::SetDiskBudget {
                node,
                generation,
                bytes,
            },
        }
    }
}

/// A node's new budget that would trim messages, and so waits for an operator's confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unconfirmed {
    pub budget: Budget,
    pub bytes: u64,
    /// The budget that applies until the confirmation, or 0 if the view has no budget for the node.
    pub current: u64,
    /// The number of shards that would exceed their new share. `excess` is the sum of their bytes above
    /// that share.
    pub shards: u32,
    pub excess: u64,
}

/// What a new budget would do to the stored messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    None,
    /// The size of a shard that would get a smaller share is not known yet.
    Unknown,
    Trims(Unconfirmed),
}

/// Returns the effect of giving `node` a budget of `bytes`. `size` returns the bytes of a shard's
/// durable history, if they are known.
pub fn effect(
    view: &View,
    node: &Node,
    (budget, bytes): (Budget, u64),
    size: impl Fn(ShardId) -> Option<u64>,
) -> Effect {
    if budget != Budget::durable(view.level) {
        return Effect::None;
    }
    let counts = super::replica_counts(view);
    let share = bytes / counts.get(&node.id).copied().unwrap_or(1);
    let current_share = |shard| match budget {
        Budget::Memory => super::share_of(view, shard, &counts, u64::MAX),
        Budget::Disk => super::disk_share_of(view, shard, &counts),
    };
    let (mut shards, mut excess, mut is_known) = (0, 0, true);
    for row in &view.shards {
        let is_held = row.replicas.iter().any(|replica| replica.node == node.id);
        if !is_held || share >= current_share(row.id) {
            continue;
        }
        match size(row.id) {
            Some(size) if size > share => (shards, excess) = (shards + 1, excess + size - share),
            Some(_) => {}
            None => is_known &= !row.begun,
        }
    }
    if shards > 0 {
        Effect::Trims(Unconfirmed {
            budget,
            bytes,
            current: budget.of(node),
            shards,
            excess,
        })
    } else if is_known {
        Effect::None
    } else {
        Effect::Unknown
    }
}

#[cfg(test)]
mod tests;
