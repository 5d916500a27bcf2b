//! One relay: the topic as `core::relay` follows it, and who reads it live. Shared by its RelayActor, which alone
//! changes the tail, and the sessions that read it.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::{Policy, Resumed};
use fanfare_core::link::Run;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::{Follow, Next, RunStorage, Span};
use parking_lot::Mutex;

use super::members::{LiveReader, Member, Members, Place};
use super::on::On;
use super::run::EdgeRun;

/// A topic as it is followed here.
pub(super) type Followed = fanfare_core::relay::FollowedTopic<On, Arc<EdgeRun>>;
/// What is to be done about it.
pub(super) type Effect = fanfare_core::relay::Effect<On, Arc<EdgeRun>>;

/// Room for the tails of all topics.
pub(super) struct TailRoom {
    /// Bytes that they take, and most of them.
    pub(super) bytes: AtomicU64,
    most: u64,
    /// A tail was cut for want of room since somebody looked.
    pub(super) scarce: AtomicBool,
}

impl TailRoom {
    /// Most bytes of one topic's tail.
    const ONE: u64 = 1 << 20;

    pub(super) fn new(most: u64) -> Self {
        Self {
            bytes: AtomicU64::new(0),
            most,
            scarce: AtomicBool::new(false),
        }
    }

    /// A tail had so many bytes. Over the node's budget a topic keeps but its newest run; sessions behind read pages.
    fn settle(&self, before: u64, followed: &mut Followed) {
        let after = followed.bytes();
        let Some(more) = after.checked_sub(before).filter(|more| *more > 0) else {
            self.bytes.fetch_sub(before - after, Ordering::Relaxed);
            return;
        };
        let total = self.bytes.fetch_add(more, Ordering::Relaxed) + more;
        let scarce = total > self.most;
        if scarce {
            self.scarce.store(true, Ordering::Relaxed);
        }
        followed.trim(if scarce { 0 } else { Self::ONE });
        self.bytes
            .fetch_sub(after - followed.bytes(), Ordering::Relaxed);
    }
}

/// A topic on this edge.
pub(crate) struct Relay {
    topic: TopicName,
    hash: u64,
    /// The one that takes in what comes, of so many.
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

    /// Does something to the topic, and keeps its tail within the room that there is.
    pub(super) fn change<T>(&self, room: &TailRoom, act: impl FnOnce(&mut Followed) -> T) -> T {
        let mut followed = self.followed.lock();
        let before = followed.bytes();
        let done = act(&mut followed);
        room.settle(before, &mut followed);
        done
    }

    /// A link attaches it, after the position that is returned, if it wants to be attached.
    pub(super) fn attach(&self, on: On) -> Result<Option<Position>, NotWanted> {
        let mut followed = self.followed.lock();
        match followed.attach(on) {
            true => Ok(followed.resume()),
            false => Err(NotWanted),
        }
    }

    /// The resume answer of a subscriber that has processed `at`, if the tail alone can say.
    pub(crate) fn resume_from(&self, at: Position) -> Option<Resumed> {
        self.followed.lock().resume_from(at)
    }

    /// A deliberate bug; see [`Followed::resume_latest`].
    pub(crate) fn resume_latest(&self) -> Option<Resumed> {
        self.followed.lock().resume_latest()
    }

    /// The topic's rules, if the leader tells of every change.
    pub(crate) fn policy(&self) -> Option<Policy> {
        self.followed.lock().policy()
    }

    /// The rules that were told last.
    pub(crate) fn rules(&self) -> Policy {
        self.followed.lock().rules()
    }

    /// True if there is no such topic.
    pub(crate) fn is_refused(&self) -> bool {
        self.followed.lock().is_refused()
    }

    /// True if the topic was refused: then it is asked for again.
    pub(super) fn revive(&self) -> bool {
        self.followed.lock().revive()
    }

    /// Puts a subscription on a list. From now on it is offered what comes.
    pub(crate) fn join(&self, sub: u64, reader: Weak<dyn LiveReader>) -> Place {
        self.members.lock().join(sub, reader, self.workers)
    }

    /// Takes a subscription off its list.
    pub(crate) fn leave(&self, place: Place) {
        self.members.lock().leave(place);
    }

    /// Those whom a worker tells.
    pub(super) fn members_of(&self, worker: usize) -> Arc<Vec<Member>> {
        let list = (worker + self.workers - self.worker) % self.workers;
        self.members.lock().list(list)
    }

    /// Workers beside the topic's own who tell some of its sessions.
    pub(super) fn helpers(&self) -> impl Iterator<Item = usize> + use<> {
        let (first, workers) = (self.worker, self.workers);
        (1..self.members.lock().lists()).map(move |list| (first + list) % workers)
    }

    /// Tells all subscriptions that the topic cannot be had.
    pub(super) fn lose_members(&self) {
        let why = not_found().topic(self.topic.clone());
        for worker in self.helpers().chain([self.worker]) {
            for (sub, reader) in self.members_of(worker).iter().filter_map(Member::reach) {
                reader.lost(sub, &why);
            }
        }
    }

    /// True if nobody has used it for `linger`.
    pub(super) fn is_idle(&self, now: Duration, linger: Duration) -> bool {
        let mut since = self.idle_since.lock();
        if self.leases.load(Ordering::Acquire) > 0 {
            *since = None;
            return false;
        }
        now.saturating_sub(*since.get_or_insert(now)) >= linger
    }

    /// Lets go of the topic: off the list already, so nobody finds it.
    pub(super) fn forget(&self, room: &TailRoom) {
        if let Some(on) = self.change(room, Followed::forget) {
            on.link.detach(on.id);
        }
    }
}

/// It is attached already, there is no such topic, or nobody wants it any more.
pub(super) struct NotWanted;

impl RunStorage for Relay {
    type Run = Arc<EdgeRun>;

    fn keep(&self, _: Span, run: Run) -> (Arc<EdgeRun>, u64) {
        let run = EdgeRun::new(self.topic.clone(), run);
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
}

/// A relay in use: it is kept while anybody holds a lease.
pub(crate) struct Lease(pub(super) Arc<Relay>);

impl Lease {
    /// Made under the lock of the rows, so that a sweep sees it.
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

/// Why a topic cannot be had any more.
pub(crate) fn not_found() -> Refusal {
    Refusal::new(
        Code::TopicNotFound,
        "there is no such topic, and topics are not created automatically",
    )
}
