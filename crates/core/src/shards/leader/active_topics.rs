//! Tracks which topics of a shard have a feed.
//!
//! Every request for a topic goes through [`ActiveTopics::access`], which decides whether it uses
//! the existing feed, creates one, waits, or is refused.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::feed::Feed;
use super::refusals;
use super::waiting::{Request, Waiting};
use crate::code::Code;
use crate::ephemeral::Ephemeral;
use crate::fair::Crowded;
use crate::link::Ended;
use crate::name::TopicName;
use crate::position::Epoch;
use crate::receipt::Refusal;
use crate::remnant::{Remnant, Remnants};
use crate::rule::Class;
use crate::shard::{Secret, Shard};

/// What a request wants to do with a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Receive its current and future messages.
    Listen,
    /// Like `Read`, this is only for ephemeral topics. The shard holds the messages of durable
    /// ones.
    Publish,
    Read,
}

/// How a request reaches its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The topic has a feed.
    Feed,
    /// A feed of this class must be created first, with [`ActiveTopics::new_feed`].
    NeedsFeed(Class),
}

/// Why a request cannot go to a feed now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// It can later. Queue it with [`ActiveTopics::wait`].
    Waits,
    Refused(TopicRejection),
}

/// Why a request for a topic is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRejection {
    /// The topic does not exist and is not created automatically.
    NoSuchTopic,
    /// The topic was ephemeral when the request was sent, but is durable now.
    Durable,
    /// The leader has reached its limit of active topics. The caller that creates feeds checks
    /// this.
    NoRoom(Crowded),
    /// The caller could not load the topic's row.
    Unreadable,
}

impl TopicRejection {
    pub fn to_listener(&self) -> Ended {
        match self {
            Self::NoSuchTopic => Ended::TopicNotFound,
            Self::Durable => Ended::StreamEnded,
            Self::NoRoom(_) | Self::Unreadable => Ended::Overloaded,
        }
    }

    pub fn to_publisher(&self, topic: TopicName) -> Refusal {
        match self {
            Self::NoSuchTopic => refusals::no_such_topic().as_publish().topic(topic),
            // The retry will see the new class.
            Self::Durable => refusals::class_changing(),
            Self::NoRoom(crowded) => refusals::no_room_for_topics(crowded).as_publish(),
            Self::Unreadable => refusals::row_unreadable(),
        }
    }

    pub fn to_reader(&self, topic: TopicName) -> Refusal {
        match self {
            Self::NoSuchTopic => refusals::no_such_topic().topic(topic),
            Self::Durable => {
                Refusal::new(Code::NotReady, "the class of the topic has just changed")
            }
            Self::NoRoom(crowded) if topic.is_members() => refusals::no_room_for_lists(crowded),
            Self::NoRoom(crowded) => refusals::no_room_for_topics(crowded),
            Self::Unreadable => Refusal::new(Code::NotReady, refusals::row_unreadable().detail),
        }
    }
}

/// The topics that have a feed. `T` is the feed itself or the address of its actor. `R` is a
/// request that may have to wait.
#[derive(Debug)]
pub struct ActiveTopics<T, R> {
    /// The secret used to hash topic names in `idle`.
    secret: Secret,
    rows: BTreeMap<TopicName, Row<T>>,
    /// Where to resume the ephemeral streams whose feeds were dropped as unused.
    idle: Remnants,
    waiting: Waiting<R>,
    /// True if an ephemeral topic is waiting for epochs to be reserved in the log.
    wants_epochs: bool,
}

#[derive(Debug)]
struct Row<T> {
    class: Class,
    feed: T,
}

impl<T, R: Request> ActiveTopics<T, R> {
    pub fn new(secret: Secret) -> Self {
        Self {
            secret,
            rows: BTreeMap::new(),
            idle: Remnants::default(),
            waiting: Waiting::default(),
            wants_epochs: false,
        }
    }

    /// Decides how to handle a request for a topic.
    pub fn access(
        &self,
        topic: &TopicName,
        to: Use,
        cluster_has_rules: bool,
        shard: &Shard,
    ) -> Result<Access, Blocked> {
        if !shard.accepts_topics(cluster_has_rules) {
            return Err(Blocked::Waits);
        }
        let class = shard.usable_as(topic);
        let class = class.ok_or(Blocked::Refused(TopicRejection::NoSuchTopic))?;
        if class == Class::Durable && to != Use::Listen {
            return Err(Blocked::Refused(TopicRejection::Durable));
        }
        // A draft must not overtake an earlier one of its topic that is still waiting (C3).
        if to == Use::Publish && self.waiting.has_draft_of(topic) {
            return Err(Blocked::Waits);
        }
        Ok(match self.rows.get(topic) {
            Some(row) if row.class == class => Access::Feed,
            Some(_) | None => Access::NeedsFeed(class),
        })
    }

    /// Creates a feed for a topic that has none. `next_epoch` takes one of the epochs that the log
    /// has reserved for ephemeral topics. If none is left, the request has to wait.
    pub fn new_feed(
        &mut self,
        topic: &TopicName,
        class: Class,
        shard: &Shard,
        now_ms: u64,
        next_epoch: impl FnOnce() -> Option<Epoch>,
    ) -> Result<Feed, Blocked> {
        // The topic or the rules changed after `access`, so the request has to be retried.
        if shard.usable_as(topic) != Some(class) {
            return Err(Blocked::Waits);
        }
        if class == Class::Durable {
            return Ok(Feed::durable(topic.clone(), shard));
        }
        let rules = shard.rules_of(topic);
        let idle = self.idle.take(&self.secret, topic);
        let stream = match idle.filter(|remnant| shard.can_resume_stream(topic, remnant.epoch)) {
            Some(remnant) => Ephemeral::resume(topic.clone(), &remnant, rules, self.secret, now_ms),
            None => {
                let epoch = next_epoch();
                self.wants_epochs |= epoch.is_none();
                let epoch = epoch.ok_or(Blocked::Waits)?;
                Ephemeral::new(topic.clone(), epoch, rules, self.secret)
            }
        };
        // After a repair that lost messages, readers of the old stream receive a `data_loss` gap.
        let stream = stream.after_loss(shard.repaired());
        Ok(Feed::ephemeral(topic.clone(), stream))
    }

    /// Registers a topic's feed. A feed of another class must be removed, and its listeners
    /// detached, first.
    pub fn insert(&mut self, topic: TopicName, class: Class, feed: T) {
        self.rows.insert(topic, Row { class, feed });
    }

    pub fn get(&self, topic: &TopicName) -> Option<&T> {
        self.rows.get(topic).map(|row| &row.feed)
    }

    pub fn get_mut(&mut self, topic: &TopicName) -> Option<&mut T> {
        self.rows.get_mut(topic).map(|row| &mut row.feed)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&TopicName, &T)> {
        self.rows.iter().map(|(topic, row)| (topic, &row.feed))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&TopicName, &mut T)> {
        let rows = self.rows.iter_mut();
        rows.map(|(topic, row)| (topic, &mut row.feed))
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Removes a topic's feed.
    pub fn remove(&mut self, topic: &TopicName) -> Option<T> {
        self.rows.remove(topic).map(|row| row.feed)
    }

    /// Removes an [unused](Feed::unused) feed and remembers where its ephemeral stream resumes.
    ///
    /// Only a limited number of streams are remembered. A topic whose stream was forgotten starts a
    /// new epoch, so its readers receive a gap.
    pub fn retire(&mut self, topic: &TopicName, resume_at: Option<Remnant>) -> Option<T> {
        if let Some(remnant) = resume_at {
            self.idle.keep(&self.secret, topic, remnant);
        }
        self.remove(topic)
    }

    /// Removes and returns the feeds of ephemeral topics that were created or deleted, which ends
    /// their streams. A durable feed notices the change by itself, because it reads from the shard.
    pub fn on_changed(&mut self, changed: &BTreeSet<TopicName>) -> Vec<(TopicName, T)> {
        let is_ephemeral = |topic: &&TopicName| {
            let row = self.rows.get(*topic);
            row.is_some_and(|row| row.class == Class::Ephemeral)
        };
        let ended: Vec<_> = changed.iter().filter(is_ephemeral).cloned().collect();
        let feeds = ended.into_iter().filter_map(|topic| {
            let feed = self.remove(&topic)?;
            Some((topic, feed))
        });
        feeds.collect()
    }

    /// Removes and returns the feeds of all ephemeral topics after a repair with seams. Their epochs
    /// were reserved in the copy's log, so its lost entries may have reserved them too.
    pub fn on_repair(&mut self, shard: &Shard) -> Vec<(TopicName, T)> {
        let has_seams = shard.repaired_at() > 0;
        let ends = |_: &TopicName, row: &mut Row<T>| has_seams && row.class == Class::Ephemeral;
        let ended = self.rows.extract_if(.., ends);
        ended.map(|(topic, row)| (topic, row.feed)).collect()
    }

    /// Removes and returns the feeds of topics whose class changed with the rules. `usable_as`
    /// looks up the new class in the shard.
    pub fn on_rules(
        &mut self,
        usable_as: impl Fn(&TopicName) -> Option<Class>,
    ) -> Vec<(TopicName, T)> {
        let is_other = |topic: &TopicName, row: &mut Row<T>| usable_as(topic) != Some(row.class);
        let others = self.rows.extract_if(.., is_other);
        others.map(|(topic, row)| (topic, row.feed)).collect()
    }

    /// Queues a request that cannot be served yet.
    pub fn wait(&mut self, request: R) {
        self.waiting.push(request);
    }

    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Drops the waiting requests that match `which`.
    pub fn withdraw(&mut self, which: impl FnMut(&R) -> bool) {
        self.waiting.take_if(which);
    }

    /// Removes and returns all waiting requests, to be passed to [`Self::access`] again.
    pub fn retry(&mut self) -> Vec<R> {
        self.wants_epochs = false;
        self.waiting.take()
    }

    /// Returns the requests that have timed out, and whether [`Self::retry`] is worthwhile. It is
    /// not while an epoch is missing.
    pub fn on_tick(&mut self, now: Duration) -> (Vec<R>, bool) {
        let late = self.waiting.expire(now);
        (late, self.is_waiting() && !self.wants_epochs)
    }

    /// Records that another user of epochs is waiting for one.
    pub fn request_epochs(&mut self) {
        self.wants_epochs = true;
    }

    /// Returns true if more epochs must be reserved for ephemeral topics.
    pub fn wants_epochs(&self) -> bool {
        self.wants_epochs
    }

    /// Removes and returns all feeds and waiting requests when the leadership ends.
    pub fn close(&mut self) -> (Vec<T>, Vec<R>) {
        let rows = std::mem::take(&mut self.rows).into_values();
        (rows.map(|row| row.feed).collect(), self.retry())
    }
}
