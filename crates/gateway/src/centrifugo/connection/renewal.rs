//! Asks the refresh proxies when the connection or one of its subscriptions expires.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Validity;
use fanfare_host::within;
use tokio::sync::oneshot;

use super::{Connection, Link, then};
use crate::centrifugo::proxy::{Extension, Renewal};
use crate::centrifugo::token::{self, GRACE, PROXY_GRACE};

/// The time until the next call after one that has failed, as in Centrifugo.
const RETRY_MS: u64 = 60_000;
/// The wall clock can jump, so it is read again well within [`PROXY_GRACE`].
const MAX_SLEEP: Duration = Duration::from_secs(60);
/// Further calls wait at this many, so that one client cannot take all calls of the node.
const MAX_CALLS: usize = 4;

/// What the refresh proxies will be asked about.
#[derive(Default)]
pub(super) struct Leases {
    all: Vec<Lease>,
    last_id: u64,
    calls: usize,
    /// Dropping it stops the timer. There is only one, because a connection's futures are limited.
    timer: Option<oneshot::Sender<()>>,
}

struct Lease {
    /// Keeps a late response from applying to a newer subscription of the same channel.
    id: u64,
    /// A subscription's topic and permit, or `None` for the connection.
    permit: Option<(TopicName, Validity)>,
    /// `None` during the call.
    due_ms: Option<u64>,
}

impl Connection {
    /// Sets when a proxy is asked about a subscription, or else about the connection.
    pub(super) fn set_lease(
        &mut self,
        link: &mut Link<'_>,
        permit: Option<(TopicName, Validity)>,
        due_ms: Option<u64>,
    ) {
        self.drop_lease(permit.as_ref().map(|(topic, _)| topic));
        if due_ms.is_some() {
            let leases = self.leases.get_or_insert_default();
            leases.last_id += 1;
            let id = leases.last_id;
            leases.all.push(Lease { id, permit, due_ms });
            self.check_leases(link);
        }
    }

    pub(super) fn drop_lease(&mut self, topic: Option<&TopicName>) {
        if let Some(leases) = &mut self.leases {
            let is_other = |one: &Lease| one.permit.as_ref().map(|(topic, _)| topic) != topic;
            leases.all.retain(is_other);
        }
    }

    /// Moves the end of the connection, and leaves its other rights as they are.
    pub(super) fn set_expiry(
        &mut self,
        link: &mut Link<'_>,
        expires_ms: Option<u64>,
    ) -> Result<(), Refusal> {
        let mut principal = link.control().principal()?;
        // The principal's own grants include those of permits, which must end with their subscriptions.
        principal.rights.grants = link.handle().grants();
        principal.rights.expires_ms = expires_ms;
        if !self.settings.has_refresh_proxy {
            return link.control().refresh(&principal.with_grace(GRACE));
        }
        self.set_lease(link, None, expires_ms);
        link.control().refresh(&principal.with_grace(PROXY_GRACE))
    }

    /// Starts the calls that are due, and the timer for the next one.
    fn check_leases(&mut self, link: &mut Link<'_>) {
        let (Some(leases), Some(caller)) = (&mut self.leases, &self.caller) else {
            return;
        };
        let (clock, naming) = (Arc::clone(&link.edge().deps().clock), self.settings.naming);
        let now_ms = clock.wall_ms();
        for lease in &mut leases.all {
            let has_room = leases.calls < MAX_CALLS || lease.permit.is_none();
            if has_room && lease.due_ms.take_if(|due_ms| *due_ms <= now_ms).is_some() {
                leases.calls += 1;
                let channel = lease
                    .permit
                    .as_ref()
                    .map(|(topic, _)| naming.channel(topic));
                let (id, asking) = (lease.id, caller.refresh(channel.as_deref()));
                link.spawn(then(asking, move |this, link, renewal| {
                    this.settle_lease(link, id, renewal);
                    this.check_leases(link);
                }));
            }
        }
        let due = leases.all.iter().filter_map(|lease| lease.due_ms);
        let next_ms = due.filter(|due_ms| *due_ms > now_ms).min();
        leases.timer = next_ms.map(|next_ms| {
            let (timer, stopped) = oneshot::channel();
            let time = Duration::from_millis(next_ms - now_ms).min(MAX_SLEEP);
            let waiting = async move { within(&*clock, time, stopped).await.is_none() };
            link.spawn(then(waiting, |this, link, is_due| {
                if is_due {
                    this.check_leases(link);
                }
            }));
            timer
        });
    }

    fn settle_lease(&mut self, link: &mut Link<'_>, id: u64, renewal: Renewal) {
        let leases = self.leases.get_or_insert_default();
        leases.calls -= 1;
        let Some(index) = leases.all.iter().position(|lease| lease.id == id) else {
            return;
        };
        let extension = match renewal {
            Renewal::Granted(extension) => Ok(extension),
            Renewal::Refused => Err(not_extended()),
            Renewal::Unanswered => Ok(Extension {
                expires_ms: Some(link.edge().deps().clock.wall_ms() + RETRY_MS),
                ..Extension::default()
            }),
        };
        let Some((topic, validity)) = leases.all.remove(index).permit else {
            if let Err(why) = extension.and_then(|one| self.extend_connection(link, one)) {
                link.control().disconnect(why);
            }
            return;
        };
        let extend = |one| self.extend_subscription(link, &topic, validity, one);
        if let Err(why) = extension.and_then(extend) {
            link.control().unsubscribe(&topic);
            link.handle()
                .with_wire(|wire| wire.set_recovery_end(&topic, None));
            self.report_loss(link, &topic, why);
        }
    }

    fn extend_connection(
        &mut self,
        link: &mut Link<'_>,
        extension: Extension,
    ) -> Result<(), Refusal> {
        // In Centrifugo, only a subscription becomes endless without an `expire_at`.
        if !token::expiry(link.edge(), extension.expires_ms)?.expires {
            return Err(not_extended());
        }
        if !extension.info.is_empty() {
            self.info = extension.info;
        }
        if let Some(caller) = &mut self.caller {
            caller.note_meta(extension.meta.as_ref());
        }
        self.set_expiry(link, extension.expires_ms)
    }

    fn extend_subscription(
        &mut self,
        link: &mut Link<'_>,
        topic: &TopicName,
        mut validity: Validity,
        extension: Extension,
    ) -> Result<(), Refusal> {
        token::expiry(link.edge(), extension.expires_ms)?;
        validity.expires_ms = extension.expires_ms;
        link.control()
            .renew(topic, validity.with_grace(PROXY_GRACE))?;
        if !extension.info.is_empty()
            && let Some(subscription) = self.subscription_mut(topic)
        {
            subscription.info = extension.info;
        }
        self.set_lease(link, Some((topic.clone(), validity)), extension.expires_ms);
        Ok(())
    }
}

fn not_extended() -> Refusal {
    let why = "expired: the refresh proxy has given no later `expire_at`";
    Refusal::new(Code::TokenExpired, why)
}
