//! Authorizes, starts and ends subscriptions.

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, Resumed};
use fanfare_core::position::Position;
use fanfare_core::presence::{Member, MemberId};
use fanfare_core::receipt::Refusal;
use fanfare_edge::Membership;
use futures_util::FutureExt as _;

use super::prepare::{Attempt, Cached, Plan, Ready};
use super::retry::Retry;
use super::{Connection, Done, Link, Work, fail, send, watchers};
use crate::cluster::{Members, Watch};
use crate::problem::unauthenticated;
use crate::pusher::channel::{Channel, Kind};
use crate::pusher::decode::{self, Subscribe};
use crate::pusher::encode;
use crate::pusher::run::{Counter, EventFrames};
use crate::pusher::user_id::IdFormat;
use crate::pusher::webhook_event::{Name, WebhookEvent};
use crate::pusher::wire::{ActiveChannel, PusherWire};

/// A channel that the connection is authorized for.
pub(super) struct Subscription {
    pub(super) channel: Channel,
    pub(super) member: Option<MemberId>,
    pub(super) membership: Option<Membership>,
    serial: u64,
    is_pending: bool,
    /// Reports the members or the subscription count.
    watch: Option<Watch>,
}

impl Connection {
    /// Handles `pusher:subscribe`. A refusal leaves an existing subscription alone, because a slow
    /// backend can make a client send the signature of its previous connection.
    pub(super) fn subscribe(&mut self, link: &mut Link<'_>, request: &Subscribe) {
        let started = Channel::parse(self.app.id(), &request.channel).and_then(|channel| {
            let topic = channel.topic().clone();
            self.start(link, channel, request)
                .map_err(|why| why.topic(topic))
        });
        if let Err(why) = started {
            if why.code == Code::SessionExpired {
                return link.control().disconnect(why);
            }
            link.control().refused(why.topic.as_ref(), &why);
            send(link, encode::subscription_error(&request.channel, &why));
        }
    }

    fn start(
        &mut self,
        link: &mut Link<'_>,
        channel: Channel,
        request: &Subscribe,
    ) -> Result<(), Refusal> {
        let member = self.authorize(&channel, request)?;
        // The join checks this too, but only after an existing subscription has been replaced.
        if let Some(data) = member.as_ref().and_then(|member| member.data.as_ref()) {
            link.edge().check_info(data)?;
        }
        let resume = if self.app.config.resume {
            request.resume()?
        } else {
            None
        };
        let id = member.as_ref().map(|member| member.id.clone());
        if matches!(channel.kind(), Kind::Private | Kind::Presence) {
            self.check_revocations(link, id.as_ref().map(MemberId::as_str), &channel)?;
        }
        if let Some(id) = &id {
            // Laravel Echo never signs in, so this is the only name that its users have.
            link.control().attribute_to(id.as_str());
        }
        let serial = self.next_serial();
        let is_same = |one: &&mut Subscription| one.channel == channel && one.member == id;
        let existing = self.subscriptions.iter_mut().find(is_same);
        let is_repeated = existing.is_some();
        match existing {
            Some(existing) if existing.is_pending => return Ok(()),
            Some(existing) => (existing.serial, existing.is_pending) = (serial, true),
            None => {
                // The connection may be subscribed as another member.
                self.unsubscribe(link, &channel);
                self.check_limit(link, &channel)?;
                self.subscriptions.reserve_exact(1);
                self.subscriptions.push(Subscription {
                    channel: channel.clone(),
                    member: id,
                    membership: None,
                    serial,
                    is_pending: true,
                    watch: None,
                });
            }
        }
        let is_guest = self.app.needs_guests() && channel.has_guests();
        let plan = Plan {
            channel,
            member,
            is_guest,
            reports_count: is_guest && self.app.config.subscription_count,
            is_repeated,
            resume,
        };
        let attempt = plan.prepare(link.gateway().clone(), link.control());
        link.spawn(attempt.map(move |attempt| Done(serial, Work::Subscribe(Box::new(attempt)))));
        Ok(())
    }

    /// Verifies that the connection may subscribe. For a presence channel, returns its member.
    fn authorize(&self, channel: &Channel, request: &Subscribe) -> Result<Option<Member>, Refusal> {
        let (kind, data) = (channel.kind(), request.channel_data());
        if matches!(kind, Kind::Private | Kind::Presence) {
            let mut signed = format!("{}:{}", self.socket, request.channel);
            signed.extend(data.into_iter().flat_map(|data| [":", data]));
            self.app.verify(request.auth.as_deref(), &signed)?;
        }
        match (kind, data, &self.user) {
            (Kind::Public | Kind::Private, ..) => Ok(None),
            (Kind::Presence, Some(data), _) => decode::member(data).map(Some),
            (Kind::Presence, None, Some(user)) => user.member.clone().map(Some),
            (Kind::Presence, None, None) => Err(unauthenticated(
                "a presence channel needs `channel_data` or a signed-in user",
            )),
            (Kind::User, _, Some(user)) if user.channel == *channel => Ok(None),
            (Kind::User, ..) => Err(unauthenticated(
                "this channel is only for connections that have signed in as its user",
            )),
        }
    }

    fn check_limit(&self, link: &Link<'_>, new: &Channel) -> Result<(), Refusal> {
        let max = link.edge().config().sessions.topics;
        let channels = self
            .subscriptions
            .iter()
            .map(|one| &one.channel)
            .chain([new]);
        if channels.filter(|one| one.kind() != Kind::User).count() <= max {
            return Ok(());
        }
        let why = format!("a connection can have at most {max} channels (`edge.max_topics`)");
        Err(Refusal::new(Code::LimitExceeded, why))
    }

    fn subscription(&mut self, serial: u64) -> Option<&mut Subscription> {
        self.subscriptions
            .iter_mut()
            .find(|one| one.serial == serial)
    }

    pub(super) fn on_prepared(&mut self, link: &mut Link<'_>, serial: u64, attempt: Attempt) {
        let Attempt {
            plan,
            membership,
            result,
        } = attempt;
        let format = self.app.id_format();
        let Some(subscription) = self.subscription(serial) else {
            return membership.into_iter().for_each(Membership::leave);
        };
        subscription.is_pending = false;
        if let Some(mut membership) = membership {
            membership.show_in(link.handle());
            subscription.membership = Some(membership);
        }
        let is_miss = matches!(&result, Ok(ready) if matches!(ready.cached, Cached::Miss));
        let missed = is_miss.then(|| plan.channel.clone());
        let kind = plan.channel.kind();
        if let Err(why) = result.and_then(|ready| subscription.begin(link, plan, ready, format)) {
            return self.fail_subscription(link, serial, why);
        }
        self.expect_client_events(link, kind);
        if let Some(channel) = missed {
            let event = WebhookEvent::new(Name::CacheMiss, &channel);
            self.app.queue_webhook(link.edge().deps(), &event);
        }
    }

    pub(super) fn on_counted(
        &mut self,
        link: &Link<'_>,
        serial: u64,
        result: Result<(Members, Watch), Refusal>,
    ) {
        match (self.subscription(serial), result) {
            (None, _) => {}
            (Some(_), Err(why)) => fail(link, None, why),
            (Some(Subscription { channel, watch, .. }), Ok((members, new))) => {
                watchers::report_count(
                    watch.insert(new),
                    link,
                    channel.clone(),
                    serial,
                    members.guests,
                );
            }
        }
    }

    pub(super) fn fail_subscription(&mut self, link: &Link<'_>, serial: u64, why: Refusal) {
        let Some(channel) = self.subscription(serial).map(|one| one.channel.clone()) else {
            return;
        };
        // After a subscription error, pusher-js would never try again.
        if why.is_retryable() {
            return link.control().disconnect(why);
        }
        self.unsubscribe(link, &channel);
        send(link, encode::subscription_error(&channel.name(), &why));
    }

    pub(super) fn unsubscribe(&mut self, link: &Link<'_>, channel: &Channel) {
        let Some(index) = self
            .subscriptions
            .iter()
            .position(|one| one.channel == *channel)
        else {
            return;
        };
        link.control().unsubscribe(channel.topic());
        link.handle().with_wire(|wire| wire.remove(channel.topic()));
        if let Some(membership) = self.subscriptions.swap_remove(index).membership {
            membership.leave();
        }
    }
}

impl Subscription {
    /// Sends the success, and starts everything that follows it.
    fn begin(
        &mut self,
        link: &mut Link<'_>,
        plan: Plan,
        ready: Ready,
        format: IdFormat,
    ) -> Result<(), Refusal> {
        let (channel, serial) = (plan.channel, self.serial);
        let (members, watch) = ready.presence.unzip();
        let success = encode::succeeded(&channel, members.as_ref(), format);
        match ready.prepared {
            Some(prepared) => {
                let mut counter = plan.resume.map(|resume| Counter {
                    at: None,
                    previous_sockets: resume.previous_sockets,
                });
                let mut frames = vec![success];
                let start = first_position(prepared.resumed());
                put_start(&channel, start, &ready.cached, counter.as_mut(), |frame| {
                    frames.push(frame)
                });
                link.control().begin(prepared, |wire| {
                    frames.into_iter().for_each(|frame| wire.push(frame));
                    let (topic, member) = (channel.topic().clone(), self.member.clone());
                    wire.add(ActiveChannel {
                        topic,
                        serial,
                        member,
                        counter,
                    });
                })?;
            }
            None => {
                let mut result = Ok(());
                link.handle()
                    .write(|wire| result = self.repeat(wire, success));
                result?;
            }
        }
        self.watch = watch;
        if let Some(watch) = &mut self.watch {
            watchers::report_members(watch, link, channel, serial, format);
        } else if plan.reports_count {
            let (retry, cluster) = (Retry::new(link.edge()), link.gateway().cluster().clone());
            link.spawn(async move {
                let result = retry.run(|| cluster.watch(channel.topic(), None)).await;
                Done(serial, Work::Count(Box::new(result)))
            });
        }
        Ok(())
    }

    /// Responds to a repeated request. Delivery continues, so no event is lost or sent twice.
    fn repeat(&self, wire: &mut PusherWire, success: Bytes) -> Result<(), Refusal> {
        let ended = || Refusal::new(Code::NotReady, "the subscription has just ended");
        let mut active = wire.remove(self.channel.topic()).ok_or_else(ended)?;
        wire.push(success);
        if let Some(at) = active.counter.as_ref().and_then(|counter| counter.at) {
            wire.push(encode::position(&self.channel, at));
        }
        active.serial = self.serial;
        wire.add(active);
        Ok(())
    }
}

/// Returns the position before the first item. It precedes a gap, so that a client that is cut off
/// before the gap is told of it again.
fn first_position(resumed: &Resumed) -> Position {
    match resumed.answer {
        Answer::Gap(gap) => gap.from,
        Answer::Recovered(from) if !resumed.exists => from.max(resumed.head),
        Answer::Recovered(_) | Answer::Latest => resumed.begin(),
    }
}

/// Pushes what directly follows a success: the plugin's position, and the content of the cache.
fn put_start(
    channel: &Channel,
    start: Position,
    cached: &Cached,
    mut counter: Option<&mut Counter>,
    mut push: impl FnMut(Bytes),
) {
    if let Cached::Hit(message) = cached {
        // The cached event is the channel's state, so a socket that it excluded receives it too.
        let event = EventFrames::new(channel.clone(), std::slice::from_ref(message));
        event.deliver(0..1, None, counter.as_deref_mut(), &mut push);
    }
    if let Some(counter) = counter {
        counter.set(channel, start, &mut push);
    }
    if matches!(cached, Cached::Miss) {
        push(encode::cache_miss(channel));
    }
}
