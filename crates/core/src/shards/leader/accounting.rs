//! Holds tenants to their quotas of bytes and topics (I3), without making a publish wait.
//!
//! Each storage node keeps [`Accounts`]: the last measurement of each tenant, and what the node's
//! leaders have admitted since. That sum only decides when to measure again. A refusal always follows
//! from a measurement, because messages expire and topics are deleted without the node's knowledge.

mod account;
mod accounts;
#[cfg(test)]
mod model_tests;
mod overdraft;
pub mod refusals;
mod schedule;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use crate::message::Draft;
use crate::name::TopicName;
use crate::position::Offset;
use crate::quota::{Resource, Tenant};
use crate::receipt::Refusal;
use crate::shard::{Footprint, Shard, ValueAt};

pub use accounts::{Accounts, Next};

/// The assumed CPU time of one request to a shard, and of one topic that it counts. The real time
/// is spent on other nodes, and a measurement's duration is mostly that of the network.
const STEP_COST: Duration = Duration::from_micros(200);
const TOPIC_COST: Duration = Duration::from_micros(5);

/// A quantity of the resources that tenants store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub bytes: u64,
    pub topics: u64,
}

impl Amount {
    /// The resources, in the order in which their limits are checked.
    const RESOURCES: [Resource; 2] = [Resource::Bytes, Resource::Topics];
    const UNLIMITED: Self = Self {
        bytes: u64::MAX,
        topics: u64::MAX,
    };

    fn limits_of(tenant: Tenant<'_>) -> Self {
        Self {
            bytes: tenant.limits.max(Resource::Bytes).unwrap_or(u64::MAX),
            topics: tenant.limits.max(Resource::Topics).unwrap_or(u64::MAX),
        }
    }

    fn of(self, resource: Resource) -> u64 {
        if resource == Resource::Bytes {
            self.bytes
        } else {
            self.topics
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            topics: self.topics.saturating_add(other.topics),
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            topics: self.topics.saturating_sub(other.topics),
        }
    }
}

/// What a write asks of its tenant's account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub amount: Amount,
    /// True if it is a write that a full tenant needs, and may repeat only up to a limit.
    pub may_overdraw: bool,
}

impl From<Amount> for Claim {
    fn from(amount: Amount) -> Self {
        Self {
            amount,
            may_overdraw: false,
        }
    }
}

/// What has been admitted, and may not be visible to a measurement until it is
/// [settled](Accounts::settle).
#[derive(Debug)]
#[must_use]
pub struct Charge {
    tenant: Arc<str>,
    amount: Amount,
}

/// A measurement to carry out. Its result must be passed to [`Accounts::record`].
#[derive(Debug)]
pub struct Order {
    pub tenant: Arc<str>,
    /// True if the last measurement needed exact sizes, so that upper bounds are not worth a try.
    pub exact: bool,
    limits: Amount,
    /// What had been admitted and settled at its start, and is therefore part of its result.
    covered: Amount,
}

impl Order {
    /// Returns true if this upper bound of the bytes must be replaced by their exact sum.
    pub fn needs_exact(&self, bytes: u64) -> bool {
        bytes >= self.limits.bytes / 2
    }
}

/// The result of an [`Order`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Finding {
    pub used: Amount,
    /// True if a shard has not responded, and counts as empty.
    pub is_partial: bool,
    /// The requests that it took, and the topics that they counted.
    pub steps: u64,
    pub counted: u64,
}

impl Finding {
    fn cost(&self) -> Duration {
        let times = |cost: Duration, n: u64| cost * u32::try_from(n).unwrap_or(u32::MAX);
        times(STEP_COST, self.steps) + times(TOPIC_COST, self.counted)
    }
}

/// Charges a durable draft with `charge`, unless its tenant may store any amount. `is_behind` says
/// whether drafts of its topic may be stored ahead of it. The first of them was charged for the topic.
pub fn charge_draft<C>(
    draft: &Draft,
    tenant: Tenant<'_>,
    is_behind: bool,
    shard: &Shard,
    charge: impl FnOnce(Claim) -> Result<C, Refusal>,
) -> Result<Option<C>, Refusal> {
    let limits = Amount::limits_of(tenant);
    if limits == Amount::UNLIMITED {
        return Ok(None);
    }
    let may_add_topic = limits.topics < u64::MAX && !is_behind;
    let (meta, growth) = (&draft.content.meta, shard.value_growth(draft));
    let may_overdraw = meta.set().is_some() && growth == 0;
    let amount = Amount {
        bytes: draft.content.cost() + growth,
        topics: u64::from(may_add_topic && shard.publish_adds_topic(&draft.topic)),
    };
    let refusal = match charge(Claim {
        amount,
        may_overdraw,
    }) {
        Ok(charged) => return Ok(Some(charged)),
        // One of the drafts ahead may remove or shrink the value, which exempts only one draft.
        Err(_) if is_behind && meta.end().is_none() && shard.is_exempt(draft) => {
            refusals::undecided(tenant.name)
        }
        Err(_) if shard.is_exempt(draft) => return Ok(None),
        // One of the drafts ahead may be about to store the key.
        Err(_) if is_behind && draft.key.is_some() => refusals::undecided(tenant.name),
        Err(refusal) => refusal,
    };
    Err(refusal.topic(draft.topic.clone()))
}

/// Returns what announcing the deletion of these messages asks of the account, if anything.
///
/// An announcement that replaces a stored message or value is free, because each has only one. There is
/// no such limit for messages that are trimmed, or are announcements themselves.
pub fn claim_announcements(
    topic: &TopicName,
    messages: impl Iterator<Item = (Offset, Footprint)>,
    values: &[ValueAt],
    shard: &Shard,
) -> Option<Claim> {
    let unpaid = messages.filter_map(|(offset, found)| {
        let is_stored = found.cost > 0 || values.iter().any(|value| value.offset == offset);
        (found.is_announcement || !is_stored).then_some(offset)
    });
    let amount = Amount {
        bytes: shard.announcement_bytes(topic, unpaid),
        topics: shard.create_adds_topic(topic).into(),
    };
    (amount.bytes > 0).then_some(Claim {
        amount,
        may_overdraw: true,
    })
}
