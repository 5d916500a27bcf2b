//! Begins, refreshes and ends subscriptions.

use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::grant::{Act, Grants};
use fanfare_core::name::TopicName;
use fanfare_core::presence::{Member, Who};
use fanfare_core::receipt::Refusal;
use fanfare_edge::Membership;
use fanfare_edge::session::Wire as _;
use futures_util::FutureExt as _;
use tokio::sync::oneshot;

use super::prepare::{Plan, Ready, Role, connection_permit};
use super::{Connection, Link, Work, respond, then};
use crate::centrifugo::channel::{self, Access};
use crate::centrifugo::command::{SubRefresh, Subscribe};
use crate::centrifugo::config::Recovery;
use crate::centrifugo::errors::{ALREADY_SUBSCRIBED, Failure, protocol_error};
use crate::centrifugo::info::Visibility;
use crate::centrifugo::presence;
use crate::centrifugo::reply::{Body, Reply};
use crate::centrifugo::token::{ChannelOptions, Permit};
use crate::cluster::Watch;

const OTHER_KINDS: &str = "map and shared poll subscriptions";
/// Further commands wait for the proxy at this many pending subscriptions, so that one client cannot
/// take all calls of the node.
const MAX_ASKING: usize = 4;

pub(super) struct Subscription {
    pub(super) topic: TopicName,
    /// The subscription token's `info`.
    pub(super) info: Bytes,
    pub(super) is_server_side: bool,
    pub(super) is_from_token: bool,
    pub(super) role: Role,
    membership: Option<Box<(Membership, Member)>>,
    watch: Option<Box<Watch>>,
}

impl Subscription {
    pub(super) fn member(&self) -> Option<&Member> {
        self.membership.as_deref().map(|(_, member)| member)
    }

    /// Stops the joins and leaves if the client may no longer see the members.
    pub(super) fn check_watch(&mut self, grants: &Grants) {
        if !self.role.may_watch && !grants.may(Act::Presence, &self.topic) {
            self.watch = None;
        }
    }
}

/// A subscription that is being prepared. Dropping it releases the waiters, in order.
pub(super) struct Pending {
    pub(super) topic: TopicName,
    pub(super) waiters: Vec<oneshot::Sender<()>>,
}

impl Pending {
    pub(super) fn finished(&mut self) -> impl Future<Output = ()> + use<> {
        let (waiter, finished) = oneshot::channel();
        self.waiters.push(waiter);
        finished.map(drop)
    }
}

impl Connection {
    pub(super) fn subscription(&self, topic: &TopicName) -> Option<&Subscription> {
        self.subscriptions.iter().find(|one| one.topic == *topic)
    }

    pub(super) fn subscription_mut(&mut self, topic: &TopicName) -> Option<&mut Subscription> {
        self.subscriptions
            .iter_mut()
            .find(|one| one.topic == *topic)
    }

    pub(super) fn access(&self, topic: &TopicName) -> Result<Access, Refusal> {
        channel::access(
            self.settings.naming,
            topic,
            &self.user,
            self.settings.user_channels.contains(topic),
        )
    }

    pub(super) fn subscribe(
        &mut self,
        link: &mut Link<'_>,
        id: u32,
        topic: TopicName,
        request: Subscribe,
    ) -> Result<(), Failure> {
        if request.kind != 0 {
            return Err(Failure::not_offered(OTHER_KINDS));
        }
        if request.tf.is_some() {
            return Err(Failure::not_offered("tag filters"));
        }
        if self.subscription(&topic).is_some() {
            return Err(Failure::new(ALREADY_SUBSCRIBED, "already subscribed"));
        }
        let must_recover =
            request.must_recover() && self.settings.recovery(&topic) == Recovery::Everything;
        let mut plan = Plan {
            topic: topic.clone(),
            permit: None,
            since: request.since(),
            join_leave: request.join_leave,
            is_server_side: false,
            is_from_token: false,
        };
        let (mut permitting, mut is_proxied) = (None, false);
        if !request.token.is_empty() {
            permitting = Some(
                self.verify_permit(link, topic.clone(), request.token)
                    .boxed(),
            );
        } else if self.access(&topic)? == Access::ByName {
            plan.permit = Some(connection_permit(link, ChannelOptions::default())?);
        } else if let Some(caller) = &self.caller {
            permitting = caller.subscribe(self.verifier(link), &topic, &request.data);
            is_proxied = permitting.is_some();
        }
        let (preparer, about) = (self.preparer(link), topic.clone());
        let preparing = async move {
            if let Some(permitting) = permitting {
                plan.permit = Some(permitting.await.map_err(|failure| failure.about(about))?);
            }
            preparer.prepare(plan).await
        };
        let work = self.add_pending(topic, preparing, move |this, link, ready| {
            let begun = ready.and_then(|ready| {
                if must_recover && ready.has_history && !ready.prepared.recovered() {
                    return Err(Failure::position_lost());
                }
                let reply = Reply::new(id, Body::Subscribe(ready.reply()));
                this.begin(link, ready, Some(&reply))
            });
            if let Err(failure) = begun {
                respond(link, id, Err(failure));
            }
        });
        if is_proxied && self.pending.len() >= MAX_ASKING {
            link.spawn_exclusive(work);
        } else {
            link.spawn(work);
        }
        Ok(())
    }

    fn verify_permit(
        &self,
        link: &Link<'_>,
        topic: TopicName,
        token: String,
    ) -> impl Future<Output = Result<Permit, Failure>> + use<> {
        let (verifier, user, client) = (self.verifier(link), self.user.clone(), self.id);
        let channel = self.settings.naming.channel(&topic);
        async move {
            let permit = verifier.permit(&token, &user, client, &channel).await;
            permit.map_err(|failure| failure.about(topic))
        }
    }

    /// Returns the work that runs `preparing` and then `next`. Other requests for the topic wait for it.
    pub(super) fn add_pending(
        &mut self,
        topic: TopicName,
        preparing: impl Future<Output = Result<Ready, Failure>> + Send + 'static,
        next: impl FnOnce(&mut Self, &mut Link<'_>, Result<Ready, Failure>) + Send + 'static,
    ) -> Work {
        self.pending.push(Pending {
            topic: topic.clone(),
            waiters: Vec::new(),
        });
        then(preparing, move |this, link, ready| {
            this.pending.retain(|one| one.topic != topic);
            this.pending.shrink_to_fit();
            next(this, link, ready);
        })
    }

    /// Starts a subscription. If that succeeds, `reply` precedes all pushes of the channel.
    pub(super) fn begin(
        &mut self,
        link: &mut Link<'_>,
        ready: Ready,
        reply: Option<&Reply>,
    ) -> Result<(), Failure> {
        let Ready {
            plan,
            prepared,
            role,
            watch,
            ..
        } = ready;
        let info = plan.options().map(ChannelOptions::info).unwrap_or_default();
        let membership = role
            .visibility
            .map(|visibility| self.join(link, &plan.topic, info.clone(), visibility))
            .transpose()?;
        let head = prepared.resumed().head;
        let has_missed = prepared.recovered() && prepared.bookmark().offset < head.offset;
        let begun = link.control().begin(prepared, |wire| {
            wire.set_recovery_end(&plan.topic, has_missed.then_some(head));
            if let Some(reply) = reply {
                wire.reply(reply);
            }
        });
        if let Err(why) = begun {
            leave(membership);
            return Err(Failure::recorded(why));
        }
        if let Some(permit) = &plan.permit
            && self.settings.sub_refresh.contains(&plan.topic)
        {
            self.set_lease(
                link,
                Some((plan.topic.clone(), permit.validity)),
                permit.ends_ms,
            );
        }
        let mut subscription = Subscription {
            topic: plan.topic,
            info,
            is_server_side: plan.is_server_side,
            is_from_token: plan.is_from_token,
            role,
            membership,
            watch: watch.map(Box::new),
        };
        // A `refresh` may have changed the grants since the watch was prepared.
        subscription.check_watch(&link.handle().grants());
        if let Some(watch) = &mut subscription.watch {
            self.forward_changes(link, &subscription.topic, watch);
        }
        self.subscriptions.reserve_exact(1);
        self.subscriptions.push(subscription);
        Ok(())
    }

    fn join(
        &self,
        link: &Link<'_>,
        topic: &TopicName,
        info: Bytes,
        visibility: Visibility,
    ) -> Result<Box<(Membership, Member)>, Refusal> {
        // Anonymous clients have no user to share, and an override applies to one connection.
        let as_user = self.settings.member_is_user
            && !self.user.is_empty()
            && visibility == Visibility::default();
        let member = presence::member(self.client_info(info), as_user, visibility)?;
        let mut membership =
            link.edge()
                .join(topic, Who::Member(member.id.clone()), member.data.clone())?;
        membership.show_in(link.handle());
        if !as_user {
            membership.set_grace(Duration::ZERO);
        }
        Ok(Box::new((membership, member)))
    }

    fn forward_changes(&self, link: &Link<'_>, topic: &TopicName, watch: &mut Watch) {
        let (handle, format) = (link.handle().clone(), self.format);
        let channel = self.settings.naming.channel(topic);
        watch.start(move |changes| {
            let (frames, mut has_room) = (presence::pushes(changes, &channel, format), false);
            handle.write(|wire| {
                has_room = wire.has_room();
                if has_room && !frames.is_empty() {
                    wire.sink.push(frames);
                }
            });
            has_room
        });
    }

    /// Ends a subscription without telling the client.
    pub(super) fn remove(&mut self, link: &Link<'_>, topic: &TopicName) {
        if let Some(subscription) = self.take_subscription(topic) {
            link.control().unsubscribe(topic);
            link.handle()
                .with_wire(|wire| wire.set_recovery_end(topic, None));
            leave(subscription.membership);
        }
    }

    pub(super) fn take_subscription(&mut self, topic: &TopicName) -> Option<Subscription> {
        let index = self
            .subscriptions
            .iter()
            .position(|one| one.topic == *topic)?;
        self.drop_lease(Some(topic));
        Some(self.subscriptions.swap_remove(index))
    }

    pub(super) fn refresh_subscription(
        &self,
        link: &mut Link<'_>,
        id: u32,
        topic: TopicName,
        request: SubRefresh,
    ) -> Result<(), Failure> {
        if request.kind != 0 {
            return Err(Failure::not_offered(OTHER_KINDS));
        }
        if self.subscription(&topic).is_none() {
            return Err(not_subscribed().into());
        }
        if self.settings.sub_refresh.contains(&topic) {
            let why = "the refresh proxy extends this subscription";
            return Err(Failure::fatal(protocol_error(why)));
        }
        let verifying = self.verify_permit(link, topic.clone(), request.token);
        link.spawn_exclusive(then(verifying, move |this, link, permit| {
            let renewed = permit.and_then(|permit| this.renew(link, &topic, permit));
            respond(link, id, renewed.map_err(Failure::retry_if_expired));
        }));
        Ok(())
    }

    fn renew(
        &mut self,
        link: &Link<'_>,
        topic: &TopicName,
        permit: Permit,
    ) -> Result<Body, Failure> {
        let subscription = self.subscription_mut(topic).ok_or_else(not_subscribed)?;
        link.control()
            .renew(topic, permit.validity)
            .map_err(Failure::recorded)?;
        subscription.info = permit.options.info();
        Ok(Body::SubRefresh(permit.expiry))
    }
}

fn not_subscribed() -> Refusal {
    Refusal::new(
        Code::Forbidden,
        "the client is not subscribed to this channel",
    )
}

/// Leaves without the grace period that a user has after losing a connection.
fn leave(membership: Option<Box<(Membership, Member)>>) {
    if let Some(membership) = membership {
        membership.0.leave();
    }
}
