//! Which topics of a shard have a feed. Every request for a topic asks [`ActiveTopics::access`]: it goes to the topic's
//! feed, makes one first, waits until there can be one, or is refused.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::feed::Feed;
use super::refusals;
use super::waiting::{Request, Waiting};
use crate::code::Code;
use crate::ephemeral::Ephemeral;
use crate::link::Ended;
use crate::name::TopicName;
use crate::position::Epoch;
use crate::receipt::Refusal;
use crate::rule::Class;
use crate::shard::{Secret, Shard};
use crate::trace::{Trace, Traces};

/// What somebody wants of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Its messages, now and later.
    Listen,
    /// Only of ephemeral topics, like reads: the messages of durable ones are in the shard.
    Publish,
    Read,
}

/// What a request finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The topic's feed.
    Feed,
    /// None yet: one of this class is to be made first, see [`ActiveTopics::new_feed`].
    NeedsFeed(Class),
}

/// Why a request does not go to a feed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// It will later: keep it by [`ActiveTopics::wait`].
    Waits,
    Refused(Unserved),
}

/// Why a topic is not served at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// It does not exist, and is not created by use.
    NoSuchTopic,
    /// It was ephemeral when the request was sent here, and is durable now.
    Durable,
    /// The leader serves as many as it may. Only whoever makes feeds knows that.
    NoRoom,
}

impl Unserved {
    pub fn to_listener(self) -> Ended {
        match self {
            Self::NoSuchTopic => Ended::TopicNotFound,
            Self::Durable => Ended::StreamEnded,
            Self::NoRoom => Ended::Overloaded,
        }
    }

    pub fn to_publisher(self, topic: TopicName) -> Refusal {
        match self {
            Self::NoSuchTopic => refusals::no_such_topic().as_publish().topic(topic),
            // The next sending finds the class as it is.
            Self::Durable => refusals::class_changing(),
            Self::NoRoom => refusals::no_room_for_topics().as_publish(),
        }
    }

    pub fn to_reader(self, topic: TopicName) -> Refusal {
        match self {
            Self::NoSuchTopic => refusals::no_such_topic().topic(topic),
            Self::Durable => {
                Refusal::new(Code::NotReady, "the class of the topic has just changed")
            }
            Self::NoRoom if topic.is_members() => Refusal {
                detail: "the leader has no memory for more member lists: raise `presence.bytes`"
                    .to_owned(),
                ..refusals::no_room_for_topics()
            },
            Self::NoRoom => refusals::no_room_for_topics(),
        }
    }
}

/// The topics with a feed. `T` is where the feed is: an actor's address, or the feed itself. `R` is a request, which
/// may have to wait.
#[derive(Debug)]
pub struct ActiveTopics<T, R> {
    /// Keys the hashes of topics in `idle`.
    secret: Secret,
    rows: BTreeMap<TopicName, Row<T>>,
    /// Where the streams of ephemeral topics go on whose feeds were dropped, since nobody used them.
    idle: Traces,
    waiting: Waiting<R>,
    /// An ephemeral topic waits for an epoch: the log has to set some aside.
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
            idle: Traces::default(),
            waiting: Waiting::default(),
            wants_epochs: false,
        }
    }

    /// Where a request for a topic goes now.
    pub fn access(
        &self,
        topic: &TopicName,
        to: Use,
        cluster_has_rules: bool,
        shard: &Shard,
    ) -> Result<Access, Blocked> {
        if !shard.takes_topics(cluster_has_rules) {
            return Err(Blocked::Waits);
        }
        let class = shard.usable_as(topic);
        let class = class.ok_or(Blocked::Refused(Unserved::NoSuchTopic))?;
        if class == Class::Durable && to != Use::Listen {
            return Err(Blocked::Refused(Unserved::Durable));
        }
        // Drafts of a topic are placed in their order (C3).
        if to == Use::Publish && self.waiting.has_draft_of(topic) {
            return Err(Blocked::Waits);
        }
        Ok(match self.rows.get(topic) {
            Some(row) if row.class == class => Access::Feed,
            Some(_) | None => Access::NeedsFeed(class),
        })
    }

    /// A feed for a topic that has none. `next_epoch` takes one of those that the log has set aside for ephemeral
    /// topics: without one, the request has to wait.
    pub fn new_feed(
        &mut self,
        topic: &TopicName,
        class: Class,
        shard: &Shard,
        now_ms: u64,
        next_epoch: impl FnOnce() -> Option<Epoch>,
    ) -> Result<Feed, Blocked> {
        // The topic or the rules have changed since `access` was asked: then it is asked once more.
        if shard.usable_as(topic) != Some(class) {
            return Err(Blocked::Waits);
        }
        if class == Class::Durable {
            return Ok(Feed::durable(topic.clone(), shard));
        }
        let rules = shard.rules_of(topic);
        let idle = self.idle.take(&self.secret, topic);
        let stream = match idle.filter(|trace| shard.may_go_on(topic, trace.epoch)) {
            Some(trace) => Ephemeral::resume(topic.clone(), &trace, rules, self.secret, now_ms),
            None => {
                let epoch = next_epoch();
                self.wants_epochs |= epoch.is_none();
                let epoch = epoch.ok_or(Blocked::Waits)?;
                Ephemeral::new(topic.clone(), epoch, rules, self.secret)
            }
        };
        // After a repair that has lost messages, readers of the old stream are told of a gap.
        let stream = stream.after_loss(shard.repaired());
        Ok(Feed::ephemeral(topic.clone(), stream))
    }

    /// The topic has this feed from now on. One of another class is to be removed, and its listeners sent away, first.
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

    /// The topic has no feed any more.
    pub fn remove(&mut self, topic: &TopicName) -> Option<T> {
        self.rows.remove(topic).map(|row| row.feed)
    }

    /// Removes a feed that is [unused](Feed::unused). The stream of an ephemeral topic goes on where it ended. There is
    /// room for so many of those; if one is forgotten, the topic begins a new epoch, which tells its readers.
    pub fn retire(&mut self, topic: &TopicName, resume_at: Option<Trace>) -> Option<T> {
        if let Some(trace) = resume_at {
            self.idle.keep(&self.secret, topic, trace);
        }
        self.remove(topic)
    }

    /// Topics were created or deleted: takes out the feeds of ephemeral ones, whose streams end with that. That of a
    /// durable one finds out by itself, since it looks into the shard.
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

    /// The rules have changed: takes out the feeds of topics whose class has. `usable_as` asks the shard.
    pub fn on_rules(
        &mut self,
        usable_as: impl Fn(&TopicName) -> Option<Class>,
    ) -> Vec<(TopicName, T)> {
        let is_other = |topic: &TopicName, row: &mut Row<T>| usable_as(topic) != Some(row.class);
        let others = self.rows.extract_if(.., is_other);
        others.map(|(topic, row)| (topic, row.feed)).collect()
    }

    /// Keeps what cannot be served yet.
    pub fn wait(&mut self, request: R) {
        self.waiting.push(request);
    }

    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Drops waiting requests of which `which` is true.
    pub fn withdraw(&mut self, which: impl FnMut(&R) -> bool) {
        self.waiting.take_if(which);
    }

    /// Takes out all that waits, to ask [`Self::access`] as if it had just come.
    pub fn retry(&mut self) -> Vec<R> {
        self.wants_epochs = false;
        self.waiting.take()
    }

    /// Time has passed. Returns what waited too long, and whether [`Self::retry`] may help: not while an epoch is
    /// missing.
    pub fn on_tick(&mut self, now: Duration) -> (Vec<R>, bool) {
        let late = self.waiting.expire(now);
        (late, self.is_waiting() && !self.wants_epochs)
    }

    /// Something else waits for an epoch.
    pub fn lacks_epoch(&mut self) {
        self.wants_epochs = true;
    }

    /// True if the log has to set epochs aside for ephemeral topics.
    pub fn wants_epochs(&self) -> bool {
        self.wants_epochs
    }

    /// The leadership is over: takes out all feeds, and all that waits.
    pub fn close(&mut self) -> (Vec<T>, Vec<R>) {
        let rows = std::mem::take(&mut self.rows).into_values();
        (rows.map(|row| row.feed).collect(), self.retry())
    }
}
