//! A pattern that an edge follows: the leader of each shard, and the tail of recent matches.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::cursor::{ItemKey, Mark};
use crate::id::{NodeId, ShardId};
use crate::link::Redirect;
use crate::pattern_link::{Follow, Matched, ShardPlace};

/// A leader reports on each shard every second, and is considered lost after this much silence.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a match stays in the tail.
const MAX_AGE: Duration = Duration::from_secs(30);
/// The memory of a cached match, apart from its message and one encoding of it.
const ITEM_OVERHEAD: u64 = 512;

/// A match in the tail.
pub(super) struct Cached<T> {
    /// Orders the matches of all shards by their arrival.
    pub(super) serial: u64,
    pub(super) key: ItemKey,
    pub(super) item: T,
    cost: u64,
    arrived: Duration,
}

struct Route {
    to: Redirect,
    /// False until the leader has responded. Anything before that belongs to an earlier request.
    started: bool,
    heard: Duration,
}

/// The part of the tail that belongs to one shard. It has every match after `floor`, up to `head`.
pub(super) struct ShardTail<T> {
    route: Option<Route>,
    has_head: bool,
    pub(super) floor: ShardPlace,
    pub(super) head: ShardPlace,
    pub(super) items: VecDeque<Cached<T>>,
}

impl<T> ShardTail<T> {
    /// Returns true if a reader at `mark` can continue from the tail.
    pub(super) fn covers(&self, mark: &Mark) -> bool {
        let range = self.floor.order()..=self.head.order();
        !mark.place.owes_gap() && range.contains(&mark.place.order())
    }

    /// Drops the oldest matches while `is_old` holds, and returns their cost.
    fn drop_while(&mut self, is_old: impl Fn(&Cached<T>) -> bool) -> u64 {
        let mut cost = 0;
        while let Some(first) = self.items.front().filter(|first| is_old(first)) {
            self.floor.index = first.key.0;
            cost += first.cost;
            self.items.pop_front();
        }
        if self.items.is_empty() {
            self.items = VecDeque::new();
        }
        cost
    }
}

/// The state that all subscribers of a pattern on one edge share. `T` is a match in the form in
/// which it is delivered. Methods that take a node ignore what a former leader still sends.
pub struct FollowedPattern<T> {
    pub(super) shards: Vec<ShardTail<T>>,
    serial: u64,
    bytes: u64,
}

impl<T: From<Matched>> FollowedPattern<T> {
    pub fn new(shards: usize) -> Self {
        let empty = |_| ShardTail {
            route: None,
            has_head: false,
            floor: ShardPlace::default(),
            head: ShardPlace::default(),
            items: VecDeque::new(),
        };
        Self {
            shards: (0..shards).map(empty).collect(),
            serial: 0,
            bytes: 0,
        }
    }

    /// Returns true if the leader of every shard has reported recently.
    pub fn is_current(&self, now: Duration) -> bool {
        let is_live = |route: &Route| route.started && now < route.heard + SILENCE_TIMEOUT;
        self.shards
            .iter()
            .all(|tail| tail.route.as_ref().is_some_and(is_live))
    }

    /// Returns true if the leader of every shard has reported up to its place in `heads`.
    pub fn has_reached(&self, heads: &[ShardPlace]) -> bool {
        let mut shards = self.shards.iter().zip(heads);
        shards.all(|(tail, head)| tail.head.order() >= head.order())
    }

    /// Assigns a shard to its presumed leader, and returns the request to send there.
    pub fn follow(&mut self, shard: ShardId, to: Redirect, now: Duration) -> Follow {
        let tail = &mut self.shards[shard.0 as usize];
        tail.route = Some(Route {
            to,
            started: false,
            heard: now,
        });
        Follow {
            shard,
            after: tail.has_head.then_some(tail.head),
        }
    }

    fn routes(&self) -> impl Iterator<Item = (ShardId, NodeId, &Route)> {
        (0..).zip(&self.shards).filter_map(|(shard, tail)| {
            let route = tail.route.as_ref()?;
            Some((ShardId(shard), route.to.leader?, route))
        })
    }

    /// Returns the shards that are assigned to a node.
    pub fn shards_at(&self, node: NodeId) -> Vec<ShardId> {
        let routes = self.routes().filter(|(_, leader, _)| *leader == node);
        routes.map(|(shard, ..)| shard).collect()
    }

    /// Returns the nodes that are silent about a shard, or have not noticed that another node leads
    /// it in a newer term.
    pub fn stale_leaders(
        &self,
        now: Duration,
        known_leader: impl Fn(ShardId) -> Redirect,
    ) -> BTreeSet<NodeId> {
        let stale = self.routes().filter(|(shard, _, route)| {
            let known = known_leader(*shard);
            let is_deposed = known.term > route.to.term && known.leader != route.to.leader;
            is_deposed || now >= route.heard + SILENCE_TIMEOUT
        });
        stale.map(|(_, node, _)| node).collect()
    }

    /// Ends a shard's assignment to `node`. Returns true if the shard now needs another leader.
    pub fn on_ended(&mut self, node: NodeId, shard: ShardId) -> bool {
        let Some(tail) = self.shards.get_mut(shard.0 as usize) else {
            return false;
        };
        let ended = tail.route.take_if(|route| route.to.leader == Some(node));
        if ended.is_some() {
            // Without a leader, nothing would report that a cached message was deleted (C36).
            self.bytes -= tail.drop_while(|_| true);
        }
        ended.is_some()
    }

    /// Records a report from `node`, and returns the shard's tail if the report applies to it.
    fn on_report(
        &mut self,
        node: NodeId,
        shard: ShardId,
        starts: bool,
        now: Duration,
    ) -> Option<&mut ShardTail<T>> {
        let tail = self.shards.get_mut(shard.0 as usize)?;
        let route = tail
            .route
            .as_mut()
            .filter(|route| route.to.leader == Some(node))?;
        route.started |= starts;
        if !route.started {
            return None;
        }
        route.heard = now;
        Some(tail)
    }

    /// Records that the shard's runs continue after `at`. Readers below it must read pages.
    pub fn on_start(&mut self, node: NodeId, shard: ShardId, at: ShardPlace, now: Duration) {
        if let Some(tail) = self.on_report(node, shard, true, now)
            && (!tail.has_head || tail.head != at)
        {
            let freed = tail.drop_while(|_| true);
            (tail.floor, tail.head, tail.has_head) = (at, at, true);
            self.bytes -= freed;
        }
    }

    /// Appends all matches up to `through`. There may be none.
    pub fn on_run(
        &mut self,
        node: NodeId,
        shard: ShardId,
        items: Vec<Matched>,
        through: ShardPlace,
        now: Duration,
    ) {
        let (mut serial, mut bytes) = (self.serial, self.bytes);
        let Some(tail) = self.on_report(node, shard, false, now) else {
            return;
        };
        for matched in items {
            let (key, cost) = (matched.order(), 2 * matched.cost() + ITEM_OVERHEAD);
            serial += 1;
            bytes += cost;
            tail.items.push_back(Cached {
                serial,
                key,
                item: matched.into(),
                cost,
                arrived: now,
            });
        }
        tail.head = through;
        (self.serial, self.bytes) = (serial, bytes);
    }

    /// Drops the matches up to an entry, because one of them may have been deleted (C36).
    pub fn on_erased(&mut self, shard: ShardId, through: u64) {
        if let Some(tail) = self.shards.get_mut(shard.0 as usize) {
            self.bytes -= tail.drop_while(|cached| cached.key.0 <= through);
        }
    }

    /// Drops all matches. Readers that have not received them read pages.
    pub fn clear(&mut self) {
        for tail in &mut self.shards {
            self.bytes -= tail.drop_while(|_| true);
        }
    }

    /// Drops the oldest matches until the rest are recent and fit into `budget` bytes.
    pub fn trim(&mut self, budget: u64, now: Duration) {
        loop {
            let firsts = self.shards.iter_mut().filter_map(|tail| {
                let first = tail.items.front()?;
                Some((first.serial, first.arrived, first.key.0, tail))
            });
            match firsts.min_by_key(|(serial, ..)| *serial) {
                Some((_, arrived, entry, tail))
                    if self.bytes > budget || now >= arrived + MAX_AGE =>
                {
                    self.bytes -= tail.drop_while(|cached| cached.key.0 == entry);
                }
                _ => return,
            }
        }
    }
}
