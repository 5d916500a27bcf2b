//! The pattern relay, which follows all patterns that this edge reads at the leaders of all shards,
//! and wakes their subscribers.

mod follower;
mod reading;
mod subscribers;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::is_api_key;
use fanfare_core::cursor::Cursor;
use fanfare_core::cursor::PatternPlace;
use fanfare_core::fair::{Tenants, Usage};
use fanfare_core::gap::Gap;
use fanfare_core::grant::{Act, Rights};
use fanfare_core::id::ShardId;
use fanfare_core::level::PATTERN_REPLAYS;
use fanfare_core::link::Run;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::network::host;
use fanfare_core::outage::SILENCE;
use fanfare_core::pattern::{self, FollowedPatterns, Leases, MAX_SHARDS, Reader, Starter};
use fanfare_core::pattern_link::{self, Matched, MatchedItem, ShardPlace};
use fanfare_core::receipt::Refusal;
use fanfare_host::{RequestCoalescer, within};
use futures_util::future::try_join_all;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::Notify;
use tokio_util::sync::DropGuard;

use crate::auth::{Client, Principal};
use crate::directory::no_shards;
use crate::relay::EdgeRun;
use crate::relay::reading::READY_TIMEOUT;
use crate::state::EdgeState;

pub(crate) use reading::PendingPage;
use subscribers::Subscribers;

/// The tails of all patterns may use the budget for the tails of topics, divided by this.
const TAIL_SHARE: u64 = 4;

/// Returns the user that a client's patterns count against. As with sessions, addresses that may be
/// proxies have no limit of their own.
pub(crate) fn starter(rights: &Rights, client: &Client) -> Option<Starter> {
    match &rights.subject {
        Some(subject) if is_api_key(subject) => Some(Starter::Key),
        Some(subject) => Some(Starter::Subject(Arc::clone(subject))),
        None => client.exclusive_address().map(host).map(Starter::Address),
    }
}

/// A match in the form that wires accept. Each message is a run of its own, so that it is followed
/// by its own cursor.
#[derive(Clone)]
pub(crate) enum Match {
    Message(TopicName, Arc<EdgeRun>),
    Gap(TopicName, Gap),
}

impl From<Matched> for Match {
    fn from(Matched { topic, item, .. }: Matched) -> Self {
        match item {
            MatchedItem::Gap(gap) => Self::Gap(topic, gap),
            MatchedItem::Message(message) => {
                let run = Run {
                    after: message.position.before(),
                    messages: vec![message],
                };
                Self::Message(topic.clone(), Arc::new(EdgeRun::new(topic, run)))
            }
        }
    }
}

/// How a subscription to a pattern has started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternStart {
    pub pattern: TopicPattern,
    /// True if it continues from a cursor or replays, and false if it starts with new messages.
    pub recovered: bool,
    /// The rules that make matching topics ephemeral. Such topics are not delivered.
    pub leaves_out: Vec<TopicPattern>,
    /// The start of a replay that has just begun. The cursor of a poll is already past its first items.
    pub replay_cursor: Option<String>,
}

/// A pattern that is ready for delivery.
pub(crate) struct AttachedPattern {
    pub(crate) start: PatternStart,
    pub(crate) place: PatternPlace,
    pub(crate) reader: Reader<Match>,
    pub(crate) lease: PatternLease,
}

/// What the subscribers of all patterns share. Its locks are taken after a session's, and none of them
/// while another is held.
struct PatternRelay {
    state: Arc<EdgeState>,
    followed: RwLock<FollowedPatterns<Match>>,
    leases: Mutex<Leases>,
    /// The subscribers of each pattern, by its number.
    subscribers: Mutex<BTreeMap<u64, Arc<Subscribers>>>,
    /// Notified when a pattern was added or removed.
    changed: Notify,
    /// Notified when more patterns have become current.
    responded: Notify,
    /// Why a leader has refused the patterns, until all leaders serve them.
    refusal: Mutex<Option<Refusal>>,
    /// When each shard's leader last sent anything but a redirect.
    heard: Mutex<Vec<Duration>>,
}

impl PatternRelay {
    /// Creates the relay and starts its task, which stops when the guard is dropped.
    fn start(state: &Arc<EdgeState>, shards: usize) -> (Arc<Self>, DropGuard) {
        let limits = &state.config.sessions;
        let budget = limits.tail_bytes / TAIL_SHARE;
        let relay = Arc::new(Self {
            state: Arc::clone(state),
            followed: RwLock::new(FollowedPatterns::new(shards, budget)),
            leases: Mutex::new(Leases::new(limits.patterns)),
            subscribers: Mutex::default(),
            changed: Notify::new(),
            responded: Notify::new(),
            refusal: Mutex::default(),
            heard: Mutex::new(vec![state.deps.clock.now(); shards]),
        });
        let stop = state.deps.stop.child_token();
        let (guard, task) = (stop.clone().drop_guard(), follower::run(Arc::clone(&relay)));
        (state.deps.tracker).spawn(stop.run_until_cancelled_owned(task));
        (relay, guard)
    }

    /// Stops following these patterns, and returns how many the node has left.
    fn remove(&self, numbers: impl IntoIterator<Item = u64>) -> usize {
        for number in numbers {
            self.followed.write().remove(number);
            self.subscribers.lock().remove(&number);
            self.changed.notify_one();
        }
        let count = self.leases.lock().count();
        self.state.deps.metrics.patterns.set(count as u64);
        count
    }

    fn wake_subscribers(&self, number: u64) {
        let subscribers = self.subscribers.lock().get(&number).cloned();
        if let Some(subscribers) = subscribers {
            subscribers.wake();
        }
    }
}

/// Keeps a pattern followed for one subscriber.
pub(crate) struct PatternLease {
    relay: Arc<PatternRelay>,
    subscribers: Arc<Subscribers>,
    id: u64,
}

impl PatternLease {
    /// Locks the tails of all patterns. A task must not hold two of these guards.
    pub(crate) fn followed(&self) -> RwLockReadGuard<'_, FollowedPatterns<Match>> {
        self.relay.followed.read()
    }

    /// Registers a task to be woken by the next match. Call this before reading the tail.
    pub(crate) fn register(&self, waker: &Waker) {
        self.subscribers.register(self.id, waker);
    }

    async fn until_current(&self) {
        loop {
            let responded = self.relay.responded.notified();
            let now = self.relay.state.deps.clock.now();
            if self.followed().current_through(now) >= self.subscribers.number {
                break;
            }
            responded.await;
        }
        *self.relay.refusal.lock() = None;
    }

    /// Drops the cached matches that a known deletion may affect.
    fn apply_deletions(&self) {
        let number = self.subscribers.number;
        let has_deletions = self.followed().has_deletions(number);
        if has_deletions {
            self.relay.followed.write().apply_deletions(number);
        }
    }
}

impl Drop for PatternLease {
    fn drop(&mut self) {
        self.subscribers.unregister(self.id);
        let now = self.relay.state.deps.clock.now();
        (self.relay.leases.lock()).release(&self.subscribers.pattern, now);
    }
}

/// The wildcard subscriptions of this edge.
pub(crate) struct PatternRelays {
    state: Arc<EdgeState>,
    /// The relay, while there are patterns. This lock is held to add or remove one, so that the relay
    /// learns of them in the order of their numbers.
    running: Mutex<Option<(Arc<PatternRelay>, DropGuard)>>,
    heads: Arc<RequestCoalescer<(), Result<Vec<ShardPlace>, Refusal>>>,
}

impl PatternRelays {
    pub(crate) fn new(state: Arc<EdgeState>) -> Self {
        Self {
            state,
            running: Mutex::default(),
            heads: RequestCoalescer::new(usize::MAX),
        }
    }

    /// Checks that a principal may read these patterns, together with these topics.
    pub(crate) fn authorize<'a>(
        &self,
        principal: &Principal,
        act: Act,
        patterns: &'a [TopicPattern],
        topics: &(impl Iterator<Item = &'a TopicName> + Clone),
    ) -> Result<(), Refusal> {
        let Principal { rights, client, .. } = principal;
        for (at, pattern) in patterns.iter().enumerate() {
            self.state
                .access
                .check_pattern(rights, client, act, pattern)?;
            pattern::check_addition(pattern, patterns[..at].iter(), topics.clone())?;
        }
        Ok(())
    }

    /// Attaches several patterns at their places in `cursor`, and fails at the first refusal.
    pub(crate) async fn attach_all(
        &self,
        principal: &Principal,
        patterns: &[TopicPattern],
        cursor: Option<&Cursor>,
        is_short_poll: bool,
    ) -> Result<Vec<AttachedPattern>, Refusal> {
        let place = |pattern| cursor?.pattern(pattern).cloned();
        let starter = starter(&principal.rights, &principal.client);
        try_join_all(
            patterns
                .iter()
                .map(|one| self.attach(starter.as_ref(), one, place(one), is_short_poll)),
        )
        .await
    }

    /// Waits until this edge follows a pattern in every shard. Without a `place`, the subscriber
    /// starts at the leaders' heads.
    pub(crate) async fn attach(
        &self,
        starter: Option<&Starter>,
        pattern: &TopicPattern,
        place: Option<PatternPlace>,
        is_short_poll: bool,
    ) -> Result<AttachedPattern, Refusal> {
        let (deps, about) = (&self.state.deps, |why| pattern::about(pattern, why));
        let lease = self.lease(starter, pattern).map_err(about)?;
        let recovered = place.is_some();
        let is_replay = place.as_ref().is_some_and(PatternPlace::requests_replay);
        if is_replay && deps.view.borrow().level < PATTERN_REPLAYS {
            let why = "a pattern cannot start in the past yet: \
                       upgrade every node, then run `fanfare cluster upgrade`";
            return Err(about(Refusal::new(Code::NotReady, why)));
        }
        let outages = &self.state.outages;
        let outage = outages.current().filter(|outage| outage.strands_patterns);
        let heads = async {
            lease.until_current().await;
            // During an outage the reports may come from a deposed leader, which cannot give a head.
            if recovered && !is_short_poll && !is_replay && outage.is_none() {
                return Ok((Vec::new(), None));
            }
            let heads = self.heads().await?;
            let baselines = if is_replay {
                Some(lease.baselines(&heads).await)
            } else {
                None
            };
            Ok((heads, baselines))
        };
        let heads = tokio::select! {
            biased;
            refusal = outages.until_refused(|outage| outage.refuses_patterns) => Some(Err(refusal)),
            heads = within(&*deps.clock, READY_TIMEOUT, heads) => heads,
        };
        let timed_out = || Err(lease.relay.refusal.lock().clone().unwrap_or_else(not_ready));
        let (heads, baselines) = heads.unwrap_or_else(timed_out).map_err(about)?;

        // A new subscriber must not receive a message that is known to be deleted (C36).
        lease.apply_deletions();
        let view = deps.view.borrow().clone();
        let shards = view.shards.len();
        let mut place = place.unwrap_or_else(|| PatternPlace::new(view.lineage(), &heads));
        let mut replay_cursor = None;
        if let Some(baselines) = baselines {
            place = place.begin_replay(view.lineage(), baselines, deps.clock.wall_ms());
            let mut cursor = Cursor::default();
            cursor.set_pattern(pattern, place.clone());
            replay_cursor = Some(cursor.to_string());
        }
        let origin = PatternPlace::new(view.lineage(), &vec![ShardPlace::default(); shards]);
        let turn = deps.rng.below(shards as u64) as usize;
        let mut reader = Reader::new(
            pattern.clone(),
            lease.subscribers.number,
            origin,
            is_short_poll.then_some(heads),
            turn,
        );
        match recovered && !is_replay {
            true => deps.metrics.resumes.inc(),
            false => reader.trust_cursor(),
        }
        let start = PatternStart {
            pattern: pattern.clone(),
            recovered,
            leaves_out: pattern_link::leaves_out(&view.rules, pattern),
            replay_cursor,
        };
        Ok(AttachedPattern {
            start,
            place,
            reader,
            lease,
        })
    }

    /// Returns the number of shards, if the cluster supports patterns.
    fn check_cluster(&self) -> Result<usize, Refusal> {
        let view = self.state.deps.view.borrow();
        match view.shards.len() {
            0 => Err(no_shards()),
            _ if view.level < pattern_link::LEVEL => Err(pattern_link::needs_upgrade()),
            count @ ..=MAX_SHARDS => Ok(count),
            count => {
                let why = format!(
                    "patterns support up to {MAX_SHARDS} shards, but this cluster has {count}"
                );
                Err(Refusal::new(Code::LimitExceeded, why))
            }
        }
    }

    /// Leases a pattern, and starts to follow it if necessary.
    fn lease(
        &self,
        starter: Option<&Starter>,
        pattern: &TopicPattern,
    ) -> Result<PatternLease, Refusal> {
        let shards = self.check_cluster()?;
        let mut running = self.running.lock();
        let (relay, _) = running.get_or_insert_with(|| PatternRelay::start(&self.state, shards));
        let leased = relay.leases.lock().lease(pattern, starter);
        let leased = leased.map_err(|refusal| {
            if refusal.code == Code::Overloaded {
                return self.state.deps.metrics.recent_refusals.no_room(refusal);
            }
            refusal
        })?;
        if leased.is_new {
            relay.remove(leased.evicted);
            relay.followed.write().add(leased.number, pattern.clone());
            relay.changed.notify_one();
        }
        let mut all = relay.subscribers.lock();
        let new = || Arc::new(Subscribers::new(pattern.clone(), leased.number));
        let subscribers = all.entry(leased.number).or_insert_with(new);
        Ok(PatternLease {
            relay: Arc::clone(relay),
            subscribers: Arc::clone(subscribers),
            id: subscribers.next_lease(),
        })
    }

    pub(crate) fn set_tenants(&self, tenants: &Tenants) {
        if let Some((relay, _)) = &*self.running.lock() {
            relay.leases.lock().set_tenants(tenants);
        }
    }

    /// Describes the limits on patterns for the operator.
    pub(crate) fn usage(&self) -> [Usage; 2] {
        match &*self.running.lock() {
            Some((relay, _)) => relay.leases.lock().usage(),
            None => Leases::new(self.state.config.sessions.patterns).usage(),
        }
    }

    /// Returns the shards whose leaders have been silent, while any pattern is followed.
    pub(crate) fn silent_shards(&self, now: Duration) -> BTreeSet<ShardId> {
        let heard = match &*self.running.lock() {
            Some((relay, _)) => relay.heard.lock().clone(),
            None => Vec::new(),
        };
        let silent = (0..).zip(heard).filter(|(_, at)| now >= *at + SILENCE);
        silent.map(|(shard, _)| ShardId(shard)).collect()
    }

    /// Empties all tails.
    pub(crate) fn clear(&self) {
        if let Some((relay, _)) = &*self.running.lock() {
            relay.followed.write().clear();
        }
    }

    /// Stops following the patterns that have been unused for a while, and the relay with the last one.
    pub(crate) fn sweep(&self, now: Duration) {
        self.running.lock().take_if(|(relay, _)| {
            let unused = relay.leases.lock().sweep(now);
            relay.remove(unused) == 0
        });
    }
}

fn not_ready() -> Refusal {
    let why = "a pattern needs the leaders of all shards, and this node cannot reach one of them \
               now: try another node";
    Refusal::new(Code::NotReady, why).retry_after(500)
}
