//! One relay: the state of `core::relay` for a topic, and its live subscriptions.
//!
//! The relay is shared by the sessions that read it and by its actor, which alone changes the tail.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{LastDeletion, Policy, Resumed};
use fanfare_core::link::Run;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::{Follow, Next, RunStorage, Span, TopicEnd};
use parking_lot::Mutex;

use super::attachment::Attachment;
use super::filter::{Filter, keys_of};
use super::members::{LiveReader, Member, MemberKey, Members};
use super::run::{Block, EdgeRun};

/// The state of a topic that this edge follows.
pub(super) type Followed = fanfare_core::relay::FollowedTopic<Attachment, Arc<EdgeRun>>;
/// An action that results from a change of that state.
pub(super) type Effect = fanfare_core::relay::Effect<Attachment, Arc<EdgeRun>>;

/// The memory budget for the tails of all topics.
pub(super) struct TailBudget {
    /// The bytes in use.
    pub(super) bytes: AtomicU64,
    limit: u64,
    /// True if a tail has been trimmed for lack of memory since the last sweep.
    pub(super) scarce: AtomicBool,
}

impl TailBudget {
    /// The maximum size of one topic's tail.
    const MAX_TAIL_BYTES: u64 = 1 << 20;

    pub(super) fn new(limit: u64) -> Self {
        Self {
            bytes: AtomicU64::new(0),
            limit,
            scarce: AtomicBool::new(false),
        }
    }

    /// Accounts for a tail whose size was `before`, and trims it. Over the budget, a topic keeps
    /// only its newest run, and sessions that are behind read history instead.
    fn settle(&self, before: u64, followed: &mut Followed) {
        let after = followed.bytes();
        let Some(more) = after.checked_sub(before).filter(|more| *more > 0) else {
            self.bytes.fetch_sub(before - after, Ordering::Relaxed);
            return;
        };
        let total = self.bytes.fetch_add(more, Ordering::Relaxed) + more;
        let scarce = total > self.limit;
        if scarce {
            self.scarce.store(true, Ordering::Relaxed);
        }
        followed.trim(if scarce { 0 } else { Self::MAX_TAIL_BYTES });
        self.bytes
            .fetch_sub(after - followed.bytes(), Ordering::Relaxed);
    }
}

/// A topic on this edge.
pub(crate) struct Relay {
    topic: TopicName,
    hash: u64,
    /// The worker that owns this relay, and the total number of workers.
    worker: usize,
    workers: usize,
    followed: Mutex<Followed>,
    members: Mutex<Members>,
    leases: AtomicUsize,
    idle_since: Mutex<Option<Duration>>,
}

impl Relay {
    pub(super) fn new(topic: TopicName, hash: u64, worker: usize, workers: usize) -> Self {
        Self {
            topic,
            hash,
            worker,
            workers,
            followed: Mutex::default(),
            members: Mutex::default(),
            leases: AtomicUsize::new(0),
            idle_since: Mutex::default(),
        }
    }

    pub(crate) fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn worker(&self) -> usize {
        self.worker
    }

    /// Returns true also while the topic has no reader, because a user's own topic waits for that user.
    pub(crate) fn has_one_reader(&self) -> bool {
        self.leases.load(Ordering::Relaxed) <= 1
    }

    /// Changes the topic's state, and keeps its tail within the budget.
    pub(super) fn change<T>(&self, room: &TailBudget, act: impl FnOnce(&mut Followed) -> T) -> T {
        let mut followed = self.followed.lock();
        let before = followed.bytes();
        let done = act(&mut followed);
        room.settle(before, &mut followed);
        done
    }

    /// Records an attachment, and returns the position after which it should start.
    pub(super) fn attach(&self, on: Attachment) -> Result<Option<Position>, NotWanted> {
        let mut followed = self.followed.lock();
        match followed.attach(on) {
            true => Ok(followed.resume()),
            false => Err(NotWanted),
        }
    }

    /// Returns where a subscriber that has processed `at` resumes, if the tail alone can decide
    /// that.
    pub(crate) fn resume_from(&self, at: Position) -> Option<Resumed> {
        self.followed.lock().resume_from(at)
    }

    /// A deliberate bug; see [`Followed::resume_latest`].
    pub(crate) fn resume_latest(&self) -> Option<Resumed> {
        self.followed.lock().resume_latest()
    }

    /// Returns the topic's rules, if the leader is currently reporting changes to them.
    pub(crate) fn policy(&self) -> Option<Policy> {
        self.followed.lock().policy()
    }

    /// Returns the last deletion that the leader has reported to this relay.
    pub(crate) fn last_deletion(&self) -> LastDeletion {
        self.followed.lock().last_deletion()
    }

    /// Returns what follows `at`, for a reader that knows of this deletion.
    pub(crate) fn next_after(&self, at: Position, deletion: LastDeletion) -> Next<Arc<EdgeRun>> {
        self.followed.lock().next_after(at, deletion)
    }

    /// Returns the last known rules.
    pub(crate) fn rules(&self) -> Policy {
        self.followed.lock().rules()
    }

    /// Returns true if the topic does not exist.
    pub(crate) fn is_refused(&self) -> bool {
        self.followed.lock().is_refused()
    }

    /// Returns true if the topic was refused before, and should now be attached again.
    pub(super) fn revive(&self) -> bool {
        self.followed.lock().revive()
    }

    /// Adds a subscription, which is offered every update from now on.
    pub(crate) fn join(&self, sub: u64, reader: Weak<dyn LiveReader>) -> MemberKey {
        self.members.lock().join(sub, reader, self.workers)
    }

    /// Removes a subscription.
    pub(crate) fn leave(&self, place: MemberKey) {
        self.members.lock().leave(place);
    }

    /// Returns the subscriptions that a worker serves.
    pub(super) fn members_of(&self, worker: usize) -> Arc<Vec<Member>> {
        self.members.lock().list(self.list_of(worker))
    }

    fn list_of(&self, worker: usize) -> usize {
        (worker + self.workers - self.worker) % self.workers
    }

    pub(crate) fn set_filter(&self, place: MemberKey, filter: Filter) {
        self.members.lock().set_filter(place, filter);
    }

    /// Returns the subscriptions to which a worker must offer `blocks`, or all of them for `None`.
    /// If the flag is true, the worker must call [`set_offered`](Self::set_offered) afterwards.
    pub(super) fn audience(
        &self,
        worker: usize,
        blocks: Option<&[Block]>,
    ) -> (Arc<Vec<Member>>, bool) {
        let (list, mut members) = (self.list_of(worker), self.members.lock());
        let Some(index) = members.index(list) else {
            return (members.list(list), false);
        };
        let source = blocks.and_then(|blocks| index.source_for(blocks));
        let Some((source, blocks)) = source.zip(blocks) else {
            return (members.list(list), true);
        };
        // Computing the keys may take long, and may need the adapter's locks.
        drop(members);
        let keys = keys_of(&*source, blocks);
        (self.members.lock().select(list, &keys), true)
    }

    /// Records that a worker has offered everything up to `end`.
    pub(super) fn set_offered(&self, worker: usize, end: Position) {
        if let Some(index) = self.members.lock().index(self.list_of(worker)) {
            index.offered = Some(end);
        }
    }

    /// Returns the position to which a live subscription with a filter may skip.
    pub(crate) fn offered(&self, place: MemberKey) -> Option<Position> {
        self.members.lock().index(place.list)?.offered
    }

    /// Returns the other workers that serve some of this topic's sessions.
    pub(super) fn helpers(&self) -> impl Iterator<Item = usize> + use<> {
        let (first, workers) = (self.worker, self.workers);
        (1..self.members.lock().lists()).map(move |list| (first + list) % workers)
    }

    /// Notifies all subscriptions that the topic does not exist.
    pub(super) fn lose_members(&self) {
        let why = not_found().topic(self.topic.clone());
        for worker in self.helpers().chain([self.worker]) {
            for (sub, reader) in self.members_of(worker).iter().filter_map(Member::reach) {
                reader.lost(sub, &why);
            }
        }
    }

    /// Returns true if the relay has had no lease for `linger`.
    pub(super) fn is_idle(&self, now: Duration, linger: Duration) -> bool {
        let mut since = self.idle_since.lock();
        if self.leases.load(Ordering::Acquire) > 0 {
            *since = None;
            return false;
        }
        now.saturating_sub(*since.get_or_insert(now)) >= linger
    }

    /// Frees the tail and detaches. The relay must already have been removed from its worker.
    pub(super) fn forget(&self, room: &TailBudget) {
        if let Some(on) = self.change(room, Followed::forget) {
            on.link.detach(on.id);
        }
    }
}

/// The relay is already attached, its topic does not exist, or it is no longer needed.
pub(super) struct NotWanted;

impl RunStorage for Relay {
    type Run = Arc<EdgeRun>;

    fn keep(&self, _: Span, run: Run) -> (Arc<EdgeRun>, u64) {
        let run = EdgeRun::new(self.topic.clone(), run).with_one_reader(self.has_one_reader());
        let bytes = run.cost();
        (Arc::new(run), bytes)
    }
}

impl Follow<Arc<EdgeRun>> for Relay {
    fn next(&self, at: Position) -> Next<Arc<EdgeRun>> {
        self.followed.lock().next(at)
    }

    fn last(&self) -> Option<Position> {
        self.followed.lock().last()
    }

    fn end(&self) -> Option<TopicEnd> {
        self.followed.lock().end()
    }
}

/// Keeps a relay alive while it is held.
pub(crate) struct Lease(pub(super) Arc<Relay>);

impl Lease {
    /// Must be called under the lock of the worker's relays, so that a concurrent sweep sees the
    /// lease.
    pub(super) fn new(relay: Arc<Relay>) -> Self {
        relay.leases.fetch_add(1, Ordering::AcqRel);
        Self(relay)
    }
}

impl Deref for Lease {
    type Target = Relay;

    fn deref(&self) -> &Relay {
        &self.0
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.leases.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Returns the refusal for a topic that does not exist.
pub(crate) fn not_found() -> Refusal {
    Refusal::new(
        Code::TopicNotFound,
        "there is no such topic, and topics are not created automatically",
    )
}
