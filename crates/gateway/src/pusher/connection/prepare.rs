//! Collects in the background what a subscription needs from the cluster.

use std::future::ready;
use std::sync::Arc;

use fanfare_core::gap::Since;
use fanfare_core::message::Message;
use fanfare_core::presence::{Member, Who};
use fanfare_core::receipt::Refusal;
use fanfare_core::seek::Before;
use fanfare_edge::Membership;
use fanfare_edge::auth::Validity;
use fanfare_edge::session::{Control, Prepared, Start};

use super::retry::Retry;
use crate::Gateway;
use crate::cluster::{Members, Watch};
use crate::pusher::cache;
use crate::pusher::channel::{Channel, Kind};
use crate::pusher::decode::Resume;
use crate::pusher::wire::PusherWire;

/// An authorized request to subscribe.
pub(super) struct Plan {
    pub(super) channel: Channel,
    pub(super) member: Option<Member>,
    /// True if the subscriber joins as a guest, which is how the leader learns of a subscription.
    pub(super) is_guest: bool,
    /// True if the subscriber receives the subscription count.
    pub(super) reports_count: bool,
    /// True if the channel is already being delivered, so that only the response is needed.
    pub(super) is_repeated: bool,
    pub(super) resume: Option<Resume>,
}

pub(super) struct Attempt {
    pub(super) plan: Plan,
    pub(super) membership: Option<Membership>,
    pub(super) result: Result<Ready, Refusal>,
}

#[derive(Default)]
pub(super) struct Ready {
    /// `None` for a repeated request.
    pub(super) prepared: Option<Prepared>,
    pub(super) presence: Option<(Members, Watch)>,
    pub(super) cached: Cached,
}

#[derive(Default)]
pub(super) enum Cached {
    #[default]
    NotRequested,
    Miss,
    Hit(Arc<Message>),
}

impl Plan {
    pub(super) async fn prepare(self, gateway: Gateway, control: Control<PusherWire>) -> Attempt {
        let retry = Retry::new(gateway.edge());
        // Reading may wait for a leader, and a member must rejoin within its grace period.
        let (membership, result) = match retry.run(|| ready(self.join(&gateway))).await {
            Ok(membership) => (
                membership,
                retry.run(|| self.read(&gateway, &control)).await,
            ),
            Err(why) => (None, Err(why)),
        };
        Attempt {
            plan: self,
            membership,
            result,
        }
    }

    fn join(&self, gateway: &Gateway) -> Result<Option<Membership>, Refusal> {
        let (who, data) = match self.member.clone() {
            _ if self.is_repeated => return Ok(None),
            Some(Member { id, data }) => (Who::Member(id), data),
            None if self.is_guest => (Who::Guest, None),
            None => return Ok(None),
        };
        match gateway.edge().join(self.channel.topic(), who, data) {
            // Only webhooks need this guest, and they must not cost a client its subscription.
            Err(_) if self.is_guest && !self.reports_count => Ok(None),
            joined => joined.map(Some),
        }
    }

    async fn read(
        &self,
        gateway: &Gateway,
        control: &Control<PusherWire>,
    ) -> Result<Ready, Refusal> {
        let (topic, mut ready) = (self.channel.topic(), Ready::default());
        if !self.is_repeated {
            let from = self.resume.as_ref().and_then(|resume| resume.from);
            let start = Start::Since(from.map_or(Since::Latest, Since::After));
            // A signature is a grant for this channel, which a later revocation of its tenant ends.
            let is_signed = matches!(self.channel.kind(), Kind::Private | Kind::Presence);
            let permit = is_signed.then(|| Validity {
                issued_ms: Some(gateway.edge().deps().clock.wall_ms()),
                ..Validity::default()
            });
            let prepared = control.prepare(topic.clone(), start, permit).await?;
            if self.channel.is_cache() && from.is_none() {
                let before = Before::Position(prepared.resumed().head.next());
                let principal = control.principal()?;
                let last = || cache::last_event(gateway.edge(), &principal, &self.channel, before);
                ready.cached = match prepared.resumed().exists {
                    // Boxed, so that other channels do not allocate this large future.
                    true => Box::pin(last()).await?.map_or(Cached::Miss, Cached::Hit),
                    false => Cached::Miss,
                };
            }
            ready.prepared = Some(prepared);
        }
        if self.member.is_some() {
            control.depend_on_members(gateway.edge(), topic);
            ready.presence = Some(gateway.cluster().watch(topic, self.member.clone()).await?);
        }
        Ok(ready)
    }
}
