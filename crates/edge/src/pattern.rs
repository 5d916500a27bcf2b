//! Pattern relays: each pattern that this edge reads has one, which follows it at the leaders of all
//! shards and wakes its subscribers.

mod follower;
mod reading;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::credential::is_api_key;
use fanfare_core::cursor::Cursor;
use fanfare_core::cursor::PatternPlace;
use fanfare_core::gap::Gap;
use fanfare_core::grant::{Act, Rights};
use fanfare_core::id::ShardId;
use fanfare_core::link::Run;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::network::host;
use fanfare_core::pattern::{self, FollowedPattern, MAX_SHARDS, Reader, Starter};
use fanfare_core::pattern_link::{self, Matched, MatchedItem, ShardPlace};
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::LINGER;
use fanfare_host::{RequestCoalescer, within};
use futures_util::future::try_join_all;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::DropGuard;

use crate::auth::{Client, Principal};
use crate::directory::no_shards;
use crate::relay::EdgeRun;
use crate::relay::reading::READY_TIMEOUT;
use crate::state::EdgeState;

pub(crate) use reading::PendingPage;

/// The number of short polls of one pattern that search beyond its tail at once.
const POLL_TURNS: usize = 2;
/// How often the other short polls check the tail. A busy relay would wake them far more often.
const POLL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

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
    /// True if it continues from the client's cursor, and false if it starts with new messages.
    pub recovered: bool,
    /// The rules that make matching topics ephemeral. Such topics are not delivered.
    pub leaves_out: Vec<TopicPattern>,
}

/// A pattern that is ready for delivery.
pub(crate) struct AttachedPattern {
    pub(crate) start: PatternStart,
    pub(crate) place: PatternPlace,
    pub(crate) reader: Reader<Match>,
    pub(crate) lease: PatternLease,
}

/// What the subscribers of one pattern share. Its locks are taken after a session's.
struct PatternRelay {
    state: Arc<EdgeState>,
    pattern: TopicPattern,
    followed: RwLock<FollowedPattern<Match>>,
    leases: Mutex<Leases>,
    /// The deletions that the tail does not reflect yet: when each is due, its shard and its entry.
    deletions: Mutex<Vec<(Duration, ShardId, u64)>>,
    /// Notified when a leader has responded.
    responded: Notify,
    /// Why a leader has refused the pattern, until all leaders serve it.
    refusal: Mutex<Option<Refusal>>,
    poll_turns: Arc<Semaphore>,
}

#[derive(Default)]
struct Leases {
    next: u64,
    wakers: BTreeMap<u64, Option<Waker>>,
    last_released: Duration,
    starter: Option<Starter>,
}

impl PatternRelay {
    fn idle_since(&self) -> Option<Duration> {
        let leases = self.leases.lock();
        leases.wakers.is_empty().then_some(leases.last_released)
    }

    fn wake_subscribers(&self) {
        let wakers: Vec<_> = self
            .leases
            .lock()
            .wakers
            .values_mut()
            .filter_map(Option::take)
            .collect();
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Drops the cached matches that the deletions up to `due` may affect.
    fn apply_deletions(&self, due: Duration) {
        let mut followed = self.followed.write();
        for (_, shard, through) in self.deletions.lock().extract_if(.., |(at, ..)| *at <= due) {
            followed.on_erased(shard, through);
        }
    }

    async fn until_current(&self) {
        loop {
            let responded = self.responded.notified();
            if self.followed.read().is_current(self.state.deps.clock.now()) {
                *self.refusal.lock() = None;
                return;
            }
            responded.await;
        }
    }

    /// Waits until a short poll may search for matches between the tail and `heads`. Leaders report
    /// every second, so a poll that gets no turn by then no longer needs one.
    async fn poll_turn(&self, heads: &[ShardPlace]) -> Option<OwnedSemaphorePermit> {
        let reached = async {
            while !self.followed.read().has_reached(heads) {
                self.state.deps.clock.sleep(POLL_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = reached => None,
            turn = Arc::clone(&self.poll_turns).acquire_owned() => turn.ok(),
        }
    }
}

/// Keeps a relay running for one subscriber.
pub(crate) struct PatternLease {
    relay: Arc<PatternRelay>,
    id: u64,
    poll_turn: Option<OwnedSemaphorePermit>,
}

impl PatternLease {
    fn new(relay: &Arc<PatternRelay>, starter: Option<&Starter>) -> Self {
        let mut leases = relay.leases.lock();
        if leases.wakers.is_empty() {
            leases.starter = starter.cloned();
        }
        let id = leases.next;
        leases.next += 1;
        leases.wakers.insert(id, None);
        Self {
            relay: Arc::clone(relay),
            id,
            poll_turn: None,
        }
    }

    pub(crate) fn followed(&self) -> RwLockReadGuard<'_, FollowedPattern<Match>> {
        self.relay.followed.read()
    }

    /// Registers a task to be woken by the next match. Call this before reading the tail.
    pub(crate) fn register(&self, waker: &Waker) {
        self.relay
            .leases
            .lock()
            .wakers
            .insert(self.id, Some(waker.clone()));
    }
}

impl Drop for PatternLease {
    fn drop(&mut self) {
        let mut leases = self.relay.leases.lock();
        leases.wakers.remove(&self.id);
        leases.last_released = self.relay.state.deps.clock.now();
    }
}

/// All pattern relays of this edge.
pub(crate) struct PatternRelays {
    state: Arc<EdgeState>,
    /// Dropping a relay's guard stops its task.
    relays: Mutex<BTreeMap<TopicPattern, (Arc<PatternRelay>, DropGuard)>>,
    heads: Arc<RequestCoalescer<(), Result<Vec<ShardPlace>, Refusal>>>,
}

impl PatternRelays {
    pub(crate) fn new(state: Arc<EdgeState>) -> Self {
        Self {
            state,
            relays: Mutex::default(),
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
        let mut lease = self.lease(starter, pattern).map_err(about)?;
        let recovered = place.is_some();
        let heads = async {
            lease.relay.until_current().await;
            if recovered && !is_short_poll {
                return Ok(Vec::new());
            }
            let heads = self.heads().await?;
            if recovered {
                lease.poll_turn = lease.relay.poll_turn(&heads).await;
            }
            Ok(heads)
        };
        let heads = within(&*deps.clock, READY_TIMEOUT, heads).await;
        let timed_out = || Err(lease.relay.refusal.lock().clone().unwrap_or_else(not_ready));
        let heads = heads.unwrap_or_else(timed_out).map_err(about)?;

        // A new subscriber must not receive a message that is known to be deleted (C36).
        lease.relay.apply_deletions(Duration::MAX);
        let view = deps.view.borrow().clone();
        let shards = view.shards.len();
        let place = place.unwrap_or_else(|| PatternPlace::new(view.cluster, &heads));
        let origin = PatternPlace::new(view.cluster, &vec![ShardPlace::default(); shards]);
        let turn = deps.rng.below(shards as u64) as usize;
        let mut reader = Reader::new(
            pattern.clone(),
            origin,
            is_short_poll.then_some(heads),
            turn,
        );
        match recovered {
            true => deps.metrics.resumes.inc(),
            false => reader.trust_cursor(),
        }
        let start = PatternStart {
            pattern: pattern.clone(),
            recovered,
            leaves_out: pattern_link::leaves_out(&view.rules, pattern),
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

    /// Leases the relay of a pattern, and starts it if necessary.
    fn lease(
        &self,
        starter: Option<&Starter>,
        pattern: &TopicPattern,
    ) -> Result<PatternLease, Refusal> {
        let shards = self.check_cluster()?;
        let EdgeState { deps, config, .. } = &*self.state;
        let mut relays = self.relays.lock();
        let running = relays.get(pattern).map(|(relay, _)| relay);
        // Joining a pattern that is in use takes nothing from other users.
        if running.is_none_or(|relay| relay.idle_since().is_some()) {
            let in_use = Vec::from_iter(relays.values().filter_map(|(relay, _)| {
                let leases = relay.leases.lock();
                (!leases.wakers.is_empty()).then(|| leases.starter.clone())
            }));
            let max = config.sessions.patterns;
            if let Some(starter) = starter {
                let is_own = in_use.iter().map(|one| one.as_ref() == Some(starter));
                starter.check_share(max, is_own)?;
            }
            let is_of_key = in_use.iter().map(|one| *one == Some(Starter::Key));
            Starter::check_room(starter, max, is_of_key)
                .map_err(|refusal| deps.metrics.recent_refusals.no_room(refusal))?;
        }
        if let Some(relay) = running {
            return Ok(PatternLease::new(relay, starter));
        }
        if relays.len() >= config.sessions.patterns {
            let idle = relays
                .values()
                .filter_map(|(relay, _)| Some((relay.idle_since()?, relay.pattern.clone())));
            if let Some((_, unused)) = idle.min() {
                relays.remove(&unused);
            }
        }
        let relay = Arc::new(PatternRelay {
            state: Arc::clone(&self.state),
            pattern: pattern.clone(),
            followed: RwLock::new(FollowedPattern::new(shards)),
            leases: Mutex::default(),
            deletions: Mutex::default(),
            responded: Notify::new(),
            refusal: Mutex::default(),
            poll_turns: Arc::new(Semaphore::new(POLL_TURNS)),
        });
        let (lease, stop) = (PatternLease::new(&relay, starter), deps.stop.child_token());
        relays.insert(
            pattern.clone(),
            (Arc::clone(&relay), stop.clone().drop_guard()),
        );
        deps.metrics.patterns.set(relays.len() as u64);
        deps.tracker
            .spawn(stop.run_until_cancelled_owned(follower::run(relay)));
        Ok(lease)
    }

    /// Empties all tails.
    pub(crate) fn clear(&self) {
        let relays = Vec::from_iter(self.relays.lock().values().map(|(one, _)| Arc::clone(one)));
        for relay in relays {
            relay.followed.write().clear();
        }
    }

    /// Stops the relays that have been unused for [`LINGER`].
    pub(crate) fn sweep(&self, now: Duration) {
        let mut relays = self.relays.lock();
        relays.retain(|_, (relay, _)| relay.idle_since().is_none_or(|then| now < then + LINGER));
        self.state.deps.metrics.patterns.set(relays.len() as u64);
    }
}

fn not_ready() -> Refusal {
    let why = "a pattern needs the leaders of all shards, and this node cannot reach one of them \
               now: try another node";
    Refusal::new(Code::NotReady, why).retry_after(500)
}
