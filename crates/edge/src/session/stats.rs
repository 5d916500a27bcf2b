//! What a session's connection, its actor and the wheel share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fanfare_core::grant::Rights;
use fanfare_core::name::TopicName;
use fanfare_core::session::IoTimes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::opening::{Opening, millis};
use crate::auth::client::{Client, agent_of};
use crate::config::EdgeDeps;
use crate::limits::admission::OfSubject;
use crate::metrics::Metrics;
use crate::publish::publishers::PublisherId;
use crate::session::delivery::SessionOutput;

/// A session whose client takes nothing is looked at so often: within the time that an answer may take beyond a
/// heartbeat, since that only runs while the client could answer.
const STUCK: Duration = Duration::from_secs(5);

/// What a session's connection, its actor and the wheel share.
pub(crate) struct SessionStats {
    /// True on a WebSocket: its client asks, and hears of topics that end.
    pub(crate) interactive: bool,
    /// `hello` came, or was not needed.
    pub(crate) open: AtomicBool,
    /// A tick is in the actor's mailbox.
    pub(crate) ticked: AtomicBool,
    /// When its actor was last told to look.
    looked_ms: AtomicU64,
    /// The last word was said: the connection ends within a moment.
    pub(crate) ended: Notify,
    /// Topics that were resumed without a gap.
    pub(crate) resumed: AtomicU64,
    pub(super) transport: &'static str,
    pub(super) client: Client,
    pub(super) opened: Duration,
    /// Who it is, once that is known, and its place if it became known later.
    subject: Mutex<Option<Arc<str>>>,
    place: Mutex<OfSubject>,
    labels: Mutex<Labels>,
    heartbeat_ms: AtomicU64,
    /// ms of the clock when the client was last heard.
    heard_ms: AtomicU64,
    /// Wall clock at which its rights end; `u64::MAX`: never.
    expires_ms: AtomicU64,
    /// It is let in only because the node is open.
    anonymous: AnonymousSessionGuard,
}

/// What operators see of a session, and nothing else depends on.
#[derive(Default)]
struct Labels {
    name: Option<Arc<str>>,
    joins: Box<[TopicName]>,
}

impl SessionStats {
    /// Of a session that is about to open.
    pub(super) fn new(deps: &EdgeDeps, opening: &Opening) -> Self {
        let now = deps.clock.now();
        let rights = &opening.principal.rights;
        Self {
            interactive: opening.interactive,
            open: AtomicBool::new(opening.open),
            ticked: AtomicBool::new(false),
            looked_ms: AtomicU64::new(0),
            ended: Notify::new(),
            resumed: AtomicU64::new(0),
            heartbeat_ms: AtomicU64::new(millis(opening.heartbeat)),
            heard_ms: AtomicU64::new(millis(now)),
            expires_ms: AtomicU64::new(rights.expires_ms.unwrap_or(u64::MAX)),
            anonymous: AnonymousSessionGuard::new(deps.metrics.clone()),
            transport: opening.transport,
            client: opening.principal.client.clone(),
            opened: now,
            subject: Mutex::new(rights.subject.clone()),
            place: Mutex::default(),
            labels: Mutex::new(Labels {
                name: opening
                    .name
                    .as_ref()
                    .and_then(|name| agent_of(name.as_bytes())),
                joins: Box::default(),
            }),
        }
    }

    /// Whose session it is from now on, and for how long.
    pub(crate) fn set_rights(&self, rights: &Rights) {
        self.subject.lock().clone_from(&rights.subject);
        let end = rights.expires_ms.unwrap_or(u64::MAX);
        self.expires_ms.store(end, Ordering::Relaxed);
        if rights.subject.is_some() {
            self.anonymous.set(false);
        }
    }

    /// Keeps a place of its subject for as long as it lives.
    pub(crate) fn keep(&self, place: OfSubject) {
        *self.place.lock() = place;
    }

    /// Only an open node has this session.
    pub(crate) fn is_let_in(&self) {
        self.anonymous.set(true);
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Whose session it is, as far as it is known.
    pub(crate) fn who(&self) -> PublisherId {
        let mut client = self.client.clone();
        client.name = self.name();
        PublisherId {
            client,
            subject: self.subject(),
        }
    }

    /// The name that the application gave it.
    pub(super) fn name(&self) -> Option<Arc<str>> {
        self.labels.lock().name.clone()
    }

    /// Sets the name, if one is given.
    pub(crate) fn set_name(&self, name: Option<&str>) {
        if let Some(name) = name {
            self.labels.lock().name = agent_of(name.as_bytes());
        }
    }

    /// The topics that it has joined.
    pub(super) fn joins(&self) -> Vec<TopicName> {
        self.labels.lock().joins.to_vec()
    }

    pub(crate) fn set_joins(&self, joins: Box<[TopicName]>) {
        self.labels.lock().joins = joins;
    }

    pub(crate) fn subject(&self) -> Option<Arc<str>> {
        self.subject.lock().clone()
    }

    pub(crate) fn set_heartbeat(&self, heartbeat: Duration) {
        self.heartbeat_ms
            .store(millis(heartbeat), Ordering::Relaxed);
    }

    /// Something came from the client.
    pub(crate) fn record_activity(&self, now: Duration) {
        self.heard_ms.store(millis(now), Ordering::Relaxed);
    }

    /// For how long nothing came from the client; `None`: its transport only takes.
    pub(super) fn quiet(&self, now: Duration) -> Option<Duration> {
        let heard = Duration::from_millis(self.heard_ms.load(Ordering::Relaxed));
        self.interactive.then(|| now.saturating_sub(heard))
    }

    /// When the session last heard and said something.
    pub(crate) fn pulse(&self, output: &dyn SessionOutput) -> IoTimes {
        let heard = Duration::from_millis(self.heard_ms.load(Ordering::Relaxed));
        IoTimes {
            heard: self.interactive.then_some(heard),
            ..output.pulse()
        }
    }

    /// True if the actor has to look: what is due exactly is for it to say. `stall`: how long a client may take
    /// nothing.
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
        let looked = Duration::from_millis(self.looked_ms.load(Ordering::Relaxed));
        let late = |then: Duration| since(then) >= heartbeat;
        let due = match pulse.stuck {
            // There is nothing to ask of it. Thousands may be so.
            Some(then) => since(then) >= stall || since(looked) >= STUCK,
            None => late(pulse.sent) || pulse.heard.is_some_and(late),
        };
        let due = due
            || !self.open.load(Ordering::Relaxed)
            || wall_ms >= self.expires_ms.load(Ordering::Relaxed);
        if due {
            self.looked_ms.store(millis(now), Ordering::Relaxed);
        }
        due
    }
}

/// Whether only an open node has a session: who will be refused once it is closed. It counts until nobody holds this
/// any more: a session's actor may still be at work when its connection is gone.
struct AnonymousSessionGuard {
    now: AtomicBool,
    metrics: Arc<Metrics>,
}

impl AnonymousSessionGuard {
    /// Of a session that is none yet.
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
mod tests {
    use super::*;

    #[test]
    fn a_session_counts_once_and_until_nobody_holds_it() {
        let metrics = Arc::<Metrics>::default();
        let session = Arc::new(AnonymousSessionGuard::new(metrics.clone()));
        let actor = session.clone();
        drop(session);
        // A `subscribe` that was on its way when the connection went.
        actor.set(true);
        actor.set(true);
        assert_eq!(metrics.open_sessions.get(), 1);
        drop(actor);
        assert_eq!(metrics.open_sessions.get(), 0);
    }
}
