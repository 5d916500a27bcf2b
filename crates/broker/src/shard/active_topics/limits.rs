//! The limits on the topics of a shard that are in use. `actors` is the number of feeds that have an
//! actor, and the other feeds are those of absent topics.

use fanfare_core::fair::{Crowded, Holding, NodePool, Pool, PrefixLimit, Tenants, Usage};
use fanfare_core::leader;
use fanfare_core::name::TopicName;
use fanfare_core::rule::Class;

use super::Feed;
use crate::leadership::Leadership;
use crate::pending::Pending;

type Feeds = leader::ActiveTopics<Feed, Pending>;

pub(super) struct Limits {
    active: PrefixLimit,
    absent: PrefixLimit,
    ephemeral: NodePool,
}

impl Limits {
    pub(super) fn new(lead: &Leadership) -> Self {
        let options = &lead.deps.options;
        let shards = u32::try_from(lead.deps.view().shards.len()).unwrap_or(u32::MAX);
        Self {
            active: PrefixLimit::new(options.max_active_topics(shards)),
            absent: PrefixLimit::new(options.max_absent_topics(shards)),
            ephemeral: lead.node_pools.ephemeral_topics.clone(),
        }
    }

    pub(super) fn set_tenants(&mut self, tenants: &Tenants) {
        self.active.set_tenants(tenants);
        self.absent.set_tenants(tenants);
    }

    pub(super) fn admit_actor(
        &mut self,
        topic: &TopicName,
        class: Class,
        feeds: &Feeds,
        actors: usize,
    ) -> Result<(), Crowded> {
        if class == Class::Ephemeral {
            self.ephemeral.check(topic)?;
        }
        let used = actors as u64;
        self.active.admit(topic.as_str(), 1, used, || active(feeds))
    }

    pub(super) fn admit_absent(
        &mut self,
        topic: &TopicName,
        feeds: &Feeds,
        actors: usize,
    ) -> Result<(), Crowded> {
        let used = feeds.len().saturating_sub(actors) as u64;
        self.absent.admit(topic.as_str(), 1, used, || absent(feeds))
    }

    /// Counts the new actor of an ephemeral topic against the node's limit.
    pub(super) fn hold(&self, topic: &TopicName, class: Class) -> Option<Holding> {
        (class == Class::Ephemeral).then(|| self.ephemeral.hold(topic))
    }

    pub(super) fn usage(&mut self, feeds: &Feeds, actors: usize) -> Vec<Usage> {
        let (with, without) = (actors as u64, feeds.len().saturating_sub(actors) as u64);
        vec![
            (self.active).usage(Pool::ActiveTopics, with, || active(feeds)),
            (self.absent).usage(Pool::AbsentTopics, without, || absent(feeds)),
        ]
    }
}

fn active(feeds: &Feeds) -> impl Iterator<Item = (&str, u64)> {
    let all = feeds.iter();
    all.filter_map(|(topic, feed)| matches!(feed, Feed::Actor(_)).then_some((topic.as_str(), 1)))
}

fn absent(feeds: &Feeds) -> impl Iterator<Item = (&str, u64)> {
    let all = feeds.iter();
    all.filter_map(|(topic, feed)| matches!(feed, Feed::Absent(_)).then_some((topic.as_str(), 1)))
}
