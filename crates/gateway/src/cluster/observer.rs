//! Follows the members of a topic once for all clients of this node.
//!
//! Every list is read from the leader, and `$members.T` only signals when to read again. That stream
//! lags by up to 200 ms and samples large topics, but a new client expects to see the members that
//! joined just before it, and then every join and leave.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::presence::{
    GUESTS_INTERVAL_MS, MANY_GUESTS, Member, MemberId, MemberQuery, Snapshot,
};
use fanfare_core::receipt::Refusal;
use fanfare_edge::MemberSignal;
use fanfare_host::within;
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use super::Cluster;
use super::members::{MAX_MEMBERS, Members};
use super::watcher::{Changes, Round, Watcher};

/// The delay before a list is read again without a signal.
const RECHECK_DELAY: Duration = Duration::from_secs(1);
/// The delay before changes are offered again to a client that did not get them.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The pause after a round for each member and watcher, so that a large topic batches its work.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(5);
const GUESTS_INTERVAL: Duration = Duration::from_millis(GUESTS_INTERVAL_MS);

pub(super) type Observers = Mutex<BTreeMap<TopicName, Weak<ObserverHandle>>>;

/// Keeps an observer running.
pub(super) struct ObserverHandle {
    cluster: Cluster,
    topic: TopicName,
    inbox: Arc<Inbox>,
    task: JoinHandle<Option<()>>,
    _signal: MemberSignal,
}

impl Drop for ObserverHandle {
    fn drop(&mut self) {
        self.task.abort();
        let mut observers = self.cluster.0.observers.lock();
        // A new observer may already have taken the place.
        if observers
            .get(&self.topic)
            .is_some_and(|known| known.strong_count() == 0)
        {
            observers.remove(&self.topic);
        }
    }
}

#[derive(Default)]
struct Inbox {
    work: Mutex<Work>,
    wake: Notify,
}

#[derive(Default)]
struct Work {
    has_changed: bool,
    requests: Vec<oneshot::Sender<Result<Arc<Snapshot>, Refusal>>>,
    watchers: Vec<Weak<Mutex<Watcher>>>,
}

impl Inbox {
    fn add(&self, add: impl FnOnce(&mut Work)) {
        add(&mut self.work.lock());
        self.wake.notify_one();
    }
}

/// One client's interest in the members of a topic. Dropping it stops the listener, apart from a
/// round that has already reached it.
pub(crate) struct Watch {
    observer: Arc<ObserverHandle>,
    /// The client's first list and its own member, until the watch starts.
    first: Option<(Arc<Snapshot>, Option<MemberId>)>,
    watcher: Option<Arc<Mutex<Watcher>>>,
}

impl Watch {
    /// Passes all changes since the first list to `listener`, in the observer's task. The listener
    /// returns false if the client has no room, and then gets the same changes again later.
    pub(crate) fn start(&mut self, listener: impl FnMut(&Changes) -> bool + Send + 'static) {
        if let Some((known, own)) = self.first.take() {
            let watcher = Watcher::new(known, own, Box::new(listener));
            let watcher = Arc::downgrade(self.watcher.insert(Arc::new(Mutex::new(watcher))));
            self.observer.inbox.add(|work| work.watchers.push(watcher));
        }
    }
}

impl Cluster {
    /// Returns the members of a topic, and a watch for later changes. `own` is always in the list,
    /// and never in a change.
    pub(crate) fn watch(
        &self,
        topic: &TopicName,
        own: Option<Member>,
    ) -> BoxFuture<'static, Result<(Members, Watch), Refusal>> {
        let observer = self.observer(topic);
        async move {
            let (observer, (reply, response)) = (observer?, oneshot::channel());
            observer.inbox.add(|work| work.requests.push(reply));
            let response = observer
                .cluster
                .edge()
                .deps()
                .stop
                .run_until_cancelled(response)
                .await;
            let stopping = || Refusal::new(Code::Draining, "this node is stopping");
            let snapshot = response.and_then(Result::ok).ok_or_else(stopping)??;
            let ((members, count), guests) =
                (snapshot.first_list(own.as_ref()), snapshot.counts().guests);
            let first = Some((snapshot, own.map(|own| own.id)));
            Ok((
                Members {
                    members,
                    count,
                    guests,
                },
                Watch {
                    observer,
                    first,
                    watcher: None,
                },
            ))
        }
        .boxed()
    }

    fn observer(&self, topic: &TopicName) -> Result<Arc<ObserverHandle>, Refusal> {
        let mut observers = self.0.observers.lock();
        if let Some(known) = observers.get(topic).and_then(Weak::upgrade) {
            return Ok(known);
        }
        let inbox = Arc::new(Inbox::default());
        let signaled = Arc::clone(&inbox);
        let notify = move || signaled.add(|work| work.has_changed = true);
        let handle = Arc::new(ObserverHandle {
            _signal: self.edge().on_member_change(topic, notify)?,
            task: self.spawn(Observer::default().run(
                self.clone(),
                topic.clone(),
                Arc::clone(&inbox),
            )),
            cluster: self.clone(),
            topic: topic.clone(),
            inbox,
        });
        observers.insert(topic.clone(), Arc::downgrade(&handle));
        Ok(handle)
    }
}

#[derive(Default)]
struct Observer {
    current: Arc<Snapshot>,
    has_read: bool,
    watchers: Vec<Weak<Mutex<Watcher>>>,
    /// When to read again without a signal.
    recheck_at: Option<Duration>,
    /// True for a list of several pages, which is read only at `recheck_at`.
    is_paced: bool,
    report_guests_at: Duration,
}

impl Observer {
    async fn run(mut self, cluster: Cluster, topic: TopicName, inbox: Arc<Inbox>) {
        let clock = cluster.clock();
        loop {
            let work = std::mem::take(&mut *inbox.work.lock());
            self.watchers.extend(work.watchers);
            let is_wanted = !self.is_paced && (work.has_changed || !work.requests.is_empty());
            let mut read = Ok(0);
            if is_wanted || self.recheck_at.is_some_and(|at| at <= clock.now()) {
                // Boxed, so that an idle observer does not carry the state of a request.
                read = Box::pin(self.read(&cluster, &topic)).await;
            }
            for reply in work.requests {
                drop(reply.send(read.clone().map(|_| Arc::clone(&self.current))));
            }
            let is_behind = !self.notify_watchers(clock.now()).await;
            let entries =
                u32::try_from(read.unwrap_or(0) + self.watchers.len()).unwrap_or(u32::MAX);
            let pause = PAUSE_PER_ENTRY * entries;
            if pause.as_millis() > 0 {
                clock.sleep(pause).await;
            }
            let recheck = self.recheck_at.map(|at| at.saturating_sub(clock.now()));
            match recheck
                .into_iter()
                .chain(is_behind.then_some(RETRY_DELAY))
                .min()
            {
                Some(delay) => within(clock, delay, inbox.wake.notified())
                    .await
                    .unwrap_or(()),
                None => inbox.wake.notified().await,
            }
        }
    }

    /// Reads the list, and returns its length.
    async fn read(&mut self, cluster: &Cluster, topic: &TopicName) -> Result<usize, Refusal> {
        let list = cluster
            .read_members(topic, |count| count <= MAX_MEMBERS)
            .await;
        let now = cluster.clock().now();
        let list = list.inspect_err(|_| self.recheck_at = Some(now + RECHECK_DELAY))?;
        let length = list.members.len();
        let pages = u32::try_from(length)
            .unwrap_or(u32::MAX)
            .div_ceil(MemberQuery::MAX_LIMIT);
        self.is_paced = pages > 1 || list.more;
        let next = self.current.after(list);
        // The stream omits a change that is undone before its next message, so a list that has
        // changed is read again until it is stable. That message can take as long as a report of guests.
        // The first list counts as changed even if it is empty, since a member may have just left.
        let has_changed = !std::mem::replace(&mut self.has_read, true) || next != *self.current;
        let delay = match next.counts().guests > MANY_GUESTS && !next.may_be_sampled() {
            true => GUESTS_INTERVAL + RECHECK_DELAY,
            false => RECHECK_DELAY * pages.max(1),
        };
        self.recheck_at = match has_changed || next.may_be_sampled() {
            true => Some(now + delay),
            false => self.recheck_at.filter(|at| *at > now),
        };
        if has_changed {
            self.current = Arc::new(next);
        }
        Ok(length)
    }

    /// Returns true if all watchers are up to date.
    async fn notify_watchers(&mut self, now: Duration) -> bool {
        self.watchers.retain(|watcher| watcher.strong_count() > 0);
        let with_guests =
            self.current.counts().guests <= MANY_GUESTS || now >= self.report_guests_at;
        let (mut round, mut are_current) = (Round::new(&self.current, with_guests), true);
        for watcher in &self.watchers {
            are_current &= watcher
                .upgrade()
                .is_none_or(|watcher| watcher.lock().catch_up(&mut round));
            tokio::task::consume_budget().await;
        }
        if round.has_reported_guests {
            self.report_guests_at = now + GUESTS_INTERVAL;
        }
        are_current
    }
}
