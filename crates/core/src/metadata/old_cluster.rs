//! Decides what a node does when another cluster of the same name has a member at this node's
//! address. Usually the node has lost its data directory, and would be a second cluster. A running
//! node stops only if its own cluster is certainly that second one.

use crate::id::{ClusterId, Generation, NodeId};
use crate::view::{Node, View};

/// Marks an ID whose lowest bits are the time of its creation. The IDs of older releases are random
/// throughout, and one in 16 million of them has this mark.
const TIME_MARK: u128 = 0xfa_7e_01;
const MARK_BITS: u32 = 24;
const TIME_BITS: u32 = 48;
/// For this long, a new cluster also yields to an old one that has no majority. Later, the caller is
/// more likely a forgotten machine.
const YOUNG_MS: u64 = 24 * 3_600_000;

/// Returns the ID of a cluster that is created at `wall_ms`.
#[must_use]
pub fn new_cluster_id(random: u128, wall_ms: u64) -> ClusterId {
    let time = u128::from(wall_ms) % (1 << TIME_BITS);
    let bits = MARK_BITS + TIME_BITS;
    ClusterId((random >> bits << bits) | (TIME_MARK << TIME_BITS) | time)
}

/// Returns when a cluster was created, or `None` if an older release created it.
fn created_ms(ClusterId(id): ClusterId) -> Option<u64> {
    let is_marked = (id >> TIME_BITS) % (1 << MARK_BITS) == TIME_MARK;
    u64::try_from(id % (1 << TIME_BITS))
        .ok()
        .filter(|_| is_marked)
}

/// Returns the member that a call to `called` was for, if that member has run at `address`. A member
/// that has never started is being adopted, and has no data to lose.
#[must_use]
pub fn member_at<'a>(view: &'a View, called: NodeId, address: &str) -> Option<&'a Node> {
    let member = view.member_nodes().find(|node| node.id == called)?;
    (member.generation > Generation(0) && member.addresses.peer == address).then_some(member)
}

/// What another cluster has confirmed about its member at this node's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub cluster: ClusterId,
    /// Whether that member has this node's name.
    pub has_own_name: bool,
    /// Whether a majority of that cluster's voters responds.
    pub has_majority: bool,
}

/// Where this node stands.
#[derive(Clone, Copy, Debug)]
pub enum Standing<'a> {
    /// It is empty, and none of its seeds belongs to a cluster.
    Waiting,
    /// It is empty, and about to create a cluster.
    Founding,
    /// It belongs to the cluster of this view.
    Member(&'a View),
}

impl Claim {
    /// Returns true if the node must stop, or must not create its cluster. Otherwise it only warns.
    #[must_use]
    pub fn prevails(&self, standing: Standing<'_>, wall_ms: u64) -> bool {
        match standing {
            // A node with another name may be a replacement that cannot reach its seeds yet. If the
            // old cluster has no majority, the node may be waiting for a restore.
            Standing::Waiting => self.has_own_name && self.has_majority,
            Standing::Founding => true,
            Standing::Member(own) => {
                let Some(created) = created_ms(own.cluster) else {
                    return false;
                };
                let is_later = created_ms(self.cluster).is_none_or(|theirs| theirs < created);
                let is_young = wall_ms.saturating_sub(created) < YOUNG_MS;
                let is_alone = own.member_nodes().count() == 1;
                let is_restored = own.lineage.is_some();
                self.has_own_name
                    && is_later
                    && is_alone
                    && !is_restored
                    && (self.has_majority || is_young)
            }
        }
    }
}

#[cfg(test)]
mod tests;
