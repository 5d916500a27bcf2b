//! The pools that the topics of a shard share, as its leader sees them: which drafts they admit (I2),
//! and what the operator is told.

use std::collections::BTreeMap;
use std::time::Duration;

use super::overrun::Overrun;
use super::protected::Protected;
use super::refusals;
use crate::fair::{Crowded, Fill, Pool, Reserve, Tenants, Traffic, Usage};
use crate::level::{ENDS, FAIR_POOLS};
use crate::message::Draft;
use crate::name::TopicName;
use crate::receipt::Refusal;
use crate::shard::Shard;

#[cfg(test)]
mod tests;

/// A shard at a limit of topics or of values is judged by about this many topics.
const SAMPLED_TOPICS: u64 = 4_096;
/// Below their limit, the prefix that has most keys is found among this many of them.
const SAMPLED_KEYS: usize = 256;
/// Values may take 1/N of the share. Nothing trims them, so the rest is kept for other publishers.
const VALUE_DIVISOR: u64 = 2;

/// The drafts that are admitted and not yet answered.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ahead {
    pub(super) drafts: u64,
    /// Those of the same topic that may be stored.
    pub(super) of_topic: u64,
    /// The most that they can add to the shard's values.
    pub(super) value_bytes: u64,
}

/// An amount for each of the pools that trim.
#[derive(Clone, Copy, Debug)]
pub struct Bytes {
    pub disk: u64,
    pub ephemeral: u64,
}

/// The pools of one leadership. Those that depend on a share admit everything until it is set.
#[derive(Debug, Default)]
pub struct Pools {
    pub protected: Protected,
    pub overrun: Overrun,
    /// The latest drafts, which show who fills the queue.
    pub(super) traffic: Traffic,
    tenants: Tenants,
    topics: Reserve,
    keys: Reserve,
    open_topics: Reserve,
    values: Reserve,
    ephemeral_share: Option<u64>,
    /// The time of each pool's last trim, and the prefix that filled it then.
    trims: BTreeMap<Pool, (Duration, Option<String>)>,
}

impl Pools {
    pub fn tenants(&self) -> &Tenants {
        &self.tenants
    }

    pub fn set_tenants(&mut self, tenants: Tenants) {
        self.overrun.set_tenants(tenants.clone());
        self.traffic.set_tenants(tenants.clone());
        self.tenants = tenants;
        self.protected.invalidate();
        self.topics.invalidate();
        self.keys.invalidate();
        self.open_topics.invalidate();
        self.values.invalidate();
    }

    pub fn set_shares(&mut self, shares: Bytes) {
        self.protected.set_share(shares.disk);
        self.overrun.raise_share(shares.disk);
        self.ephemeral_share = Some(shares.ephemeral);
    }

    /// Returns true if a topic may add a draft of any size to a queue that has `bytes`.
    pub(super) fn may_queue(&mut self, topic: &TopicName, bytes: u64, limit: u64) -> bool {
        bytes < limit || bytes - limit < self.traffic.headroom(topic, limit)
    }

    /// Returns true if the topic gets no room until the files are trimmed.
    pub(super) fn awaits_trim(&mut self, topic: &TopicName) -> bool {
        !self.overrun.admit(topic, 0)
    }

    /// Returns true if the topic gets no protected bytes by an estimate that no count has confirmed.
    pub(super) fn awaits_count(&mut self, topic: &TopicName) -> bool {
        !self.protected.is_counted_full() && self.protected.admit(topic, 0, &self.tenants).is_err()
    }

    /// Decides whether a durable draft may be proposed. A refusal during apply would come too late to
    /// stop the later drafts of its publisher.
    pub(super) fn admit(
        &mut self,
        draft: &Draft,
        ahead: Ahead,
        shard: &Shard,
    ) -> Result<(), Refusal> {
        let taken = self.take_room(draft, ahead, shard);
        taken.map_err(|refusal| refusal.topic(draft.topic.clone()))
    }

    fn take_room(&mut self, draft: &Draft, ahead: Ahead, shard: &Shard) -> Result<(), Refusal> {
        if !self.overrun.admit(&draft.topic, draft.cost()) {
            return Err(refusals::trims_behind());
        }
        let adds_key = draft.key.is_some() && draft.outbox_row().is_none();
        let (topic, topics, mut keys) = (&draft.topic, shard.topic_fill(), shard.key_fill());
        keys.used += ahead.drafts;
        if shard.level() < FAIR_POOLS {
            if adds_key && keys.is_at_limit() {
                return Err(refusals::keys_full(&Crowded::default()));
            }
            return Ok(());
        }
        if topics.is_at_limit() && ahead.of_topic == 0 && shard.would_create(topic) {
            let admitted = self.topics.admit(topic.as_str(), 1, topics);
            admitted.map_err(|crowded| refusals::topics_full(&crowded))?;
        }
        let mut open = shard.open_fill();
        open.used += ahead.drafts;
        // A draft ahead may be an end, which has taken no room here and can still fail.
        if open.is_at_limit() && shard.would_open(draft) {
            self.open_topics
                .refresh(open, &self.tenants, || shard.open_holders(SAMPLED_TOPICS));
            let admitted = self.open_topics.admit(topic.as_str(), 1, open);
            admitted.map_err(|crowded| refusals::open_topics_full(&crowded))?;
        }
        let growth = shard.value_growth(draft);
        if growth > 0 {
            // The last byte of the value must fit too.
            let mut values = self.value_fill(shard);
            values.used += ahead.value_bytes + growth - 1;
            let admitted = self.values.admit_lighter(topic.as_str(), growth, values);
            admitted.map_err(|crowded| refusals::values_full(&crowded))?;
        }
        if adds_key {
            self.keys
                .refresh(keys, &self.tenants, || shard.key_holders());
            let admitted = self.keys.admit(topic.as_str(), 1, keys);
            admitted.map_err(|crowded| refusals::keys_full(&crowded))?;
        }
        let protected = shard.protected_growth(draft, ahead.of_topic);
        let bytes = protected.unwrap_or(0) + growth;
        if (protected.is_some() || growth > 0)
            && let Err(crowded) = self.protected.admit(topic, bytes, &self.tenants)
            && !shard.is_exempt(draft)
        {
            return Err(if self.protected.is_counted_full() {
                refusals::protected_full(&crowded)
            } else {
                refusals::trims_behind()
            });
        }
        Ok(())
    }

    fn value_fill(&self, shard: &Shard) -> Fill {
        Fill {
            used: shard.value_bytes(),
            limit: self.protected.share() / VALUE_DIVISOR,
        }
    }

    /// Returns the fill by which the holders of values are looked for. The pool refuses before it is at
    /// its limit, so it counts as full in its last quarter.
    fn sampled_value_fill(&self, shard: &Shard) -> Fill {
        let mut fill = self.value_fill(shard);
        if fill.used >= fill.limit - fill.limit / 4 {
            fill.used = fill.used.max(fill.limit);
        }
        fill
    }

    /// Decides whether a room's presence events may create their topic, which `shard` must have loaded.
    pub fn admit_events(&mut self, topic: &TopicName, shard: &Shard) -> Result<(), Crowded> {
        match shard.new_row_bytes(topic) {
            Some(bytes) if shard.level() >= FAIR_POOLS => {
                self.topics.admit(topic.as_str(), 1, shard.topic_fill())?;
                self.protected.admit(topic, bytes, &self.tenants)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns `Some(n)` if [`Self::record_topics`] needs every nth of the shard's topics.
    pub fn wanted_topic_sample(&self, shard: &Shard) -> Option<u64> {
        let fill = shard.topic_fill();
        let interval = (fill.used / SAMPLED_TOPICS).max(1);
        self.topics.is_outdated(fill).then_some(interval)
    }

    /// Takes a sample of one in `interval` topics, in name order.
    pub fn record_topics(&mut self, shard: &Shard, sample: &[TopicName], interval: u64) {
        let holders = || sample.iter().map(|name| (name.as_str(), interval));
        self.topics
            .refresh(shard.topic_fill(), &self.tenants, holders);
    }

    /// Returns `Some(n)` if [`Self::record_values`] needs the topic of every nth byte of the values.
    pub fn wanted_value_sample(&self, shard: &Shard) -> Option<u64> {
        let interval = (shard.value_bytes() / SAMPLED_TOPICS).max(1);
        let fill = self.sampled_value_fill(shard);
        self.values.is_outdated(fill).then_some(interval)
    }

    /// Takes a sample of topics, each of which stands for `interval` bytes of values.
    pub fn record_values(&mut self, shard: &Shard, sample: &[TopicName], interval: u64) {
        let holders = || sample.iter().map(|name| (name.as_str(), interval));
        let fill = self.sampled_value_fill(shard);
        self.values.refresh(fill, &self.tenants, holders);
    }

    /// Records that a pool has been trimmed while `heaviest` filled it.
    pub fn record_trim(&mut self, pool: Pool, now: Duration, heaviest: Option<String>) {
        self.trims.insert(pool, (now, heaviest));
    }

    /// Describes all pools. `stored` is what those that trim hold now.
    pub fn usage(&mut self, now: Duration, shard: &Shard, stored: Bytes) -> Vec<Usage> {
        let keys = self.key_usage(shard);
        let protected = self.protected.usage(&self.tenants);
        let trimming = |pool: Pool, used: u64, limit: u64| {
            let last = self.trims.get(&pool);
            Usage {
                pool,
                fill: Fill { used, limit },
                prefix: last.and_then(|(_, prefix)| prefix.clone()),
                trimmed_ago: last.map(|(at, _)| now.saturating_sub(*at)),
            }
        };
        let ephemeral_share = self.ephemeral_share.unwrap_or(u64::MAX);
        let mut all = vec![
            trimming(Pool::Disk, stored.disk, self.protected.share()),
            trimming(Pool::Ephemeral, stored.ephemeral, ephemeral_share),
            protected,
            self.topics.usage(Pool::Topics, shard.topic_fill()),
            keys,
        ];
        if shard.level() >= ENDS {
            let (open, sampled) = (shard.open_fill(), self.sampled_value_fill(shard));
            self.open_topics
                .refresh(open, &self.tenants, || shard.open_holders(SAMPLED_TOPICS));
            all.push(self.open_topics.usage(Pool::OpenTopics, open));
            all.push(Usage {
                fill: self.value_fill(shard),
                ..self.values.usage(Pool::Values, sampled)
            });
        }
        all
    }

    /// Keys cannot be deleted once they fill the pool, so their prefix is named before that.
    fn key_usage(&mut self, shard: &Shard) -> Usage {
        let fill = shard.key_fill();
        if !fill.is_at_limit() && shard.keys_are_filling() {
            let holders = shard.key_holders().take(SAMPLED_KEYS);
            let sample: Vec<&str> = holders.map(|(name, _)| name).collect();
            return Usage::filling(Pool::Keys, fill, &sample, &self.tenants);
        }
        self.keys
            .refresh(fill, &self.tenants, || shard.key_holders());
        self.keys.usage(Pool::Keys, fill)
    }
}
