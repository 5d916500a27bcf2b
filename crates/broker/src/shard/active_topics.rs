//! The topics of a shard that are in use.
//!
//! `core::leader::ActiveTopics` tracks them and the requests that wait for them. This module gives
//! each an actor, except for topics that do not exist yet (C27), which may be numerous and have
//! nothing to do.

mod limits;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::attach::LinkId;
use fanfare_core::fair::{Crowded, Holding};
use fanfare_core::leader::{self, Access, Blocked, ListenerTimeout, TopicRejection, Use, refusals};
use fanfare_core::link::{AttachId, Ended, Redirect};
use fanfare_core::name::TopicName;
use fanfare_core::presence::NoStream;
use fanfare_core::rule::Class;
use fanfare_host::Tasks;
use parking_lot::Mutex;
use ractor::ActorId;

use super::ShardRef;
use crate::fanout::Fanout;
use crate::leadership::Leadership;
use crate::messages::Idle;
use crate::pending::Pending;
use crate::secret::secret;
use crate::served::ServedTopic;
use crate::topic::{self, TopicActor, TopicRef};
use crate::watched::WatchedTopics;
use limits::Limits;

/// With up to this many listeners, sending a topic's new messages costs less than waking its actor.
const FEW_LISTENERS: usize = 4;

pub(super) struct ActiveTopics {
    lead: Arc<Leadership>,
    watched: Arc<WatchedTopics>,
    tasks: Tasks,
    value: leader::ActiveTopics<Feed, Pending>,
    /// The topic of each actor.
    names: HashMap<ActorId, TopicName>,
    limits: Limits,
    listener_timeout: ListenerTimeout,
}

/// The owner of a topic's feed.
enum Feed {
    Actor(FeedActor),
    /// The topic does not exist yet, and these listeners wait for it.
    Absent(Box<Fanout>),
}

struct FeedActor {
    actor: TopicRef,
    served: Weak<Mutex<ServedTopic>>,
    /// The number of messages sent to the actor, excluding `Changes`.
    sent: u64,
    _ephemeral: Option<Holding>,
}

impl ActiveTopics {
    pub(super) fn new(lead: Arc<Leadership>, watched: Arc<WatchedTopics>, tasks: Tasks) -> Self {
        Self {
            value: leader::ActiveTopics::new(secret(&*lead.deps.rng)),
            limits: Limits::new(&lead),
            lead,
            watched,
            tasks,
            names: HashMap::new(),
            listener_timeout: ListenerTimeout::default(),
        }
    }

    fn cluster_has_rules(&self) -> bool {
        self.lead.deps.view.borrow().rules.version > 0
    }

    /// Returns whether topics may be created and used.
    pub(super) fn is_ready(&self) -> bool {
        let has_rules = self.cluster_has_rules();
        self.lead.replica.read().accepts_topics(has_rules)
    }

    /// Returns whether a block of epochs must be reserved.
    pub(super) fn wants_epochs(&self) -> bool {
        self.value.wants_epochs()
    }

    /// Passes a request to its topic's feed, and starts the feed if there is none.
    pub(super) async fn serve(&mut self, request: Pending, me: &ShardRef) {
        if request.to() == Use::Listen && !self.lead.serves() {
            return request.reroute(self.lead.redirect());
        }
        if let Some(joined) = request.topic().joined() {
            return self.serve_members(&joined, request);
        }
        let topic = request.topic().clone();
        let has_rules = self.cluster_has_rules();
        let access = match self.lead.replica.read_urgently(&topic).await {
            Ok(shard) => self.value.access(&topic, request.to(), has_rules, &shard),
            Err(_) => Err(Blocked::Refused(TopicRejection::Unreadable)),
        };
        let served = match access {
            Ok(Access::Feed) => Ok(()),
            Ok(Access::NeedsFeed(class)) => self.begin(&topic, class, me).await,
            Err(blocked) => Err(blocked),
        };
        match served {
            Ok(()) => self.hand_over(&topic, request),
            Err(Blocked::Waits) => self.value.wait(request),
            Err(Blocked::Refused(why)) => request.refuse(&why),
        }
    }

    /// Serves a request for a `$members` topic. Such a topic has no feed or rules, but it takes
    /// epochs from the same block and may have to wait for them.
    fn serve_members(&mut self, joined: &TopicName, request: Pending) {
        if !self.lead.serves() {
            return request.reroute(self.lead.redirect());
        }
        let epoch = || self.watched.next_epoch();
        match self.lead.serve_members(joined, request, epoch) {
            None => {}
            Some((request, NoStream::NoRoom(why))) => request.refuse(&TopicRejection::NoRoom(why)),
            Some((request, NoStream::Early)) => self.value.wait(request),
            Some((request, NoStream::NoEpoch)) => {
                self.value.request_epochs();
                self.value.wait(request);
            }
        }
    }

    fn hand_over(&mut self, topic: &TopicName, request: Pending) {
        match (self.value.get_mut(topic), request) {
            (Some(Feed::Actor(feed)), request) => feed.tell(topic::Msg::Ask(request)),
            (Some(Feed::Absent(fanout)), Pending::Attach(link, request)) => {
                let shard = self.lead.replica.read();
                fanout.attach(&link, request, &shard);
                drop(shard);
                self.forget_if_idle(topic);
            }
            (Some(Feed::Absent(_)) | None, request) => request.refuse(&TopicRejection::Durable),
        }
    }

    async fn begin(
        &mut self,
        topic: &TopicName,
        class: Class,
        me: &ShardRef,
    ) -> Result<(), Blocked> {
        if let Some(feed) = self.value.remove(topic) {
            self.end(topic, feed, &Ended::StreamEnded);
        }
        let reader = self.watched.reader();
        let watcher = (class == Class::Durable).then(|| Arc::clone(&reader));
        // Watch before reading the topic's state, so that no change in between is missed.
        self.watched.watch(topic.clone(), watcher);
        let (begun, is_absent) = {
            // A deletion is seen either by the watcher or here. The row then stays in memory.
            let Ok(shard) = self.lead.replica.read_urgently(topic).await else {
                self.watched.unwatch(topic);
                return Err(Blocked::Refused(TopicRejection::Unreadable));
            };
            let is_absent = class == Class::Durable && shard.epoch(topic).is_none();
            let (now, epoch) = (self.lead.running_ms(), || self.watched.next_epoch());
            let (limits, actors) = (&mut self.limits, self.names.len());
            let admitted = if is_absent {
                limits.admit_absent(topic, &self.value, actors)
            } else {
                limits.admit_actor(topic, class, &self.value, actors)
            };
            let begun = match admitted {
                Ok(()) => self.value.new_feed(topic, class, &shard, now, epoch),
                Err(why) => Err(Blocked::Refused(TopicRejection::NoRoom(why))),
            };
            (begun, is_absent)
        };
        let feed = begun.inspect_err(|_| self.watched.unwatch(topic))?;
        let fanout = Fanout::new(feed, Arc::clone(&self.lead), reader);
        if is_absent {
            let feed = Feed::Absent(Box::new(fanout));
            self.value.insert(topic.clone(), class, feed);
            return Ok(());
        }
        self.spawn(topic, class, fanout, me).await
    }

    /// Starts the actor of a watched topic.
    async fn spawn(
        &mut self,
        topic: &TopicName,
        class: Class,
        fanout: Fanout,
        me: &ShardRef,
    ) -> Result<(), Blocked> {
        let (lead, tasks) = (Arc::clone(&self.lead), self.tasks.clone());
        let served = ServedTopic::new(topic.clone(), fanout, Arc::clone(&lead));
        let served = Arc::new(Mutex::new(served));
        let shared = Arc::downgrade(&served);
        let state = topic::State::new(topic.clone(), lead, served, me.clone(), tasks);
        let spawned = ractor::Actor::spawn_linked(None, TopicActor, state, me.get_cell()).await;
        let Ok((actor, _)) = spawned else {
            self.watched.unwatch(topic);
            return Err(Blocked::Refused(TopicRejection::NoRoom(Crowded::default())));
        };
        self.names.insert(actor.get_id(), topic.clone());
        if class == Class::Ephemeral {
            let place = Weak::clone(&shared);
            self.lead.fast_path.open(topic.clone(), place);
        }
        let feed = Feed::Actor(FeedActor {
            actor,
            served: shared,
            sent: 0,
            _ephemeral: self.limits.hold(topic, class),
        });
        self.value.insert(topic.clone(), class, feed);
        Ok(())
    }

    fn end(&mut self, topic: &TopicName, feed: Feed, why: &Ended) {
        match feed {
            Feed::Actor(mut feed) => {
                self.lead.fast_path.close(topic);
                feed.end(why.clone());
                self.names.remove(&feed.actor.get_id());
            }
            Feed::Absent(mut fanout) => fanout.end_all(why),
        }
        self.watched.unwatch(topic);
    }

    pub(super) fn detach(&mut self, link: LinkId, gone: Vec<(TopicName, AttachId)>) {
        for (topic, id) in gone {
            self.value.withdraw(|one| one.attaches(link, id));
            if let Some(joined) = topic.joined() {
                self.lead.detach_follower(&joined, link, id);
            }
            match self.value.get_mut(&topic) {
                Some(Feed::Actor(feed)) => feed.tell(topic::Msg::Detach(link, id)),
                Some(Feed::Absent(fanout)) => {
                    fanout.detach(link, id);
                    self.forget_if_idle(&topic);
                }
                None => {}
            }
        }
    }

    /// Forgets a nonexistent topic once it has no listeners.
    fn forget_if_idle(&mut self, topic: &TopicName) {
        if let Some(Feed::Absent(fanout)) = self.value.get(topic)
            && fanout.is_empty()
        {
            self.value.remove(topic);
            self.watched.unwatch(topic);
        }
    }

    fn forget_idle(&mut self) {
        for topic in self.absent() {
            self.forget_if_idle(&topic);
        }
    }

    /// Handles new messages, topics that were created or deleted, and rule changes.
    pub(super) async fn on_changes(&mut self, me: &ShardRef) {
        let changes = self.watched.take();
        for topic in &changes.appended {
            // A topic without an actor was just created, and is handled below.
            if let Some(Feed::Actor(feed)) = self.value.get(topic) {
                feed.send_new_messages();
            }
        }
        for (topic, feed) in self.value.on_changed(&changes.changed) {
            self.end(&topic, feed, &Ended::StreamEnded);
        }
        if changes.repaired {
            let ended = self.value.on_repair(&self.lead.replica.read());
            for (topic, feed) in ended {
                self.end(&topic, feed, &Ended::StreamEnded);
            }
        }
        if changes.rules_changed {
            self.on_rules();
        }
        let changed = match changes.repaired {
            true => self.absent(),
            false => changes.changed.into_iter().collect(),
        };
        for topic in changed {
            self.update_listeners(&topic, me).await;
        }
    }

    fn absent(&self) -> Vec<TopicName> {
        let all = self.value.iter();
        let absent = all.filter(|(_, feed)| matches!(feed, Feed::Absent(_)));
        absent.map(|(topic, _)| topic.clone()).collect()
    }

    /// Updates the listeners that wait for a topic, and starts its actor if it now exists.
    async fn update_listeners(&mut self, topic: &TopicName, me: &ShardRef) {
        let Some(Feed::Absent(fanout)) = self.value.get_mut(topic) else {
            return;
        };
        if self.lead.replica.read().epoch(topic).is_none() {
            fanout.send_new_messages();
            return self.forget_if_idle(topic);
        }
        let (limits, actors) = (&mut self.limits, self.names.len());
        let admitted = limits.admit_actor(topic, Class::Durable, &self.value, actors);
        match self.value.remove(topic) {
            Some(Feed::Absent(fanout)) if admitted.is_ok() => {
                // If the actor cannot start, the listeners are detached, and get the error when
                // they attach again.
                self.spawn(topic, Class::Durable, *fanout, me).await.ok();
            }
            Some(feed) => self.end(topic, feed, &Ended::StreamEnded),
            None => {}
        }
    }

    fn on_rules(&mut self) {
        let lead = Arc::clone(&self.lead);
        let usable_as = |topic: &TopicName| lead.replica.read().usable_as(topic);
        for (topic, feed) in self.value.on_rules(usable_as) {
            self.end(&topic, feed, &Ended::StreamEnded);
        }
        for (topic, feed) in self.value.iter_mut() {
            match feed {
                Feed::Actor(feed) => feed.tell(topic::Msg::Rules),
                Feed::Absent(fanout) => {
                    let rules = lead.replica.read().rules_of(topic);
                    fanout.on_rules(rules);
                }
            }
        }
        self.forget_idle();
    }

    /// Retries the requests that were waiting for the shard to become ready or for epochs.
    pub(super) async fn retry(&mut self, me: &ShardRef) {
        if self.is_ready() {
            for pending in self.value.retry() {
                self.serve(pending, me).await;
            }
        }
    }

    pub(super) async fn on_tick(&mut self, now: Duration, me: &ShardRef) {
        if self
            .listener_timeout
            .update(now, self.lead.group.has_quorum_contact())
        {
            self.end_all_attachments();
        }
        self.limits.set_tenants(self.lead.pools.lock().tenants());
        *self.lead.feed_pools.lock() = self.limits.usage(&self.value, self.names.len());
        let (late, can_resume_stream) = self.value.on_tick(now);
        for late in late {
            if let Pending::Publish(work) = late {
                work.ticket.refuse(refusals::deadline_passed());
            }
        }
        if can_resume_stream {
            self.retry(me).await;
        }
    }

    /// Ends all attachments after contact with the majority was lost. See [`ListenerTimeout`].
    fn end_all_attachments(&mut self) {
        let why = Ended::NotLeader(self.lead.redirect());
        tracing::info!(shard = %self.lead.shard, "lost contact with the majority: subscribers move to other \
                                                  nodes");
        self.lead.end_member_attachments(&why);
        for (_, feed) in self.value.iter_mut() {
            match feed {
                Feed::Actor(feed) => feed.tell(topic::Msg::EndAttachments(why.clone())),
                Feed::Absent(fanout) => fanout.end_all(&why),
            }
        }
        self.forget_idle();
    }

    pub(super) fn on_idle(&mut self, idle: &Idle) {
        if let Some(Feed::Actor(feed)) = self.value.get(&idle.topic)
            && feed.actor.get_id() == idle.actor
            && feed.sent == idle.received
            && feed.is_quiet_since(idle.placed)
            && let Some(feed) = self.value.retire(&idle.topic, idle.resume_at)
        {
            self.end(&idle.topic, feed, &Ended::StreamEnded);
        }
    }

    /// Tells each of the given ephemeral streams to drop the given number of bytes.
    pub(super) fn evict_history(&mut self, gives: Vec<(TopicName, u64)>) {
        for (topic, bytes) in gives {
            if let Some(Feed::Actor(feed)) = self.value.get_mut(&topic) {
                feed.tell(topic::Msg::GiveBack(bytes));
            }
        }
    }

    /// Cleans up after a topic's actor has ended. If it failed, dropping its state has already
    /// ended its attachments.
    pub(super) fn on_gone(&mut self, actor: ActorId) {
        if let Some(topic) = self.names.remove(&actor) {
            self.lead.fast_path.close(&topic);
            self.value.remove(&topic);
            self.watched.unwatch(&topic);
        }
    }

    /// Returns whether no topic has an actor.
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Redirects all listeners and waiting requests at the end of the leadership. The actors then
    /// stop.
    pub(super) fn close(&mut self, redirect: Redirect) {
        let why = Ended::NotLeader(redirect);
        self.lead.end_member_attachments(&why);
        let (feeds, waiting) = self.value.close();
        self.lead.fast_path.close_all();
        for feed in feeds {
            match feed {
                Feed::Actor(mut feed) => feed.end(why.clone()),
                Feed::Absent(mut fanout) => fanout.end_all(&why),
            }
        }
        for pending in waiting {
            pending.reroute(redirect);
        }
    }
}

impl FeedActor {
    /// Sends a durable topic's new messages, or has its actor do that.
    fn send_new_messages(&self) {
        let Some(served) = self.served.upgrade() else {
            return;
        };
        // The lock is held for long while the actor serves many listeners.
        let idle = served.try_lock();
        let few = idle.filter(|served| served.fanout.feed.listeners().len() <= FEW_LISTENERS);
        let needs_actor = few.is_none_or(|mut served| {
            let had_listeners = !served.fanout.is_empty();
            served.fanout.send_new_messages();
            // Only the actor retires an unused topic.
            had_listeners && served.fanout.is_empty()
        });
        if needs_actor {
            // An actor that has just failed has no listeners.
            self.actor.cast(topic::Msg::Changes).ok();
        }
    }

    fn end(&mut self, why: Ended) {
        if let Some(served) = self.served.upgrade() {
            served.lock().close();
        }
        self.tell(topic::Msg::End(why));
    }

    /// Returns whether the fast-path count is still `placed`, and if so closes the fast path.
    fn is_quiet_since(&self, placed: u64) -> bool {
        let Some(served) = self.served.upgrade() else {
            return true;
        };
        let mut served = served.lock();
        let quiet = served.placed() == placed;
        if quiet {
            served.close();
        }
        quiet
    }

    fn tell(&mut self, msg: topic::Msg) {
        self.sent += 1;
        // An actor that has just failed has ended its attachments, and a dropped draft answers
        // itself.
        self.actor.cast(msg).ok();
    }
}
