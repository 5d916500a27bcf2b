//! What an edge node knows about the storage nodes, and whether it may begin to serve.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::StorageStatus;
use crate::id::{NodeId, ShardId, Term};
use crate::readiness::{Other, Reach, ReadinessInput, Store};
use crate::replica_lag::OwnLag;
use crate::view::View;

/// Why an edge node has no link to a storage node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    #[error("runs an older release, which does not support edge nodes: upgrade it first")]
    Unsupported,
    #[error("refuses this node: {0}")]
    Refused(String),
}

/// Whether a starting edge node may serve clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    Admitted,
    /// Some storage nodes have not been tried yet.
    Connecting,
    /// It keeps its links and waits.
    Waiting(String),
    /// It closes its links, so that it takes up no place at other nodes, and tries again later.
    Refused(String),
}

/// The state of the link to each storage node. A node without an entry has not been tried yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageLinks {
    links: BTreeMap<NodeId, Result<StorageStatus, LinkError>>,
    /// The nodes that required credentials when they last reported. Losing a link opens nothing.
    closed: BTreeSet<NodeId>,
}

impl StorageLinks {
    /// Records the latest status of a node, or why its link is closed. Returns true if that changed.
    pub fn set(&mut self, node: NodeId, state: Result<StorageStatus, LinkError>) -> bool {
        let changed = self.links.get(&node) != Some(&state);
        match &state {
            Ok(status) if status.is_closed => self.closed.extend([node]),
            Ok(_) => self.closed.retain(|other| *other != node),
            Err(_) => {}
        }
        self.links.insert(node, state);
        changed
    }

    /// Forgets a node that has left the cluster.
    pub fn remove(&mut self, node: NodeId) {
        self.links.remove(&node);
        self.closed.remove(&node);
    }

    /// Returns true if a storage node requires credentials, so that the edge node must too.
    pub fn requires_credentials(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Iterates over the nodes whose links are open.
    pub fn open(&self) -> impl Iterator<Item = (NodeId, &StorageStatus)> {
        let links = self.links.iter();
        links.filter_map(|(node, state)| Some((*node, state.as_ref().ok()?)))
    }

    /// Returns true if the link to `node` is open.
    pub fn is_open(&self, node: NodeId) -> bool {
        self.links.get(&node).is_some_and(Result::is_ok)
    }

    /// Returns true if a link leads to a node that reaches the metadata leader.
    pub fn reaches_cluster(&self) -> bool {
        self.open()
            .any(|(_, status)| status.metadata_leader.is_some())
    }

    /// Returns the nodes that have a later version of the view than `known`.
    pub fn ahead_of(&self, known: u64) -> Vec<NodeId> {
        let ahead = self.open().filter(|(_, status)| status.view > known);
        ahead.map(|(node, _)| node).collect()
    }

    /// Returns the nodes that are reported to lead the metadata group, and are reachable.
    pub fn metadata_leaders(&self) -> BTreeSet<NodeId> {
        let reported = self.open().filter_map(|(_, status)| status.metadata_leader);
        reported.filter(|leader| self.is_open(*leader)).collect()
    }

    /// Returns the leader with the highest term of each shard whose leader is reachable.
    pub fn leaders(&self) -> BTreeMap<ShardId, (Term, NodeId)> {
        let mut leaders = BTreeMap::new();
        for (node, status) in self.open() {
            for &(shard, term) in &status.leads {
                let best = leaders.entry(shard).or_insert((term, node));
                *best = (term, node).max(*best);
            }
        }
        leaders
    }

    /// Describes each closed link whose error satisfies `wanted`.
    pub fn errors(&self, view: &View, wanted: impl Fn(&LinkError) -> bool) -> Vec<String> {
        let describe = |node: &crate::view::Node| {
            let error = self.links.get(&node.id)?.as_ref().err()?;
            wanted(error).then(|| format!("{} at {} {error}", node.name, node.addresses.peer))
        };
        view.member_nodes().filter_map(describe).collect()
    }

    /// Decides whether a starting node with this view may serve.
    ///
    /// No storage node may refuse it, but some may be down. Its view must be current, or it would
    /// accept credentials that were revoked.
    pub fn admission(&self, view: &View) -> Admission {
        let is_refusal = |error: &LinkError| !matches!(error, LinkError::Unreachable(_));
        if let Some(refusal) = self.errors(view, is_refusal).into_iter().next() {
            return Admission::Refused(refusal);
        }
        if view
            .member_nodes()
            .any(|node| !self.links.contains_key(&node.id))
        {
            return Admission::Connecting;
        }
        let why = match (
            self.reaches_cluster(),
            self.ahead_of(view.version).is_empty(),
        ) {
            (true, true) => return Admission::Admitted,
            (true, false) => "receiving the cluster state",
            (false, _) => {
                "waiting for the cluster: a majority of the storage nodes must be running"
            }
        };
        let mut parts = vec![why.to_owned()];
        parts.extend(self.errors(view, |_| true));
        Admission::Waiting(parts.join("; "))
    }

    /// Returns the input for the readiness check, which is the same as that of storage nodes.
    pub fn readiness(&self, view: &View) -> ReadinessInput {
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let other = |(_, status): (_, &StorageStatus)| Other {
            takes: true,
            reach: status.reach.clone(),
        };
        let leaders = self.leaders();
        let is_missed = |shard: &ShardId| !leaders.contains_key(shard) && !view.is_unloaded(*shard);
        let shards = view.shards.iter().map(|row| row.id);
        let missed: BTreeSet<ShardId> = shards.filter(is_missed).collect();
        ReadinessInput {
            store: Store::Takes,
            writing: Duration::ZERO,
            lag: OwnLag::default(),
            shards: count(view.shards.len()),
            reach: Reach {
                led: count(view.shards.len() - missed.len()),
                informed: self.reaches_cluster() && self.ahead_of(view.version).is_empty(),
                missed,
            },
            others: self.open().map(other).collect(),
            is_spared: false,
        }
    }
}
