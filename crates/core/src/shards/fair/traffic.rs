//! Decides which topics may exceed a limit on the publishes in flight.
//!
//! A pool of publishes in flight empties within a second, so the recent traffic shows who fills the
//! pool. A prefix that sends most of the traffic stops at the limit, and only the other names get a
//! reserve. Without such a prefix no name gets a reserve, which would only delay the refusals.

use std::collections::VecDeque;

use super::heavy::Heavy;
use super::reserve::Reserve;
use super::tenants::Tenants;
use crate::name::TopicName;

#[cfg(test)]
mod tests;

/// One message's topic is sampled each time this many bytes have been sent. Most small messages
/// therefore only increase a counter.
const SAMPLE_BYTES: u64 = 32 << 10;
/// The samples cover the latest 4 MiB, so a flood that has ended is soon forgotten.
const MAX_SAMPLES: usize = 128;
/// The heavy branches are found again after this many new samples, and not for every message.
const REFRESH_SAMPLES: usize = 16;
/// A branch counts as heavy if it has sent more than this many quarters of the sampled bytes. With such
/// a high threshold, prefixes that share the traffic about evenly are not treated as a flood.
const HEAVY_QUARTERS: u64 = 3;

/// A sample of the topics of the latest messages, weighted by message size.
#[derive(Debug, Default)]
pub struct Traffic {
    samples: VecDeque<TopicName>,
    unsampled: u64,
    heavy: Heavy,
    tenants: Tenants,
    new_samples: usize,
}

impl Traffic {
    /// Sets the declared tenants. The cached heavy branches reflect the change only once they are
    /// recomputed.
    pub fn set_tenants(&mut self, tenants: Tenants) {
        self.tenants = tenants;
    }

    /// Records a message, whether or not it is admitted.
    pub fn note(&mut self, topic: &TopicName, bytes: u64) {
        self.unsampled += bytes;
        while self.unsampled >= SAMPLE_BYTES {
            self.unsampled -= SAMPLE_BYTES;
            if self.samples.len() == MAX_SAMPLES {
                self.samples.pop_front();
            }
            self.samples.push_back(topic.clone());
            self.new_samples = self.new_samples.saturating_add(1);
        }
    }

    /// Returns the amount by which a message of this topic may exceed a pool's `limit`.
    ///
    /// The topic gets an eighth of the limit for each heavy branch that is not on its path, within the
    /// first four levels of names. If `t.` and `t.noisy.` are heavy, `t.noisy.1` gets nothing,
    /// `t.quiet.chat` gets one eighth, and `news` gets two.
    pub fn headroom(&mut self, topic: &TopicName, limit: u64) -> u64 {
        self.refresh();
        let depth = self.heavy.above(topic.as_str()).count();
        Reserve::bound(limit, depth) - Reserve::bound(limit, self.heavy.depth())
    }

    /// Returns the longest heavy branch on the topic's path, or else the prefix of the topic's declared
    /// tenant. The admission queue treats one client's publishes to different such branches as separate
    /// flows.
    pub fn prefix<'a>(&mut self, topic: &'a TopicName) -> Option<&'a str> {
        self.refresh();
        let heavy = self.heavy.above(topic.as_str()).last();
        heavy.or_else(|| self.tenants.tenant_of(topic.as_str()))
    }

    pub fn tenants(&self) -> &Tenants {
        &self.tenants
    }

    fn refresh(&mut self) {
        if self.new_samples >= REFRESH_SAMPLES {
            let holders = self.samples.iter().map(|name| (name.as_str(), 1));
            let scale = self.samples.len() as u64 * HEAVY_QUARTERS;
            self.heavy = Heavy::find(holders, scale, &self.tenants);
            self.new_samples = 0;
        }
    }
}
