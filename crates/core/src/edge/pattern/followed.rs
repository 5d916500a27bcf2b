//! The patterns that an edge follows: one head for each shard, and a tail for each pattern.
//!
//! A run moves the head of all patterns at once, so it costs nothing for those that it does not name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::links::Links;
use super::tail::{Cached, ShardTail, Tail};
use crate::id::{NodeId, ShardId, Term};
use crate::link::{ReadError, Redirect};
use crate::name::TopicPattern;
use crate::pattern_link::{Follow, FollowUpdate, Followed, Matched, PatternRun, ShardPlace};

/// The memory of a cached match, apart from its message and one encoding of it.
const ITEM_OVERHEAD: u64 = 512;
/// The maximum size of one pattern's tail.
const MAX_TAIL_BYTES: u64 = 8 << 20;
/// The time that connected subscribers have to take a message whose topic is deleted right after it.
const DELETION_DELAY: Duration = Duration::from_millis(200);

/// How far a shard's leaders have reported.
#[derive(Clone, Copy, Default)]
struct Head {
    place: Option<ShardPlace>,
    /// The patterns up to this number have a floor in the shard, and are included in its runs.
    newest: u64,
}

/// The state that all subscribers of patterns on one edge share. `T` is a match in the form in which
/// it is delivered. Methods that take a node ignore what a former leader still sends.
pub struct FollowedPatterns<T> {
    links: Links,
    heads: Vec<Head>,
    /// How often any head has moved.
    moves: u64,
    tails: BTreeMap<u64, Tail<T>>,
    /// The patterns whose tails have matches, and the total size of those tails.
    cached: BTreeSet<u64>,
    bytes: u64,
    budget: u64,
    /// The patterns whose readers have something new to do.
    woken: BTreeSet<u64>,
    serial: u64,
    /// Stands in for the matches of a tail that has none.
    no_items: VecDeque<Cached<T>>,
}

impl<T> FollowedPatterns<T> {
    /// Creates the state for a cluster of `shards` shards, with `budget` bytes for all tails.
    pub fn new(shards: usize, budget: u64) -> Self {
        Self {
            links: Links::new(shards),
            heads: vec![Head::default(); shards],
            moves: 0,
            tails: BTreeMap::new(),
            cached: BTreeSet::new(),
            bytes: 0,
            budget,
            woken: BTreeSet::new(),
            serial: 0,
            no_items: VecDeque::new(),
        }
    }

    /// Starts to follow a pattern, whose number must be higher than any before. The pattern may be
    /// read once [`Self::current_through`] has reached its number.
    pub fn add(&mut self, number: u64, pattern: TopicPattern) {
        self.links.add(number, pattern);
        self.tails.insert(number, Tail::new(self.heads.len()));
    }

    pub fn remove(&mut self, number: u64) {
        self.links.remove(number);
        self.cached.remove(&number);
        self.bytes -= self.tails.remove(&number).map_or(0, |tail| tail.bytes);
    }

    pub(super) fn head(&self, shard: usize) -> ShardPlace {
        self.heads[shard].place.unwrap_or_default()
    }

    pub(super) fn moves(&self) -> u64 {
        self.moves
    }

    /// Iterates over the parts of a pattern's tail, in the order of the shards.
    pub(super) fn tails(&self, number: u64) -> impl Iterator<Item = ShardTail<'_, T>> {
        let tail = self.tails.get(&number);
        let floors = tail.map_or(&[][..], |tail| &tail.floors);
        floors.iter().enumerate().map(move |(shard, floor)| {
            let items = tail.and_then(|tail| tail.items.get(shard));
            let (index, head) = (*floor, self.head(shard));
            ShardTail {
                floor: ShardPlace { index, ..head },
                head,
                items: items.unwrap_or(&self.no_items),
            }
        })
    }

    pub(super) fn has_items(&self, number: u64) -> bool {
        self.cached.contains(&number)
    }

    /// Returns the number up to which the leader of every shard follows the patterns, or 0 unless all
    /// have reported recently.
    pub fn current_through(&self, now: Duration) -> u64 {
        let newest = self.heads.iter().map(|head| head.newest).min();
        newest.filter(|_| self.links.are_live(now)).unwrap_or(0)
    }

    /// Assigns a shard that has no leader to a node, which is presumed to lead it in `term`.
    pub fn follow(&mut self, shard: ShardId, node: NodeId, term: Term, now: Duration) {
        let after = self.heads[shard.0 as usize].place;
        self.links.follow(Follow { shard, after }, node, term, now);
    }

    /// Returns true if the link to a node has something to send.
    pub fn has_update(&self, node: NodeId) -> bool {
        self.links.has_update(node)
    }

    pub fn take_update(&mut self, node: NodeId) -> FollowUpdate {
        self.links.take_update(node)
    }

    /// Records that the link to a node has closed, and returns the shards that need another leader.
    pub fn close(&mut self, node: NodeId) -> Vec<ShardId> {
        self.links.close(node);
        let shards = (0..self.heads.len() as u32).map(ShardId);
        shards.filter(|shard| self.end(node, *shard)).collect()
    }

    fn end(&mut self, node: NodeId, shard: ShardId) -> bool {
        let had_started = self.links.end(node, shard);
        if had_started == Some(true) {
            // Without a leader, nothing would report that a cached message was deleted (C36).
            self.edit_cached(|tail| tail.drop_through(shard.0 as usize, u64::MAX));
        }
        had_started.is_some()
    }

    /// Drops the matches that are old or deleted, and returns the nodes whose links must be closed.
    /// Call this every second.
    pub fn tick(
        &mut self,
        now: Duration,
        known_leader: impl Fn(ShardId) -> Redirect,
    ) -> BTreeSet<NodeId> {
        for number in self.cached.clone() {
            self.edit(number, |tail| tail.apply_deletions(now));
            self.trim(number, now);
        }
        self.links.stale(now, known_leader)
    }

    /// Returns true if a pattern's tail may have a message that is known to be deleted.
    pub fn has_deletions(&self, number: u64) -> bool {
        self.tails.get(&number).is_some_and(Tail::has_deletions)
    }

    /// Drops the matches that may have been deleted, without waiting for [`DELETION_DELAY`].
    pub fn apply_deletions(&mut self, number: u64) {
        self.edit(number, |tail| tail.apply_deletions(Duration::MAX));
    }

    /// Drops all matches. Readers that have not received them read pages.
    pub fn clear(&mut self) {
        for shard in 0..self.heads.len() {
            self.edit_cached(|tail| tail.drop_through(shard, u64::MAX));
        }
    }

    /// Returns the patterns whose readers must be woken.
    pub fn take_woken(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.woken)
    }

    fn edit(&mut self, number: u64, edit: impl FnOnce(&mut Tail<T>)) {
        let Some(tail) = self.tails.get_mut(&number) else {
            return;
        };
        self.bytes -= tail.bytes;
        edit(tail);
        self.bytes += tail.bytes;
        if tail.bytes == 0 {
            self.cached.remove(&number);
        } else {
            self.cached.insert(number);
        }
    }

    fn edit_cached(&mut self, edit: impl Fn(&mut Tail<T>)) {
        for number in self.cached.clone() {
            self.edit(number, &edit);
        }
    }

    /// Trims one tail by the amount by which all tails exceed their budget, but not below an equal
    /// share. A busy pattern can thus use the room that idle ones do not need.
    fn trim(&mut self, number: u64, now: Duration) {
        let share = self.budget / self.cached.len().max(1) as u64;
        let excess = self.bytes.saturating_sub(self.budget);
        self.edit(number, |tail| {
            let budget = tail.bytes.saturating_sub(excess).max(share);
            tail.trim(budget.min(MAX_TAIL_BYTES), now);
        });
    }

    /// Makes a pattern continue after `at` in a shard. Readers below that must read pages.
    fn restart(&mut self, number: u64, shard: usize, at: ShardPlace) {
        self.edit(number, |tail| tail.restart(shard, at));
        self.woken.insert(number);
    }
}

impl<T: From<Matched> + Clone> FollowedPatterns<T> {
    /// Takes an event of the link to `node`. Returns a shard that needs another leader, and why.
    pub fn receive(
        &mut self,
        node: NodeId,
        event: Followed,
        now: Duration,
    ) -> Option<(ShardId, ReadError)> {
        match event {
            Followed::Start { shard, at } if self.links.on_report(node, shard, true, now) => {
                self.on_start(shard.0 as usize, at);
            }
            Followed::Run(run) if self.links.on_report(node, run.shard, false, now) => {
                self.on_run(run, now);
            }
            Followed::Start { .. } | Followed::Run(_) => {}
            Followed::Erased {
                shard,
                through,
                patterns,
            } => {
                for number in patterns {
                    if let Some(tail) = self.tails.get_mut(&number) {
                        tail.erase(shard.0 as usize, through, now + DELETION_DELAY);
                    }
                }
            }
            Followed::Ended { shard, why } => return self.end(node, shard).then_some((shard, why)),
        }
        None
    }

    fn on_start(&mut self, shard: usize, at: ShardPlace) {
        if self.heads[shard].place.replace(at) != Some(at) {
            self.moves += 1;
            for number in Vec::from_iter(self.tails.keys().copied()) {
                self.restart(number, shard, at);
            }
        }
    }

    fn on_run(&mut self, run: PatternRun, now: Duration) {
        let shard = run.shard.0 as usize;
        let included = self.heads[shard].newest;
        let cache = |matched: Matched| {
            self.serial += 1;
            Cached {
                serial: self.serial,
                key: matched.order(),
                cost: 2 * matched.cost() + ITEM_OVERHEAD,
                item: T::from(matched),
                arrived: now,
            }
        };
        let items = Vec::from_iter(run.items.into_iter().map(cache));
        for (&number, indexes) in run.matches.range(..=included) {
            // Trimming comes first, so that readers can take even a batch that exceeds the budget.
            if self.woken.insert(number) {
                self.trim(number, now);
            }
            let matches = indexes.iter().filter_map(|at| items.get(*at as usize));
            self.edit(number, |tail| {
                matches.for_each(|cached| tail.push(shard, cached.clone()));
            });
        }
        for number in run.skipped {
            self.restart(number, shard, run.through);
        }
        if run.newest > included {
            for (_, tail) in self.tails.range_mut(included + 1..=run.newest) {
                tail.floors[shard] = run.through.index;
            }
        }
        self.moves += u64::from(self.heads[shard].place != Some(run.through));
        self.heads[shard] = Head {
            place: Some(run.through),
            newest: included.max(run.newest),
        };
    }
}
