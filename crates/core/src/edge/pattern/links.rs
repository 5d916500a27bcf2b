//! An edge's links for patterns: which node serves each shard, and which changes each node has yet
//! to be sent.
//!
//! A shard's *route* names the node that the edge has asked for the shard's runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::{NodeId, ShardId, Term};
use crate::link::Redirect;
use crate::name::TopicPattern;
use crate::pattern_link::{Follow, FollowUpdate};

/// A leader reports on each shard every second, and is considered lost after this much silence.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a link stays open while it serves no shard. Keeping the link saves sending all patterns
/// to the node again.
const LINK_LINGER: Duration = Duration::from_secs(10);
/// The maximum number of new patterns in one `FollowUpdate` that is sent to a leader.
const MAX_ADDED: usize = 1_024;

#[derive(Clone)]
struct Route {
    node: NodeId,
    term: Term,
    /// False until the leader has responded to the request to follow the shard. Runs that arrive
    /// before the response belong to an earlier request.
    started: bool,
    heard: Duration,
}

#[derive(Default)]
struct Link {
    /// The highest pattern number that has been sent to the node on this link.
    sent: u64,
    removed: Vec<u64>,
    shards: Vec<Follow>,
    /// When the link was last known to serve a shard.
    used: Duration,
}

/// The patterns that an edge follows, and its links to the nodes that lead shards.
pub(super) struct Links {
    patterns: BTreeMap<u64, TopicPattern>,
    routes: Vec<Option<Route>>,
    links: BTreeMap<NodeId, Link>,
}

impl Links {
    pub(super) fn new(shards: usize) -> Self {
        Self {
            patterns: BTreeMap::new(),
            routes: vec![None; shards],
            links: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, number: u64, pattern: TopicPattern) {
        self.patterns.insert(number, pattern);
    }

    pub(super) fn remove(&mut self, number: u64) {
        self.patterns.remove(&number);
        for link in self.links.values_mut().filter(|link| link.sent >= number) {
            link.removed.push(number);
        }
    }

    pub(super) fn follow(&mut self, follow: Follow, node: NodeId, term: Term, now: Duration) {
        self.routes[follow.shard.0 as usize] = Some(Route {
            node,
            term,
            started: false,
            heard: now,
        });
        let link = self.links.entry(node).or_default();
        link.shards.push(follow);
        link.used = now;
    }

    pub(super) fn has_update(&self, node: NodeId) -> bool {
        self.links.get(&node).is_some_and(|link| {
            let lacks_patterns = self.patterns.range(link.sent + 1..).next().is_some();
            lacks_patterns || !link.removed.is_empty() || !link.shards.is_empty()
        })
    }

    pub(super) fn take_update(&mut self, node: NodeId) -> FollowUpdate {
        let mut update = FollowUpdate::default();
        let Some(link) = self.links.get_mut(&node) else {
            return update;
        };
        update.removed = std::mem::take(&mut link.removed);
        let mut unsent = self.patterns.range(link.sent + 1..);
        for (number, pattern) in unsent.by_ref().take(MAX_ADDED) {
            update.added.insert(*number, pattern.clone());
            link.sent = *number;
        }
        // Ask for shards only after all patterns have been sent. A leader sends missed matches only
        // for the patterns that it knows when it is asked for the shard.
        if unsent.next().is_none() {
            update.shards = std::mem::take(&mut link.shards);
        }
        update
    }

    /// Records that `node` has reported on a shard. `starts` is true for the response to the
    /// request to follow the shard. Returns false if the shard is not assigned to the node, or if
    /// the report precedes that response.
    pub(super) fn on_report(
        &mut self,
        node: NodeId,
        shard: ShardId,
        starts: bool,
        now: Duration,
    ) -> bool {
        let route = self.routes.get_mut(shard.0 as usize);
        let Some(route) = route.and_then(Option::as_mut) else {
            return false;
        };
        let applies = route.node == node && (route.started || starts);
        if applies {
            (route.started, route.heard) = (true, now);
        }
        applies
    }

    /// Ends a shard's assignment to `node`, and returns whether the node had responded. Returns
    /// `None` if the shard is not assigned to the node.
    pub(super) fn end(&mut self, node: NodeId, shard: ShardId) -> Option<bool> {
        let route = self.routes.get_mut(shard.0 as usize)?;
        Some(route.take_if(|route| route.node == node)?.started)
    }

    pub(super) fn close(&mut self, node: NodeId) {
        self.links.remove(&node);
    }

    /// Returns true if the leader of every shard has reported recently.
    pub(super) fn are_live(&self, now: Duration) -> bool {
        let is_live = |route: &Route| route.started && now < route.heard + SILENCE_TIMEOUT;
        (self.routes.iter()).all(|route| route.as_ref().is_some_and(is_live))
    }

    /// Returns the nodes whose links must be closed. Such a node has served no shard for
    /// `LINK_LINGER`, has stopped reporting on a shard, or still serves a shard that another node
    /// leads in a newer term.
    pub(super) fn stale(
        &mut self,
        now: Duration,
        known_leader: impl Fn(ShardId) -> Redirect,
    ) -> BTreeSet<NodeId> {
        let mut stale = BTreeSet::new();
        for (shard, route) in (0..).zip(&self.routes) {
            let Some(route) = route else { continue };
            let known = known_leader(ShardId(shard));
            let is_deposed = known.term > route.term && known.leader != Some(route.node);
            if is_deposed || now >= route.heard + SILENCE_TIMEOUT {
                stale.insert(route.node);
            }
            if let Some(link) = self.links.get_mut(&route.node) {
                link.used = now;
            }
        }
        let unused = self.links.iter();
        let unused = unused.filter(|(_, link)| now >= link.used + LINK_LINGER);
        stale.extend(unused.map(|(node, _)| *node));
        stale
    }
}
