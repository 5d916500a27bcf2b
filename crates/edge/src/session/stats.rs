//! The state that a session's transport, its actor and the registry share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fanfare_core::admission::{Flow, TenantId};
use fanfare_core::code::Code;
use fanfare_core::grant::{Grants, Rights};
use fanfare_core::id::ShardId;
use fanfare_core::millis;
use fanfare_core::name::TopicName;
use fanfare_core::outage::Interest;
use fanfare_core::receipt::Refusal;
use fanfare_core::session::{IoTimes, Session};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::opening::Opening;
use crate::client::{Client, agent_of};
use crate::deps::EdgeDeps;
use crate::directory::Directory;
use crate::limits::admission::SubjectSlot;
use crate::metrics::Metrics;
use crate::publish::publishers::PublisherId;
use crate::session::delivery::SessionOutput;

/// How often a session gets a tick while its client reads nothing.
///
/// Such a client cannot answer a heartbeat, so each tick restarts the timeout for the answer. This
/// interval must be shorter than that timeout. Otherwise the session could time out just after the
/// client has begun to read again.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct SessionStats {
    /// True if the client can send commands. If a topic becomes unavailable, such a session loses
    /// only that subscription, while any other session ends.
    pub(crate) interactive: bool,
    /// True if the session accepts commands, because `hello` has arrived or is not needed.
    pub(crate) open: AtomicBool,
    /// True while a tick is in the actor's mailbox.
    pub(crate) ticked: AtomicBool,
    /// When the registry last found that the session needed a tick, by the monotonic clock.
    last_tick_ms: AtomicU64,
    /// Notified once the final event has been queued.
    pub(crate) ended: Notify,
    /// The number of topics that were resumed without a gap.
    pub(crate) resumed: AtomicU64,
    pub(super) transport: &'static str,
    pub(super) client: Client,
    pub(super) opened: Duration,
    /// The session's subject, or `None` if it is anonymous. `place` is the guard that counts the
    /// session towards the subject's limit of sessions.
    subject: Mutex<Option<Arc<str>>>,
    place: Mutex<SubjectSlot>,
    /// The tenant whose share of the admission queue the session uses.
    tenant: Mutex<TenantId>,
    /// The session's current grants. The transport reads them to learn how large the client's
    /// messages may be.
    pub(super) grants: Mutex<Arc<Grants>>,
    labels: Mutex<Labels>,
    heartbeat_ms: AtomicU64,
    /// When the next heartbeat is due, by the monotonic clock, if the session sends heartbeats at a
    /// fixed interval. This is `u64::MAX` if it sends them only when it is idle.
    next_heartbeat_ms: AtomicU64,
    /// When the client last sent something, by the monotonic clock.
    last_activity_ms: AtomicU64,
    /// The earliest wall-clock time at which the session's rights, or an adapter's permit for one
    /// topic, expire. This is `u64::MAX` if nothing expires.
    expires_ms: AtomicU64,
    anonymous: AnonymousSessionGuard,
}

/// Details of the session that only operators and the check for outages need.
#[derive(Default)]
struct Labels {
    name: Option<Arc<str>>,
    joins: Box<[TopicName]>,
    /// The shards that the client has needed without a running subscription, such as for a publish
    /// or a refused subscription. The session ends if only other nodes can serve one of them.
    other_shards: Box<[ShardId]>,
    /// True if the client has been refused a pattern, which needs every shard.
    needs_patterns: bool,
}

impl SessionStats {
    pub(super) fn new(deps: &EdgeDeps, opening: &Opening) -> Self {
        let now = deps.clock.now();
        let rights = &opening.principal.rights;
        Self {
            interactive: opening.interactive,
            open: AtomicBool::new(opening.open),
            ticked: AtomicBool::new(false),
            last_tick_ms: AtomicU64::new(0),
            ended: Notify::new(),
            resumed: AtomicU64::new(0),
            heartbeat_ms: AtomicU64::new(millis(opening.heartbeat)),
            next_heartbeat_ms: AtomicU64::new(u64::MAX),
            last_activity_ms: AtomicU64::new(millis(now)),
            expires_ms: AtomicU64::new(rights.expires_ms.unwrap_or(u64::MAX)),
            anonymous: AnonymousSessionGuard::new(deps.metrics.clone()),
            transport: opening.transport,
            client: opening.principal.client.clone(),
            opened: now,
            subject: Mutex::new(rights.subject.clone()),
            place: Mutex::default(),
            tenant: Mutex::new(opening.principal.flow.tenant()),
            grants: Mutex::new(Arc::clone(&rights.grants)),
            labels: Mutex::new(Labels {
                name: opening
                    .name
                    .as_ref()
                    .and_then(|name| agent_of(name.as_bytes())),
                ..Labels::default()
            }),
        }
    }

    /// Copies the subject, the tenant, the grants and the time of expiry from new rights.
    pub(crate) fn set_rights(&self, deps: &EdgeDeps, rights: &Rights) {
        *self.tenant.lock() = deps.admission.tenant_of(&rights.grants);
        self.subject.lock().clone_from(&rights.subject);
        self.grants.lock().clone_from(&rights.grants);
        let end = rights.expires_ms.unwrap_or(u64::MAX);
        self.expires_ms.store(end, Ordering::Relaxed);
        if rights.subject.is_some() {
            self.anonymous.set(false);
        }
    }

    /// Sets the subject under which operators see the session, without changing its rights. An
    /// adapter uses this to name the user of an anonymous session.
    pub(crate) fn set_subject(&self, subject: Arc<str>) {
        *self.subject.lock() = Some(subject);
    }

    /// Copies the next expiry of a credential, and the time of the next fixed heartbeat, from
    /// `control`. The registry sends a tick at those times even if the session is not idle.
    pub(crate) fn set_deadlines(&self, control: &Session) {
        let end = control.next_expiry_ms().unwrap_or(u64::MAX);
        self.expires_ms.store(end, Ordering::Relaxed);
        let heartbeat = control.next_heartbeat().map_or(u64::MAX, millis);
        self.next_heartbeat_ms.store(heartbeat, Ordering::Relaxed);
    }

    /// Keeps the session counted towards its subject's limit for as long as the session lasts.
    pub(crate) fn keep(&self, place: SubjectSlot) {
        *self.place.lock() = place;
    }

    /// Records that the session is allowed only because of `insecure_open`.
    pub(crate) fn count_as_open(&self) {
        self.anonymous.set(true);
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Tells the admission queue that the current task works for the session's user, who may have
    /// logged in since the task began.
    pub(super) fn claim_task(&self) {
        crate::admission::identify(&self.flow());
    }

    pub(crate) fn flow(&self) -> Flow {
        let flow = Flow::new(self.subject.lock().as_ref(), self.client.address);
        flow.in_tenant(*self.tenant.lock())
    }

    /// Returns the identity under which the session's publishes are counted.
    pub(crate) fn who(&self) -> PublisherId {
        let mut client = self.client.clone();
        client.name = self.name();
        PublisherId {
            client,
            subject: self.subject(),
        }
    }

    /// Returns the name that the application gave the session.
    pub(super) fn name(&self) -> Option<Arc<str>> {
        self.labels.lock().name.clone()
    }

    /// Sets the name, if one is given.
    pub(crate) fn set_name(&self, name: Option<&str>) {
        if let Some(name) = name {
            self.labels.lock().name = agent_of(name.as_bytes());
        }
    }

    pub(super) fn joins(&self) -> Vec<TopicName> {
        self.labels.lock().joins.to_vec()
    }

    pub(crate) fn edit_joins(&self, edit: impl FnOnce(&mut Vec<TopicName>)) {
        let mut labels = self.labels.lock();
        let mut joins = std::mem::take(&mut labels.joins).into_vec();
        edit(&mut joins);
        labels.joins = joins.into();
    }

    pub(crate) fn set_joins(&self, joins: Box<[TopicName]>) {
        self.labels.lock().joins = joins;
    }

    /// Returns what the client needs apart from its running subscriptions and its joins.
    pub(super) fn other_interest(&self) -> Interest {
        let labels = self.labels.lock();
        Interest {
            shards: labels.other_shards.to_vec(),
            has_patterns: labels.needs_patterns,
            is_one_request: !self.interactive,
        }
    }

    /// Records that the session needs the topic's shard. If only other nodes can serve that shard,
    /// now or later, the registry ends the session so that the client reconnects elsewhere.
    pub(super) fn depend_on(&self, directory: &Directory, topic: &TopicName) {
        let Some(shard) = directory.shard_of(topic) else {
            return;
        };
        let shards = &mut self.labels.lock().other_shards;
        if !shards.contains(&shard) {
            *shards = shards.iter().copied().chain([shard]).collect();
        }
    }

    /// Like [`depend_on`](Self::depend_on), for a client that needs a pattern.
    pub(super) fn depend_on_patterns(&self) {
        self.labels.lock().needs_patterns = true;
    }

    /// Records that the session needs the topic of a request that has failed for lack of a leader.
    /// Clients retry such a request on the same connection, which cannot succeed while only other
    /// nodes can serve the topic's shard.
    pub(super) fn depend_on_failed(&self, directory: &Directory, why: &Refusal) {
        let codes = [Code::NoQuorum, Code::NotReady, Code::OutcomeUnknown];
        if codes.contains(&why.code)
            && let Some(topic) = &why.topic
        {
            self.depend_on(directory, topic);
        }
    }

    pub(crate) fn subject(&self) -> Option<Arc<str>> {
        self.subject.lock().clone()
    }

    pub(crate) fn set_heartbeat(&self, heartbeat: Duration) {
        self.heartbeat_ms
            .store(millis(heartbeat), Ordering::Relaxed);
    }

    /// Records that the client has sent something.
    pub(crate) fn record_activity(&self, now: Duration) {
        self.last_activity_ms.store(millis(now), Ordering::Relaxed);
    }

    /// Returns how long the client has been silent, or `None` if the session is not interactive.
    pub(super) fn quiet(&self, now: Duration) -> Option<Duration> {
        let last_activity = Duration::from_millis(self.last_activity_ms.load(Ordering::Relaxed));
        self.interactive.then(|| now.saturating_sub(last_activity))
    }

    /// Returns when the session last received and sent something.
    pub(crate) fn pulse(&self, output: &dyn SessionOutput) -> IoTimes {
        let last_activity = Duration::from_millis(self.last_activity_ms.load(Ordering::Relaxed));
        IoTimes {
            last_received: self.interactive.then_some(last_activity),
            ..output.pulse()
        }
    }

    /// Returns true if a timer may be due, so that the actor needs a tick. The actor then decides
    /// what, if anything, is due. `stall` is how long a client may read nothing before it is
    /// disconnected.
    pub(super) fn may_be_due(
        &self,
        now: Duration,
        wall_ms: u64,
        stall: Duration,
        output: &dyn SessionOutput,
    ) -> bool {
        let pulse = self.pulse(output);
        let since = |then: Duration| now.saturating_sub(then);
        let heartbeat = Duration::from_millis(self.heartbeat_ms.load(Ordering::Relaxed));
        let looked = Duration::from_millis(self.last_tick_ms.load(Ordering::Relaxed));
        let late = |then: Duration| since(then) >= heartbeat;
        let due = match pulse.stuck {
            // A client that reads nothing needs no heartbeats, and there may be thousands of such
            // clients, so they get fewer ticks.
            Some(then) => since(then) >= stall || since(looked) >= STALL_CHECK_INTERVAL,
            None => late(pulse.sent) || pulse.last_received.is_some_and(late),
        };
        let due = due
            || !self.open.load(Ordering::Relaxed)
            || millis(now) >= self.next_heartbeat_ms.load(Ordering::Relaxed)
            || wall_ms >= self.expires_ms.load(Ordering::Relaxed);
        if due {
            self.last_tick_ms.store(millis(now), Ordering::Relaxed);
        }
        due
    }
}

/// Counts a session in the metric of sessions that only the setting `insecure_open` allows.
///
/// The count is released when this guard is dropped. Releasing it when the connection ends would be
/// too early, because the actor may still run and count the session again.
struct AnonymousSessionGuard {
    now: AtomicBool,
    metrics: Arc<Metrics>,
}

impl AnonymousSessionGuard {
    fn new(metrics: Arc<Metrics>) -> Self {
        let now = AtomicBool::new(false);
        Self { now, metrics }
    }

    fn set(&self, anonymous: bool) {
        match (self.now.swap(anonymous, Ordering::Relaxed), anonymous) {
            (false, true) => self.metrics.open_sessions.inc(),
            (true, false) => self.metrics.open_sessions.dec(),
            (true, true) | (false, false) => {}
        }
    }
}

impl Drop for AnonymousSessionGuard {
    fn drop(&mut self) {
        self.set(false);
    }
}

#[cfg(test)]
mod tests;
