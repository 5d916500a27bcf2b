//! The edge nodes that one storage node knows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{EdgeNode, EdgeReport, EdgeState, EdgeStatus, LINK_TIMEOUT};
use crate::fitness::EdgeFault;
use crate::id::NodeId;
use crate::presence::GRACE_MS;
use crate::presence::link::LEASE;
use crate::view::View;

/// How long after its last report the presence members of an edge node may still be listed.
const MEMBERS_LAST: Duration = LEASE.saturating_add(Duration::from_millis(GRACE_MS));
/// Maximum length of a name, an address or a version, in bytes.
const MAX_TEXT: usize = 261;

/// Why a storage node does not accept an edge node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EdgeRefusal {
    #[error("its ID, name or an address is not valid")]
    Invalid,
    #[error("{0} is the name of a storage node: give this node another `name`")]
    NameOfStorageNode(String),
    #[error("another edge node named {0} is running: stop it, or give this node another `name`")]
    NameInUse(String),
    #[error(
        "the limit of {0} edge nodes is reached: raise `peer.max_edges` on the storage nodes. If \
         it is higher already, raise their limit on open files to 131072"
    )]
    TooMany(usize),
}

/// One link of an edge node. A newer link of the same node replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EdgeLink {
    node: NodeId,
    number: u64,
}

#[derive(Debug)]
struct Row {
    node: EdgeNode,
    report: EdgeReport,
    reported_at: Duration,
    /// The number of its link, while that is open.
    link: Option<u64>,
    /// Whether an operator has asked it to drain.
    drain: bool,
}

impl Row {
    fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.reported_at)
    }

    fn is_alive(&self, now: Duration) -> bool {
        self.link.is_some() && self.silence(now) < LINK_TIMEOUT
    }
}

/// The edge nodes that are connected to a storage node, or were a moment ago.
#[derive(Debug)]
pub struct Registry {
    rows: BTreeMap<NodeId, Row>,
    limit: usize,
    /// When this storage node may last have missed edge nodes: at its start, and while it was paused or
    /// cut off.
    unsure_at: Duration,
    ticked: Duration,
    /// The number of links that were opened so far.
    links: u64,
}

impl Registry {
    /// An edge node is forgotten after this much silence.
    pub const FORGET_AFTER: Duration = Duration::from_secs(30);

    /// Creates a registry that accepts `limit` running edge nodes.
    #[must_use]
    pub fn new(limit: usize, now: Duration) -> Self {
        Self {
            rows: BTreeMap::new(),
            limit,
            unsure_at: now,
            ticked: now,
            links: 0,
        }
    }

    /// Accepts a new link of an edge node, or says why not.
    ///
    /// A node that already has clients is not refused because of its name, and may exceed the limit
    /// up to twice. Otherwise a waiting node could take its place while this one restarts.
    pub fn open(
        &mut self,
        node: EdgeNode,
        report: EdgeReport,
        view: &View,
        now: Duration,
    ) -> Result<EdgeLink, EdgeRefusal> {
        let at = &node.addresses;
        let texts = [
            &node.name,
            &node.version,
            &at.peer,
            &at.edge,
            &at.grpc,
            &at.ops,
        ];
        if !node.id.is_edge() || node.name.is_empty() || texts.iter().any(|t| t.len() > MAX_TEXT) {
            return Err(EdgeRefusal::Invalid);
        }
        let others = self.rows.values().filter(|row| row.node.id != node.id);
        let running = others.filter(|row| row.is_alive(now));
        let is_new = report.state == EdgeState::Joining;
        if is_new && view.node_named(&node.name).is_some() {
            return Err(EdgeRefusal::NameOfStorageNode(node.name));
        }
        if is_new && running.clone().any(|row| row.node.name == node.name) {
            return Err(EdgeRefusal::NameInUse(node.name));
        }
        if running.count() >= self.limit.saturating_mul(if is_new { 1 } else { 2 }) {
            return Err(EdgeRefusal::TooMany(self.limit));
        }
        let known = self.rows.get(&node.id);
        if !is_new && known.is_none_or(|row| row.silence(now) >= MEMBERS_LAST) {
            self.unsure_at = now;
        }
        self.make_room(now);
        self.links += 1;
        let link = EdgeLink {
            node: node.id,
            number: self.links,
        };
        let row = Row {
            drain: self.rows.get(&node.id).is_some_and(|row| row.drain),
            node,
            report,
            reported_at: now,
            link: Some(link.number),
        };
        self.rows.insert(link.node, row);
        Ok(link)
    }

    /// Forgets the node that has been away longest, if nodes come and go faster than they expire.
    fn make_room(&mut self, now: Duration) {
        if self.rows.len() < self.limit.saturating_mul(4) {
            return;
        }
        let away = self.rows.values().filter(|row| !row.is_alive(now));
        if let Some(oldest) = away.min_by_key(|row| row.reported_at).map(|r| r.node.id) {
            self.rows.remove(&oldest);
        }
    }

    fn row_of(&mut self, link: EdgeLink) -> Option<&mut Row> {
        let row = self.rows.get_mut(&link.node)?;
        (row.link == Some(link.number)).then_some(row)
    }

    /// Records a report. Returns whether the node should drain, or `None` if the link must close.
    pub fn report(&mut self, link: EdgeLink, report: EdgeReport, now: Duration) -> Option<bool> {
        let row = self.row_of(link)?;
        (row.report, row.reported_at) = (report, now);
        (row.report.state != EdgeState::Stopped).then_some(row.drain)
    }

    /// Records that a link has closed. A node that never had clients is forgotten at once.
    pub fn close(&mut self, link: EdgeLink) {
        let Some(row) = self.row_of(link) else { return };
        row.link = None;
        if row.report.state == EdgeState::Joining {
            self.rows.remove(&link.node);
        }
    }

    /// Forgets the nodes that have stayed away. Call this several times a second. `is_connected` says
    /// whether this storage node reaches the rest of its cluster.
    pub fn tick(&mut self, is_connected: bool, now: Duration) {
        let was_paused = now.saturating_sub(self.ticked) >= LINK_TIMEOUT;
        self.ticked = now;
        if was_paused || !is_connected {
            self.unsure_at = now;
        }
        self.rows
            .retain(|_, row| row.silence(now) < Self::FORGET_AFTER);
    }

    /// Asks a node to drain, with the response to its next report.
    pub fn drain(&mut self, node: NodeId) {
        if let Some(row) = self.rows.get_mut(&node) {
            row.drain = true;
        }
    }

    /// Returns the number of nodes that are connected.
    pub fn alive(&self, now: Duration) -> usize {
        self.rows.values().filter(|row| row.is_alive(now)).count()
    }

    /// Lists the storage nodes of `view` that the serving edge nodes cannot call.
    pub fn faults(&self, view: &View, now: Duration) -> Vec<EdgeFault> {
        let serving = self.rows.values().filter(|row| {
            row.is_alive(now)
                && row.report.state == EdgeState::Serving
                && !row.report.unreached.is_empty()
        });
        let serving: Vec<&Row> = serving.collect();
        let of_target = |target: NodeId| {
            let missing = serving
                .iter()
                .filter(move |row| row.report.unreached.contains(&target));
            missing
                .take(EdgeFault::MAX_PER_TARGET)
                .map(move |row| EdgeFault {
                    target,
                    edge: row.node.id,
                    edge_name: row.node.name.clone(),
                })
        };
        view.member_nodes()
            .flat_map(|node| of_target(node.id))
            .collect()
    }

    /// Lists the nodes for operators, by name. A silent node is left out once a later one has its
    /// name.
    pub fn list(&self, now: Duration) -> Vec<EdgeStatus> {
        let served = self.rows.values();
        let mut rows: Vec<&Row> = served
            .filter(|row| row.report.state != EdgeState::Joining)
            .collect();
        rows.sort_by_key(|row| (&row.node.name, !row.is_alive(now), row.silence(now)));
        rows.dedup_by(|row, first| row.node.name == first.node.name && !row.is_alive(now));
        rows.retain(|row| row.report.state != EdgeState::Stopped);
        let status = |row: &Row| EdgeStatus {
            node: row.node.clone(),
            alive: row.is_alive(now),
            draining: row.drain || row.report.state == EdgeState::Draining,
            clock_ahead_ms: row.report.clock_ahead_ms,
        };
        rows.into_iter().map(status).collect()
    }

    /// Returns the nodes whose claims a new leader must wait for before its member lists are
    /// complete. A dead node never responds, so its members get their grace period.
    pub fn may_have_members(&self, now: Duration) -> BTreeSet<NodeId> {
        let recent = self.rows.values().filter(|row| {
            row.report.state != EdgeState::Joining && row.silence(now) < MEMBERS_LAST
        });
        let mut nodes: BTreeSet<NodeId> = recent.map(|row| row.node.id).collect();
        // A storage node that was away does not know the edge nodes that have not reconnected yet, or
        // that died meanwhile. No node has the ID 0, so it stands for them.
        if self.links > 0 && now.saturating_sub(self.unsure_at) < MEMBERS_LAST {
            nodes.insert(NodeId(0));
        }
        nodes
    }
}
