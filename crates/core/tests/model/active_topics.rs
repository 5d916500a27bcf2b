//! The feeds of a shard's active topics. `core::leader::ActiveTopics` decides which topics have
//! one.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::attach::{LinkId, Listener, Notice, Pushed};
use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::leader::{self, Access, Blocked, Feed, Request, TopicRejection, Use};
use fanfare_core::link::{Attach, AttachId, Ended, Verdict};
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::Epoch;
use fanfare_core::rule::Class;
use fanfare_core::shard::DraftOutcome;

use crate::leadership::{Leadership, Work, next_epoch};
use crate::sabotage::Sabotage;
use crate::world::World;

/// A topic with a feed.
pub(crate) struct ActiveTopic {
    pub(crate) feed: Feed,
    /// The messages appended since the feed was last updated.
    pub(crate) placed: Vec<Arc<Message>>,
    /// True if the topic got messages, was created or was deleted, so the feed must be updated.
    pub(crate) news: bool,
}

/// A request that waits for the shard to begin, for epochs, or for the end of a handover.
pub(crate) enum Pending {
    Attach(LinkId, Attach),
    Publish(Work),
}

impl Request for Pending {
    fn draft_topic(&self) -> Option<&TopicName> {
        match self {
            Self::Publish(work) => Some(&work.draft.topic),
            Self::Attach(..) => None,
        }
    }

    fn is_expired(&self, now: Duration) -> bool {
        matches!(self, Self::Publish(work) if work.deadline <= now)
    }
}

impl World {
    /// Handles an edge's request to follow a topic.
    pub(crate) fn on_attach(&mut self, node: NodeId, link: LinkId, attach: Attach) {
        let shard = attach.shard;
        let serves = self.has_lease(shard, node);
        let mut slot = Some(attach);
        self.with_leadership(shard, node, |world, lead| {
            if serves
                && let Some(attach) = slot.take()
                && let Err(Pending::Attach(link, attach)) =
                    lead.handover.hold(Pending::Attach(link, attach))
            {
                world.attach_topic(node, lead, link, attach);
            }
        });
        if let Some(attach) = slot {
            let redirect = self.redirect(shard, node);
            self.end_attachment(node, link, attach.id, Ended::NotLeader(redirect));
        }
    }

    pub(crate) fn attach_topic(
        &mut self,
        node: NodeId,
        lead: &mut Leadership,
        link: LinkId,
        attach: Attach,
    ) {
        let (shard, topic, id) = (attach.shard, attach.topic.clone(), attach.id);
        match self.open_topic(shard, node, lead, &topic, Use::Listen) {
            Ok(()) => {}
            Err(Blocked::Waits) => return lead.topics.wait(Pending::Attach(link, attach)),
            Err(Blocked::Refused(why)) => {
                return self.end_attachment(node, link, id, why.to_listener());
            }
        }
        self.update_listeners(shard, node, lead, &topic);
        let running_ms = self.running_ms(lead, shard, node);
        let term = lead.term;
        let rows = &self.groups[&shard].replicas[&node].rows;
        let Some(active) = lead.topics.get_mut(&topic) else {
            return;
        };
        let who = Listener { link, id };
        match active
            .feed
            .attach(who, attach.after, term, rows, running_ms)
        {
            Ok(attached) => {
                if let Some(link) = self.link_at(node, link) {
                    link.queue.attached(shard, topic.hash64(), attached);
                }
            }
            Err(why) => self.end_attachment(node, link, id, why),
        }
    }

    /// Creates the topic's feed if it can serve a request and does not exist yet.
    pub(crate) fn open_topic(
        &mut self,
        shard: ShardId,
        node: NodeId,
        lead: &mut Leadership,
        topic: &TopicName,
        to: Use,
    ) -> Result<(), Blocked> {
        if !self.load(shard, node, topic) {
            return Err(Blocked::Refused(TopicRejection::Unreadable));
        }
        let rows = &self.groups[&shard].replicas[&node].rows;
        let Access::NeedsFeed(class) = lead.topics.access(topic, to, true, rows)? else {
            return Ok(());
        };
        if let Some(active) = lead.topics.remove(topic) {
            self.end_topic(node, active, &Ended::StreamEnded);
        }
        let running_ms = self.running_ms(lead, shard, node);
        let kept = Some(self.oracle.truth(topic).epoch).filter(|kept| *kept > Epoch(0));
        let kept = kept.filter(|_| self.sabotage == Some(Sabotage::KeepEphemeralEpoch));
        let mut begins = None;
        let rows = &self.groups[&shard].replicas[&node].rows;
        let feed = lead.topics.new_feed(topic, class, rows, running_ms, || {
            begins = kept.or_else(|| next_epoch(&mut lead.block));
            begins
        })?;
        match begins {
            Some(epoch) => {
                let leads = self.groups[&shard].term == lead.term;
                self.oracle.begun(topic, epoch, leads);
                self.trace(|| format!("{node} begins {topic} with epoch {}", epoch.0));
            }
            None if class == Class::Ephemeral => self.oracle.reach("a quiet stream goes on"),
            None => {}
        }
        let active = ActiveTopic {
            feed,
            placed: Vec::new(),
            news: false,
        };
        lead.topics.insert(topic.clone(), class, active);
        Ok(())
    }

    pub(crate) fn end_topic(&mut self, node: NodeId, mut active: ActiveTopic, why: &Ended) {
        let notices = active.feed.end_all(why);
        self.queue_notices(node, &mut active.feed, notices);
    }

    /// Offers the new messages to the topic's listeners.
    fn update_listeners(
        &mut self,
        shard: ShardId,
        node: NodeId,
        lead: &mut Leadership,
        topic: &TopicName,
    ) {
        let Some(active) = lead.topics.get_mut(topic) else {
            return;
        };
        active.news = false;
        loop {
            let rows = &self.groups[&shard].replicas[&node].rows;
            let update = active
                .feed
                .offer_new_messages(rows, std::mem::take(&mut active.placed));
            self.queue_notices(node, &mut active.feed, update.notices);
            if !update.more {
                return;
            }
        }
    }

    /// Handles created or deleted topics, changed rules, and requests that can be retried.
    pub(crate) fn on_topic_changes(&mut self, shard: ShardId, node: NodeId) {
        self.with_leadership(shard, node, |world, lead| {
            let changed = std::mem::take(&mut lead.changed);
            for (_, active) in lead.topics.on_changed(&changed) {
                world.end_topic(node, active, &Ended::StreamEnded);
            }
            if std::mem::take(&mut lead.rules_changed) {
                world.on_rules(shard, node, lead);
            }
            let notified = lead.topics.iter().filter(|(_, active)| active.news);
            let notified: Vec<TopicName> = notified.map(|(topic, _)| topic.clone()).collect();
            for topic in notified {
                world.update_listeners(shard, node, lead, &topic);
            }
            lead.retry = false;
            if lead.drafts.is_ready() {
                for pending in lead.topics.retry() {
                    match pending {
                        Pending::Attach(link, attach) => {
                            world.attach_topic(node, lead, link, attach);
                        }
                        Pending::Publish(work) if work.deadline <= world.now => {
                            world.refuse(shard, node, &work, Code::DeadlineExceeded);
                        }
                        Pending::Publish(work) => {
                            world.publish_ephemeral(shard, node, lead, work);
                        }
                    }
                }
            }
        });
    }

    fn on_rules(&mut self, shard: ShardId, node: NodeId, lead: &mut Leadership) {
        let running_ms = self.running_ms(lead, shard, node);
        let rows = &self.groups[&shard].replicas[&node].rows;
        for (_, active) in lead.topics.on_rules(|topic| rows.usable_as(topic)) {
            self.end_topic(node, active, &Ended::StreamEnded);
        }
        for (topic, active) in lead.topics.iter_mut() {
            let rules = self.groups[&shard].replicas[&node].rows.rules_of(topic);
            let notices = active.feed.on_rules(rules, running_ms);
            self.queue_notices(node, &mut active.feed, notices);
        }
    }

    /// Passes a draft to its topic's ephemeral stream.
    pub(crate) fn publish_ephemeral(
        &mut self,
        shard: ShardId,
        node: NodeId,
        lead: &mut Leadership,
        work: Work,
    ) {
        let topic = work.draft.topic.clone();
        let passes = self.sabotage == Some(Sabotage::PassWaiting);
        let passed = passes.then(|| lead.topics.retry());
        let opened = self.open_topic(shard, node, lead, &topic, Use::Publish);
        for pending in passed.into_iter().flatten() {
            lead.topics.wait(pending);
        }
        match opened {
            Ok(()) => {}
            Err(Blocked::Waits) => return lead.topics.wait(Pending::Publish(work)),
            Err(Blocked::Refused(why)) => {
                let refusal = why.to_publisher(topic);
                return self.send_verdict(shard, node, &work, Verdict::Refused(refusal));
            }
        }
        if !self.has_lease(shard, node) {
            return self.refuse(shard, node, &work, Code::NoQuorum);
        }
        let running_ms = self.running_ms(lead, shard, node);
        let draft = work.aged(self.now);
        let Some(active) = lead.topics.get_mut(&topic) else {
            return;
        };
        let Some((appended, notices)) = active.feed.publish(&draft, running_ms, 0) else {
            return self.reroute(shard, node, &work);
        };
        let start = active.feed.history().map(|history| history.start());
        self.oracle.trimmed(&topic, start.unwrap_or_default());
        if let Some(message) = appended.message {
            let window = match &appended.outcome {
                DraftOutcome::Placed {
                    dedup_remaining_ms, ..
                } => *dedup_remaining_ms,
                DraftOutcome::Duplicate { .. }
                | DraftOutcome::Refused(_)
                | DraftOutcome::Ephemeral => None,
            };
            self.oracle
                .placed(&topic, &message, false, running_ms, window);
        }
        self.queue_notices(node, &mut active.feed, notices);
        match leader::verdict(&topic, &appended.outcome, Class::Ephemeral) {
            Some(verdict) => self.send_verdict(shard, node, &work, verdict),
            None => self.refuse(shard, node, &work, Code::Overloaded),
        }
    }

    /// Drops streams that retain nothing and have no listeners.
    pub(crate) fn forget_idle(&mut self, shard: ShardId, node: NodeId) {
        self.with_leadership(shard, node, |world, lead| {
            let running_ms = world.running_ms(lead, shard, node);
            let all = lead.topics.iter_mut();
            let spent = all.filter_map(|(topic, active)| {
                let unused = active.feed.unused(running_ms)?;
                Some((topic.clone(), unused))
            });
            for (topic, unused) in spent.collect::<Vec<_>>() {
                lead.topics.retire(&topic, unused.resume_at);
            }
        });
    }

    /// Queues notices in the outboxes of the listeners' links.
    pub(crate) fn queue_notices(&mut self, node: NodeId, feed: &mut Feed, notices: Vec<Notice>) {
        for notice in notices {
            match notice {
                Notice::Run(who, run) => {
                    let link = self.link_at(node, who.link);
                    let pushed = link.map(|link| link.queue.queue_run(who.id, run, Duration::ZERO));
                    if pushed != Some(Pushed::Queued) {
                        feed.detach(who);
                    }
                }
                Notice::Ended(who, why) => self.end_attachment(node, who.link, who.id, why),
            }
        }
    }

    pub(crate) fn end_attachment(&mut self, node: NodeId, link: LinkId, id: AttachId, why: Ended) {
        if let Some(link) = self.link_at(node, link) {
            link.queue.end(id, why);
        }
    }
}
