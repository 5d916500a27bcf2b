//! Decides which cluster may publish the rows of the outbox tables (O3).
//!
//! The tables record one owner. It changes when an operator says so, or for the same cluster after
//! a later restore or repair. Silence never changes it, because the owner may only be cut off.

use crate::id::ClusterId;
use crate::level::OUTBOX_OWNER;
use crate::shard::repair_seconds;
use crate::view::View;

/// Tells a cluster from its copies. Cold copies and repaired metadata keep the cluster's ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    /// See [`View::held_at`].
    pub held_at: u64,
    /// See [`View::metadata_repairs`].
    pub repairs: u64,
}

impl Identity {
    pub fn of(view: &View) -> Self {
        Self {
            cluster: view.cluster,
            held_at: view.held_at,
            repairs: view.metadata_repairs(),
        }
    }
}

/// What the tables record about their owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub name: String,
    pub identity: Identity,
    pub lineage: ClusterId,
    /// A cluster whose hold began no later than this needs an operator to take over, so a former
    /// owner never takes the tables back. It is in seconds since 2026, and 0 for a first owner.
    pub decided_at: u64,
    /// Whether the tables also refuse the relays of releases that do not name their cluster.
    pub refuses_unnamed: bool,
}

/// What a relay finds in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tables {
    /// They have the schema of an older release, which has no place for an owner.
    Unguarded,
    Unowned,
    Owned(Owner),
}

/// Why a cluster asks for the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// No operator is involved.
    Routine,
    /// An operator resumes it, which displaces an owner of the same name.
    Resume,
    /// An operator displaces any owner.
    TakeOver,
}

/// What a cluster does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Publish,
    /// Add the place for an owner to the tables, and decide again.
    Guard,
    /// Record this unless the owner has changed meanwhile, and decide again.
    Record(Owner),
    Stop(Exclusion),
}

/// Why a cluster must leave the rows alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    pub why: String,
    /// Whether the owner has the same origin, and so the same hooks and devices.
    pub is_superseded: bool,
}

impl Exclusion {
    fn new(owner: &str, is_superseded: bool) -> Self {
        let effect = match is_superseded {
            true => {
                "This cluster was replaced by it or is a copy of it, so it publishes no rows, \
                     and calls no hooks or push services"
            }
            false => "This cluster publishes none of their rows",
        };
        let why = format!(
            "the outbox tables belong to another cluster, {owner}. {effect}. Stop this cluster, or \
             give it its own `outbox.url`. If it should have the rows instead, run `fanfare outbox \
             take-over`"
        );
        Self { why, is_superseded }
    }
}

/// A cluster that asks for the tables.
#[derive(Clone, Copy, Debug)]
pub struct Claimant<'a> {
    pub name: &'a str,
    pub view: &'a View,
    /// Set if the next start makes a new cluster, which this one must not lock out.
    pub is_disposable: bool,
    /// Whether an operator has asked this process for the tables, even without success.
    pub was_asked: bool,
    pub wall_ms: u64,
}

impl Claimant<'_> {
    pub fn decide(&self, tables: &Tables, occasion: Occasion) -> Decision {
        let is_routine = occasion == Occasion::Routine;
        match tables {
            Tables::Unguarded => self.decide_unguarded(occasion),
            Tables::Unowned if is_routine && self.is_disposable => Decision::Publish,
            Tables::Unowned => Decision::Record(self.successor(0, occasion)),
            Tables::Owned(owner) if owner.identity == Identity::of(self.view) => {
                let current = match owner.decided_at {
                    0 => self.successor(0, occasion),
                    decided_at => self.owner(decided_at),
                };
                if current == *owner {
                    Decision::Publish
                } else {
                    Decision::Record(current)
                }
            }
            Tables::Owned(owner) if self.displaces(owner, occasion) => {
                Decision::Record(self.successor(owner.decided_at, occasion))
            }
            Tables::Owned(owner) => {
                let named = format!("`{}` with the ID {}", owner.name, owner.identity.cluster);
                Decision::Stop(Exclusion::new(&named, owner.lineage == self.view.lineage()))
            }
        }
    }

    /// Such tables stay as they are until a cluster may have a predecessor to keep out.
    fn decide_unguarded(&self, occasion: Occasion) -> Decision {
        let is_successor = self.view.held_at > 0 || self.view.metadata_repairs() > 0;
        // Below that level, a cluster that was restored long ago may still return to its release.
        let needs_guard = self.was_asked || (is_successor && self.view.level >= OUTBOX_OWNER);
        match (&self.view.copy_of, occasion) {
            (Some(original), Occasion::Routine | Occasion::Resume) => {
                Decision::Stop(Exclusion::new(&format!("presumably `{original}`"), true))
            }
            (None, Occasion::Routine) if !needs_guard => Decision::Publish,
            _ => Decision::Guard,
        }
    }

    fn displaces(&self, owner: &Owner, occasion: Occasion) -> bool {
        let (own, theirs) = (Identity::of(self.view), owner.identity);
        let is_restored = owner.lineage == self.view.lineage() && own.held_at > owner.decided_at;
        let is_repaired = (own.cluster, own.held_at) == (theirs.cluster, theirs.held_at)
            && own.repairs > theirs.repairs;
        match occasion {
            Occasion::Routine => owner.name == self.name && (is_restored || is_repaired),
            Occasion::Resume => owner.name == self.name,
            Occasion::TakeOver => true,
        }
    }

    fn successor(&self, decided_at: u64, occasion: Occasion) -> Owner {
        let decided_at = decided_at.max(self.view.held_at);
        self.owner(match occasion {
            Occasion::Routine => decided_at,
            Occasion::Resume | Occasion::TakeOver => decided_at.max(repair_seconds(self.wall_ms)),
        })
    }

    fn owner(&self, decided_at: u64) -> Owner {
        // A cluster in a rolling upgrade must not lock out its own older nodes.
        let has_older_nodes = self
            .view
            .member_nodes()
            .any(|node| node.level < OUTBOX_OWNER);
        Owner {
            name: self.name.to_owned(),
            identity: Identity::of(self.view),
            lineage: self.view.lineage(),
            decided_at,
            refuses_unnamed: self.view.level >= OUTBOX_OWNER
                || (decided_at > 0 && !has_older_nodes),
        }
    }
}

#[cfg(test)]
mod tests;
