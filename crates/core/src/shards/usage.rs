//! What tenants use of one shard, as its leader reports it.
//!
//! Messages expire without a log entry, so no stored counter could be exact. But the rows of a
//! tenant are adjacent, and a leader sums them on request, in steps of a bounded size.

use std::ops::AddAssign;

use crate::name::TopicName;
use crate::quota::TenantPattern;

/// The sums over durable topics, apart from those that are due to be forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The bytes of the values and of the retained messages, less what deletions have freed.
    pub bytes: u64,
    pub topics: u64,
    /// The messages that these topics have received, retained or not. Its growth between two
    /// measurements tells how busy a tenant is.
    pub published: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.topics = self.topics.saturating_add(other.topics);
        self.published = self.published.saturating_add(other.published);
    }
}

/// A request for one step over the rows of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageRequest {
    pub pattern: TenantPattern,
    /// The step has the topics whose names sort after this text, which need not be a valid name.
    pub after: String,
    /// The step ends before it would have more tenants.
    pub max_tenants: u32,
    /// Otherwise the bytes are an upper bound, for which no message is read.
    pub exact: bool,
}

/// The result of a [`UsageRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageStep {
    /// In the order of their topics. The first and the last may have more topics in other steps.
    pub tenants: Vec<(TopicName, Usage)>,
    /// The `after` of the next step, or `None` if no more topics can match.
    pub next: Option<String>,
}
