//! Keeps copies of other nodes' announcements, and decides when to publish their ends.
//!
//! An announcement is a record about a connection whose start and end are each published once. Its
//! [`Owner`] does that, and copies it to every other storage node, which is a [`Keeper`]. A keeper
//! publishes the ends if the owner is silent, and a majority of the storage nodes has not heard from
//! it either. All use the same idempotency keys, so an end is stored once without an election.

mod owner;
#[cfg(test)]
mod tests;

pub use owner::Owner;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::id::NodeId;

/// An owner updates its copies at least this often, and is presumed dead after `SILENCE`.
pub const HEARTBEAT: Duration = Duration::from_secs(4);
const SILENCE: Duration = Duration::from_secs(20);
pub const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Announcements by their number at their owner.
pub type Records = BTreeMap<u64, Arc<str>>;

/// A change to a copy.
#[derive(Debug, PartialEq, Eq)]
pub struct Update {
    /// Identifies the run of the node that made the announcements.
    pub owner: u64,
    /// The number of updates that precede this one. 0 replaces the copy.
    pub sequence: u64,
    pub added: Vec<(u64, Arc<str>)>,
    pub removed: Vec<u64>,
}

/// The result of an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Updated {
    /// False if an earlier update is missing, so that the owner must start again.
    pub is_accepted: bool,
    /// True if the owner had no copy. The caller then follows its steps, from [`Keeper::check`].
    pub is_new: bool,
}

/// What to do next about one owner.
#[derive(Debug, PartialEq, Eq)]
pub enum KeeperAction {
    /// Call [`Keeper::check`] at this time.
    CheckAt(Duration),
    /// Ask all nodes whether the owner is alive, and call [`Keeper::on_responses`].
    Ask,
    /// Publish the ends of these records, and call [`Keeper::on_end_published`] for each. Stop at
    /// the first failure, and call [`Keeper::check`] after [`RETRY_DELAY`] in either case.
    PublishEnds(Records),
    /// The copy is gone.
    Stop,
}

/// The copies that one node keeps.
#[derive(Debug, Default)]
pub struct Keeper {
    copies: BTreeMap<u64, OwnerCopy>,
}

#[derive(Debug, Default)]
struct OwnerCopy {
    records: Records,
    sequence: u64,
    updated: Duration,
}

impl Keeper {
    /// Applies an update. One that is refused still shows that its owner is alive.
    pub fn on_update(&mut self, update: Update, now: Duration) -> Updated {
        let is_new = !self.copies.contains_key(&update.owner);
        let copy = self.copies.entry(update.owner).or_default();
        copy.updated = now;
        let is_accepted = update.sequence == 0 || update.sequence == copy.sequence;
        if is_accepted {
            if update.sequence == 0 {
                copy.records.clear();
            }
            copy.sequence = update.sequence + 1;
            copy.records.extend(update.added);
            for id in update.removed {
                copy.records.remove(&id);
            }
        }
        Updated {
            is_accepted,
            is_new,
        }
    }

    /// Returns true if this node can tell another keeper that the owner is alive.
    pub fn has_heard_from(&self, owner: u64, now: Duration) -> bool {
        let copy = self.copies.get(&owner);
        copy.is_some_and(|copy| now < copy.updated + SILENCE / 2)
    }

    /// Checks whether an owner has been silent for too long.
    pub fn check(&mut self, owner: u64, now: Duration) -> KeeperAction {
        match self.copies.get(&owner) {
            Some(copy) if now < copy.updated + SILENCE => {
                KeeperAction::CheckAt(copy.updated + SILENCE)
            }
            Some(copy) if !copy.records.is_empty() => KeeperAction::Ask,
            Some(_) | None => self.forget(owner),
        }
    }

    /// Takes the responses to [`KeeperAction::Ask`]: whether each node that responded holds the owner to be
    /// alive. `storage` has all storage nodes.
    pub fn on_responses(
        &mut self,
        owner: u64,
        responses: &BTreeMap<NodeId, bool>,
        storage: &[NodeId],
        now: Duration,
    ) -> KeeperAction {
        if responses.values().any(|is_alive| *is_alive) {
            // The copy is outdated. The owner replaces it when it reaches this node again.
            return self.forget(owner);
        }
        let reached = storage.iter().filter(|id| responses.contains_key(*id));
        if reached.count() * 2 <= storage.len() {
            // This node may be the one that is cut off.
            return KeeperAction::CheckAt(now + RETRY_DELAY);
        }
        let Some(copy) = self.copies.get_mut(&owner) else {
            return KeeperAction::Stop;
        };
        // The copy is about to lose records, so an owner that returns must replace it.
        copy.sequence = 0;
        KeeperAction::PublishEnds(copy.records.clone())
    }

    /// Removes a record whose end has been published.
    pub fn on_end_published(&mut self, owner: u64, id: u64) {
        if let Some(copy) = self.copies.get_mut(&owner) {
            copy.records.remove(&id);
        }
    }

    /// Returns true if this node keeps no copy.
    pub fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    fn forget(&mut self, owner: u64) -> KeeperAction {
        self.copies.remove(&owner);
        KeeperAction::Stop
    }
}
