//! Schedules the fan-out of one worker fairly between topics.
//!
//! A pass offers an update to all sessions of a topic, a few at a time, taking turns with other
//! topics. Updates that arrive during a pass are combined for the next one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_core::gap::Policy;

use super::attachment::LinkEnd;
use super::members::Member;
use super::run::Block;
use super::topic::Relay;

/// The number of sessions that are served before the worker checks its inbox and yields.
pub(super) const SESSIONS_PER_ROUND: usize = 64;
/// The time after which the worker yields even if it has served fewer. With large runs or TLS, a full
/// round would keep raft and the sockets waiting for many milliseconds (V1).
pub(super) const ROUND_TIME: Duration = Duration::from_millis(1);
/// The number of sessions of one topic that are served before the next topic has its turn. The clock
/// is read between turns, so one must be short even if each write takes 0.1 ms.
pub(super) const SESSIONS_PER_TURN: usize = 4;

/// A topic with at most this many sessions is served immediately.
const SMALL_AUDIENCE: usize = 2;

/// What a topic's sessions have yet to be offered.
#[derive(Clone, Default)]
pub(super) struct Update {
    /// True if the topic's rules have changed. They are applied before the blocks.
    pub(super) rules_changed: bool,
    /// The new blocks, in order.
    pub(super) blocks: Vec<Block>,
    /// True if the tail has also changed in another way, so that every session must check it again.
    pub(super) moved: bool,
    /// The credit of the runs in `blocks`. Holding it keeps the leader from outpacing the fan-out.
    pub(super) credit: Vec<Arc<Credit>>,
}

impl Update {
    fn is_empty(&self) -> bool {
        !self.rules_changed && !self.moved && self.blocks.is_empty()
    }

    fn add(&mut self, later: Self) {
        self.rules_changed |= later.rules_changed;
        self.moved |= later.moved;
        self.blocks.extend(later.blocks);
        self.credit.extend(later.credit);
    }
}

/// The flow-control credit of a run. Dropping it returns the credit to the link, even during a
/// panic, which would otherwise shrink the link's window permanently.
pub(super) struct Credit {
    pub(super) link: Arc<dyn LinkEnd>,
    bytes: u64,
    /// When the run was ready at the leader, by this node's clock.
    since: Duration,
    /// True if the run was offered to at least one session.
    served: AtomicBool,
}

impl Credit {
    pub(super) fn new(link: Arc<dyn LinkEnd>, bytes: u64, since: Duration) -> Self {
        let served = AtomicBool::new(false);
        Self {
            link,
            bytes,
            since,
            served,
        }
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        self.link.credit(self.bytes);
        if *self.served.get_mut() {
            self.link.note_delivery(self.since);
        }
    }
}

/// A relay's topic hash and memory address.
type Key = (u64, usize);

fn key(relay: &Arc<Relay>) -> Key {
    (relay.hash(), Arc::as_ptr(relay).addr())
}

/// The updates that result from one read of the inbox.
#[derive(Default)]
pub(super) struct Batch {
    update: BTreeMap<Key, (Arc<Relay>, Update)>,
}

impl Batch {
    /// Returns the update of a topic.
    pub(super) fn of(&mut self, relay: &Arc<Relay>) -> &mut Update {
        let fresh = || (relay.clone(), Update::default());
        &mut self.update.entry(key(relay)).or_insert_with(fresh).1
    }

    /// Holds a run's credit until its topic's update has been offered, if there is an update.
    pub(super) fn hold(&mut self, relay: &Arc<Relay>, credit: Credit) {
        if let Some((_, update)) = self.update.get_mut(&key(relay)) {
            update.credit.push(Arc::new(credit));
        }
    }

    pub(super) fn into_updates(self) -> impl Iterator<Item = (Arc<Relay>, Update)> {
        self.update.into_values()
    }
}

/// The pending fan-out of one worker.
#[derive(Default)]
pub(super) struct Rounds {
    topics: BTreeMap<Key, Topic>,
    /// All topics, in the order of their turns.
    line: VecDeque<Key>,
}

struct Topic {
    relay: Arc<Relay>,
    pass: Option<Pass>,
    /// The update for the next pass.
    next: Update,
}

/// One iteration over the sessions of a topic.
struct Pass {
    update: Update,
    policy: Option<Policy>,
    members: Arc<Vec<Member>>,
    served: usize,
    /// True if the topic's sessions have filters.
    is_indexed: bool,
}

impl Rounds {
    pub(super) fn add(&mut self, relay: Arc<Relay>, update: Update) {
        if let Some(topic) = self.topics.get_mut(&key(&relay)) {
            return topic.next.add(update);
        }
        self.enqueue(relay, None, update);
    }

    fn enqueue(&mut self, relay: Arc<Relay>, pass: Option<Pass>, next: Update) {
        let key = key(&relay);
        self.topics.insert(key, Topic { relay, pass, next });
        self.line.push_back(key);
    }

    /// Like [`add`](Self::add), but serves a topic with few sessions immediately if `max` allows
    /// it. Returns the number of sessions served.
    pub(super) fn begin(
        &mut self,
        relay: Arc<Relay>,
        update: Update,
        worker: usize,
        max: usize,
    ) -> usize {
        if max < SMALL_AUDIENCE || self.topics.contains_key(&key(&relay)) {
            self.add(relay, update);
            return 0;
        }
        let mut pass = Pass::new(&relay, worker, update);
        if pass.members.len() <= SMALL_AUDIENCE {
            return pass.go(&relay, worker, SMALL_AUDIENCE).max(1);
        }
        self.enqueue(relay, Some(pass), Update::default());
        0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.line.is_empty()
    }

    /// Serves at most `max` sessions of `worker`, and returns how many it served. It stops after
    /// the first turn at whose end `is_late` is true.
    pub(super) fn go(&mut self, worker: usize, max: usize, is_late: impl Fn() -> bool) -> usize {
        let mut served = 0;
        while served < max
            && (served == 0 || !is_late())
            && let Some(key) = self.line.pop_front()
        {
            let Some(topic) = self.topics.get_mut(&key) else {
                continue;
            };
            // A topic without sessions takes time too, so it counts as one.
            served += topic.go(worker, SESSIONS_PER_TURN.min(max - served)).max(1);
            if topic.pass.is_none() && topic.next.is_empty() {
                self.topics.remove(&key);
            } else {
                self.line.push_back(key);
            }
        }
        served
    }
}

impl Topic {
    fn go(&mut self, worker: usize, max: usize) -> usize {
        let Self { relay, pass, next } = self;
        let pass = pass.get_or_insert_with(|| Pass::new(relay, worker, std::mem::take(next)));
        let served = pass.go(relay, worker, max);
        if pass.served >= pass.members.len() {
            self.pass = None;
        }
        served
    }
}

impl Pass {
    fn new(relay: &Relay, worker: usize, update: Update) -> Self {
        let only_blocks = !update.moved && !update.rules_changed;
        let (members, is_indexed) =
            relay.audience(worker, only_blocks.then_some(&update.blocks[..]));
        if !members.is_empty() {
            let credit = update.credit.iter();
            credit.for_each(|credit| credit.served.store(true, Ordering::Relaxed));
        }
        // The rules are read after the list, so that no session on it already has newer ones.
        let policy = update.rules_changed.then(|| relay.rules());
        Self {
            update,
            policy,
            members,
            served: 0,
            is_indexed,
        }
    }

    fn go(&mut self, relay: &Relay, worker: usize, max: usize) -> usize {
        let Update { blocks, moved, .. } = &self.update;
        let some = self.members.iter().skip(self.served).take(max);
        let mut count = 0;
        for member in some {
            count += 1;
            if let Some((sub, reader)) = member.reach() {
                if let Some(policy) = self.policy {
                    reader.rule(sub, policy);
                }
                reader.offer(sub, blocks, *moved);
            }
        }
        self.served += count;
        if self.is_indexed
            && self.served >= self.members.len()
            && let Some(last) = blocks.last()
        {
            relay.set_offered(worker, last.end());
        }
        count
    }
}
