//! The topics of a shard that somebody uses: `core::leader::ActiveTopics` says which they are and what waits for them.
//! Here each gets its actor, but for those that nobody made yet (C27): there may be many, with nothing to do.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::attach::LinkId;
use fanfare_core::leader::{self, Access, Blocked, ListenerPatience, Unserved, Use, refusals};
use fanfare_core::link::{AttachId, Ended, Redirect};
use fanfare_core::name::TopicName;
use fanfare_core::presence::NoStream;
use fanfare_core::rule::Class;
use fanfare_host::Tasks;
use parking_lot::Mutex;
use ractor::ActorId;

use super::ShardRef;
use super::maintenance::secret;
use crate::audience::Audience;
use crate::leadership::Leadership;
use crate::messages::Idle;
use crate::pending::Pending;
use crate::served::Served;
use crate::topic::{self, TopicActor, TopicRef};
use crate::watched::WatchedTopics;

/// Topics of one shard that may have an actor.
const MAX_TOPICS: usize = 100_000;
/// Topics that do not exist and have listeners, a shard.
const MAX_ABSENT: usize = 1_000_000;

pub(super) struct ActiveTopics {
    lead: Arc<Leadership>,
    watched: Arc<WatchedTopics>,
    tasks: Tasks,
    value: leader::ActiveTopics<Feed, Pending>,
    /// Of those with an actor.
    names: HashMap<ActorId, TopicName>,
    patience: ListenerPatience,
}

/// Where the feed of a topic is.
enum Feed {
    Actor(FeedActor),
    /// Nobody made the topic: here are those who wait for it.
    Absent(Box<Audience>),
}

struct FeedActor {
    actor: TopicRef,
    served: Weak<Mutex<Served>>,
    /// Messages sent to it, but news.
    sent: u64,
}

impl ActiveTopics {
    pub(super) fn new(lead: Arc<Leadership>, watched: Arc<WatchedTopics>, tasks: Tasks) -> Self {
        Self {
            value: leader::ActiveTopics::new(secret(&*lead.deps.rng)),
            lead,
            watched,
            tasks,
            names: HashMap::new(),
            patience: ListenerPatience::default(),
        }
    }

    fn cluster_has_rules(&self) -> bool {
        self.lead.deps.view.borrow().rules.version > 0
    }

    /// True once topics may be made and used.
    pub(super) fn is_ready(&self) -> bool {
        let has_rules = self.cluster_has_rules();
        self.lead.replica.read().takes_topics(has_rules)
    }

    /// True if a block of epochs must be reserved.
    pub(super) fn wants_epochs(&self) -> bool {
        self.value.wants_epochs()
    }

    /// Hands a request to its topic's feed, which begins with that if there is none.
    pub(super) async fn serve(&mut self, request: Pending, me: &ShardRef) {
        if request.to() == Use::Listen && !self.lead.serves() {
            return request.reroute(self.lead.redirect());
        }
        if let Some(joined) = request.topic().joined() {
            return self.serve_members(&joined, request);
        }
        let topic = request.topic().clone();
        let has_rules = self.cluster_has_rules();
        let access = {
            let shard = self.lead.replica.read();
            self.value.access(&topic, request.to(), has_rules, &shard)
        };
        let served = match access {
            Ok(Access::Feed) => Ok(()),
            Ok(Access::NeedsFeed(class)) => self.begin(&topic, class, me).await,
            Err(blocked) => Err(blocked),
        };
        match served {
            Ok(()) => self.hand_over(&topic, request),
            Err(Blocked::Waits) => self.value.wait(request),
            Err(Blocked::Refused(why)) => request.refuse(why),
        }
    }

    /// A `$members` topic has no feed and no rules. It shares the epochs, and the wait for them.
    fn serve_members(&mut self, joined: &TopicName, request: Pending) {
        if !self.lead.serves() {
            return request.reroute(self.lead.redirect());
        }
        let epoch = || self.watched.next_epoch();
        match self.lead.serve_members(joined, request, epoch) {
            None => {}
            Some((request, NoStream::NoRoom)) => request.refuse(Unserved::NoRoom),
            Some((request, NoStream::Early)) => self.value.wait(request),
            Some((request, NoStream::NoEpoch)) => {
                self.value.lacks_epoch();
                self.value.wait(request);
            }
        }
    }

    fn hand_over(&mut self, topic: &TopicName, request: Pending) {
        match (self.value.get_mut(topic), request) {
            (Some(Feed::Actor(feed)), request) => feed.tell(topic::Msg::Ask(request)),
            (Some(Feed::Absent(audience)), Pending::Attach(link, request)) => {
                let shard = self.lead.replica.read();
                audience.attach(&link, request, &shard);
                drop(shard);
                self.forget_if_idle(topic);
            }
            (Some(Feed::Absent(_)) | None, request) => request.refuse(Unserved::Durable),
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
        // Before it is looked where the topic stands: else what comes between is missed.
        self.watched.watch(topic.clone(), watcher);
        let (begun, is_absent) = {
            // A delete is seen by the watcher or here.
            let shard = self.lead.replica.read();
            let is_absent = class == Class::Durable && shard.get(topic).is_none();
            let (now, epoch) = (self.lead.running_ms(), || self.watched.next_epoch());
            let begun = match self.has_room(is_absent) {
                true => self.value.new_feed(topic, class, &shard, now, epoch),
                false => Err(Blocked::Refused(Unserved::NoRoom)),
            };
            (begun, is_absent)
        };
        let feed = begun.inspect_err(|_| self.watched.leave(topic))?;
        let audience = Audience::new(feed, Arc::clone(&self.lead), reader);
        if is_absent {
            let feed = Feed::Absent(Box::new(audience));
            self.value.insert(topic.clone(), class, feed);
            return Ok(());
        }
        self.spawn(topic, class, audience, me).await
    }

    fn has_room(&self, is_absent: bool) -> bool {
        match is_absent {
            true => self.value.len() - self.names.len() < MAX_ABSENT,
            false => self.names.len() < MAX_TOPICS,
        }
    }

    /// Gives a watched topic its actor.
    async fn spawn(
        &mut self,
        topic: &TopicName,
        class: Class,
        audience: Audience,
        me: &ShardRef,
    ) -> Result<(), Blocked> {
        let (lead, tasks) = (Arc::clone(&self.lead), self.tasks.clone());
        let served = Served::new(topic.clone(), audience, Arc::clone(&lead));
        let served = Arc::new(Mutex::new(served));
        let shared = Arc::downgrade(&served);
        let state = topic::State::new(topic.clone(), lead, served, me.clone(), tasks);
        let spawned = ractor::Actor::spawn_linked(None, TopicActor, state, me.get_cell()).await;
        let Ok((actor, _)) = spawned else {
            self.watched.leave(topic);
            return Err(Blocked::Refused(Unserved::NoRoom));
        };
        self.names.insert(actor.get_id(), topic.clone());
        if class == Class::Ephemeral {
            let place = Weak::clone(&shared);
            self.lead.at_once.open(topic.clone(), place);
        }
        let feed = Feed::Actor(FeedActor {
            actor,
            served: shared,
            sent: 0,
        });
        self.value.insert(topic.clone(), class, feed);
        Ok(())
    }

    fn end(&mut self, topic: &TopicName, feed: Feed, why: &Ended) {
        match feed {
            Feed::Actor(mut feed) => {
                self.lead.at_once.close(topic);
                feed.end(why.clone());
                self.names.remove(&feed.actor.get_id());
            }
            Feed::Absent(mut audience) => audience.end_all(why),
        }
        self.watched.leave(topic);
    }

    pub(super) fn detach(&mut self, link: LinkId, gone: Vec<(TopicName, AttachId)>) {
        for (topic, id) in gone {
            self.value.withdraw(|one| one.attaches(link, id));
            if let Some(joined) = topic.joined() {
                self.lead.detach_follower(&joined, link, id);
            }
            match self.value.get_mut(&topic) {
                Some(Feed::Actor(feed)) => feed.tell(topic::Msg::Detach(link, id)),
                Some(Feed::Absent(audience)) => {
                    audience.detach(link, id);
                    self.forget_if_idle(&topic);
                }
                None => {}
            }
        }
    }

    /// Forgets a topic that does not exist if nobody waits for it any more.
    fn forget_if_idle(&mut self, topic: &TopicName) {
        if let Some(Feed::Absent(audience)) = self.value.get(topic)
            && audience.is_empty()
        {
            self.value.remove(topic);
            self.watched.leave(topic);
        }
    }

    fn forget_idle(&mut self) {
        for topic in self.absent() {
            self.forget_if_idle(&topic);
        }
    }

    /// Topics were made or ended, or the rules are others.
    pub(super) async fn on_news(&mut self, me: &ShardRef) {
        let news = self.watched.take();
        for (topic, feed) in self.value.on_changed(&news.changed) {
            self.end(&topic, feed, &Ended::StreamEnded);
        }
        if news.rules_changed {
            self.on_rules();
        }
        let changed = match news.repaired {
            true => self.absent(),
            false => news.changed.into_iter().collect(),
        };
        for topic in changed {
            self.look(&topic, me).await;
        }
    }

    fn absent(&self) -> Vec<TopicName> {
        let all = self.value.iter();
        let absent = all.filter(|(_, feed)| matches!(feed, Feed::Absent(_)));
        absent.map(|(topic, _)| topic.clone()).collect()
    }

    /// Tells those who wait for a topic what has become of it; if there is one now, it gets its actor.
    async fn look(&mut self, topic: &TopicName, me: &ShardRef) {
        let Some(Feed::Absent(audience)) = self.value.get_mut(topic) else {
            return;
        };
        if self.lead.replica.read().get(topic).is_none() {
            audience.look();
            return self.forget_if_idle(topic);
        }
        match self.value.remove(topic) {
            Some(Feed::Absent(audience)) if self.has_room(false) => {
                // Without an actor they are sent away, and told why when they come back.
                self.spawn(topic, Class::Durable, *audience, me).await.ok();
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
                Feed::Absent(audience) => {
                    let rules = lead.replica.read().rules_of(topic);
                    audience.on_rules(rules);
                }
            }
        }
        self.forget_idle();
    }

    /// Takes up again what waited for the beginning or for epochs.
    pub(super) async fn retry(&mut self, me: &ShardRef) {
        if self.is_ready() {
            for pending in self.value.retry() {
                self.serve(pending, me).await;
            }
        }
    }

    pub(super) async fn on_tick(&mut self, now: Duration, me: &ShardRef) {
        if self.patience.update(now, self.lead.group.hears_majority()) {
            self.send_listeners_away();
        }
        let (late, may_go_on) = self.value.on_tick(now);
        for late in late {
            if let Pending::Publish(work) = late {
                work.ticket.refuse(refusals::too_late());
            }
        }
        if may_go_on {
            self.retry(me).await;
        }
    }

    /// No majority is heard, see [`ListenerPatience`].
    fn send_listeners_away(&mut self) {
        let why = Ended::NotLeader(self.lead.redirect());
        tracing::info!(shard = %self.lead.shard, "lost contact with the majority: subscribers move to other \
                                                  nodes");
        self.lead.send_followers_away(&why);
        for (_, feed) in self.value.iter_mut() {
            match feed {
                Feed::Actor(feed) => feed.tell(topic::Msg::SendAway(why.clone())),
                Feed::Absent(audience) => audience.end_all(&why),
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

    /// Has ephemeral streams drop so many bytes each.
    pub(super) fn give_back(&mut self, gives: Vec<(TopicName, u64)>) {
        for (topic, bytes) in gives {
            if let Some(Feed::Actor(feed)) = self.value.get_mut(&topic) {
                feed.tell(topic::Msg::GiveBack(bytes));
            }
        }
    }

    /// An actor is gone; if it failed, its audience was sent away when its state was dropped.
    pub(super) fn on_gone(&mut self, actor: ActorId) {
        if let Some(topic) = self.names.remove(&actor) {
            self.lead.at_once.close(&topic);
            self.value.remove(&topic);
            self.watched.leave(&topic);
        }
    }

    /// True if no topic has an actor.
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// The leadership is over: all are sent away. The actors end by themselves.
    pub(super) fn close(&mut self, redirect: Redirect) {
        let why = Ended::NotLeader(redirect);
        self.lead.send_followers_away(&why);
        let (feeds, waiting) = self.value.close();
        self.lead.at_once.close_all();
        for feed in feeds {
            match feed {
                Feed::Actor(mut feed) => feed.end(why.clone()),
                Feed::Absent(mut audience) => audience.end_all(&why),
            }
        }
        for pending in waiting {
            pending.reroute(redirect);
        }
    }
}

impl FeedActor {
    fn end(&mut self, why: Ended) {
        if let Some(served) = self.served.upgrade() {
            served.lock().close();
        }
        self.tell(topic::Msg::End(why));
    }

    /// True if no draft has come to it without its actor since it had so many; then none comes any more.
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
        // An actor that has just failed has sent its audience away; works answer when dropped.
        self.actor.cast(msg).ok();
    }
}
