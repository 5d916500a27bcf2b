//! What any node can ask a shard's leader about hooks and devices. Every call is safe to repeat.

use std::sync::Arc;

use crate::hook::HookId;
use crate::id::ShardId;
use crate::name::{TopicName, TopicPattern};
use crate::position::Position;
use crate::push::device::{Device, DeviceFilter, DeviceId, Provider};

/// A request to the leader of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Stores a device with its topics in this shard, unless the caller's token is revoked.
    Register {
        device: Device,
        issued_ms: Option<u64>,
        /// The token's own grants that allow these topics, which tell its tenants.
        granted: Vec<TopicPattern>,
        stamp: u64,
    },
    Remove {
        device: DeviceId,
        stamp: u64,
        /// The provider no longer knows the device. Such a call yields to a higher stamp for good.
        is_gone: bool,
    },
    /// Removes a subject's registrations, once the leader's view has the revocation of that time.
    Revoke {
        subject: Arc<str>,
        patterns: Vec<TopicPattern>,
        revoked_ms: u64,
    },
    /// Records a receipt.
    Seen {
        subject: Arc<str>,
        topic: TopicName,
        position: Position,
    },
    /// Lists the devices of a subject.
    Devices(Arc<str>),
    Status,
    /// Lists a page of the selected devices. This and the next call require feature level 11.
    Find {
        filter: DeviceFilter,
        after: Option<DeviceId>,
    },
    /// Removes the selected topics from the devices in the range of such a page.
    Prune {
        filter: DeviceFilter,
        after: Option<DeviceId>,
        through: Option<DeviceId>,
    },
    /// Ends the silence of restored devices. It requires feature level 12.
    Release,
}

/// The response to a [`Call`]. What the call did not ask for is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply {
    pub devices: Vec<DeviceStatus>,
    pub status: Option<OutboundStatus>,
    /// The higher [stamp](super::stamps) because of which the call was not applied.
    pub superseded_by: Option<u64>,
    /// The owner that the device had in this shard, if the call changed the device.
    pub previous_owner: Option<Arc<str>>,
    /// The registration has replaced another owner's, or has taken a topic from the device.
    pub is_narrowed: bool,
    /// The provider has reported that the call's address will never be valid again.
    pub is_gone: bool,
    /// The last ID that `devices` covers, if there may be more.
    pub through: Option<DeviceId>,
}

/// A page of the devices that a filter selects in all shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DevicePage {
    pub devices: Vec<DeviceStatus>,
    /// The last ID that the page covers, if there may be more.
    pub through: Option<DeviceId>,
    /// The shards that have not responded.
    pub missing_shards: Vec<ShardId>,
}

impl DevicePage {
    /// Combines the pages of all shards, as far as each of them reaches.
    pub fn merge(replies: Vec<Reply>) -> Self {
        let through = replies.iter().filter_map(|reply| reply.through).min();
        let rows = replies.into_iter().flat_map(|reply| reply.devices);
        let covered = rows.filter(|row| through.is_none_or(|last| row.id <= last));
        Self {
            devices: DeviceStatus::merge(covered),
            through,
            missing_shards: Vec::new(),
        }
    }
}

/// A device as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceStatus {
    pub id: DeviceId,
    pub provider: Provider,
    pub topics: Vec<TopicName>,
    pub last_error: Option<String>,
    pub subject: Arc<str>,
    /// See [`Device::registered_ms`].
    pub registered_ms: u64,
}

impl DeviceStatus {
    /// Combines the rows of several shards into one for each device, in ID order.
    pub fn merge(rows: impl IntoIterator<Item = Self>) -> Vec<Self> {
        merge_by(
            rows,
            // After a failed request, a device may have different owners in different shards.
            |row| (row.id, Arc::clone(&row.subject)),
            |all, row| {
                all.registered_ms = all.registered_ms.max(row.registered_ms);
                all.topics.extend(row.topics);
                all.topics.sort_unstable();
                all.last_error = all.last_error.take().or(row.last_error);
            },
        )
    }
}

/// The state of the hooks and devices of one or more shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutboundStatus {
    /// The lowest version of the shards' hook tables.
    pub hooks_version: u64,
    pub hooks: Vec<HookStatus>,
    /// The providers that are failing.
    pub providers: Vec<ProviderFailure>,
    /// The devices, and those that are silent since a restore. A device counts in each of its shards.
    pub devices: u64,
    pub silent: u64,
    /// The wall-clock time from which the logouts of silent devices may be lost.
    pub copied_ms: Option<u64>,
}

/// The backlog and the health of a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookStatus {
    pub id: HookId,
    /// The number of messages without a 2xx.
    pub lag: u64,
    /// The number of messages that were reported in gaps.
    pub missed: u64,
    /// The age of the oldest message without a 2xx, or 0.
    pub oldest_ms: u64,
    /// For how long there have been lanes whose last attempt failed.
    pub failing_ms: Option<u64>,
    pub last_error: Option<String>,
    /// The topics that have been failing for the longest time, at most [`BlockedTopic::SHOWN`].
    pub blocked: Vec<BlockedTopic>,
    /// The number of all topics that are failing.
    pub blocked_topics: u64,
    pub loss: Option<HookLoss>,
}

/// A topic whose last request to a hook has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedTopic {
    pub topic: TopicName,
    /// The first message of that request, or the end of its gap if it had none.
    pub position: Position,
    pub failing_ms: u64,
    pub error: String,
}

impl BlockedTopic {
    /// The most that a status lists for one hook.
    pub const SHOWN: usize = 3;

    /// Lists some topics with their positions, and counts the others of `total`. Returns `None` if
    /// there are none to list.
    pub fn describe(shown: &[Self], total: u64) -> Option<String> {
        let named = shown
            .iter()
            .map(|one| format!("{} {}", one.topic, one.position));
        let mut text = Vec::from_iter(named).join(", ");
        let more = total.saturating_sub(shown.len() as u64);
        if more > 0 {
            text.push_str(&format!(" and {more} more"));
        }
        (!shown.is_empty()).then_some(text)
    }
}

/// The messages that were trimmed before one node could send them to a hook. The node reports
/// them until an hour has passed without another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookLoss {
    pub missed: u64,
    /// The topic of the latest, unless that was in a gap without a topic.
    pub topic: Option<TopicName>,
}

/// A provider with a host at which all recent requests have failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderFailure {
    pub provider: Provider,
    pub failing_ms: u64,
    pub last_error: String,
}

impl OutboundStatus {
    /// Looks up a hook.
    pub fn hook(&self, id: HookId) -> Option<&HookStatus> {
        self.hooks.iter().find(|hook| hook.id == id)
    }

    /// Combines the status of several shards. The error is that of the longest failure.
    pub fn merge(parts: &[Self]) -> Self {
        let hooks = parts.iter().flat_map(|part| part.hooks.clone());
        let providers = parts.iter().flat_map(|part| part.providers.clone());
        let add_hook = |all: &mut HookStatus, row: HookStatus| {
            all.lag += row.lag;
            all.missed += row.missed;
            all.oldest_ms = all.oldest_ms.max(row.oldest_ms);
            if row.failing_ms > all.failing_ms {
                (all.failing_ms, all.last_error) = (row.failing_ms, row.last_error);
            }
            all.blocked_topics += row.blocked_topics;
            all.blocked.extend(row.blocked);
            all.blocked
                .sort_by_key(|one| std::cmp::Reverse(one.failing_ms));
            all.blocked.truncate(BlockedTopic::SHOWN);
            // All shards of a node report the same loss, so a sum would be too high.
            let losses = all.loss.take().into_iter().chain(row.loss);
            all.loss = losses.max_by_key(|loss| loss.missed);
        };
        Self {
            hooks_version: (parts.iter().map(|part| part.hooks_version).min()).unwrap_or(0),
            hooks: merge_by(hooks, |row| row.id, add_hook),
            providers: ProviderFailure::longest(providers),
            devices: parts.iter().map(|part| part.devices).sum(),
            silent: parts.iter().map(|part| part.silent).sum(),
            copied_ms: parts.iter().filter_map(|part| part.copied_ms).min(),
        }
    }
}

impl ProviderFailure {
    /// Returns the longest failure of each provider.
    #[doc(hidden)]
    pub fn longest(rows: impl Iterator<Item = Self>) -> Vec<Self> {
        merge_by(
            rows,
            |row| row.provider,
            |longest, row| {
                if row.failing_ms > longest.failing_ms {
                    *longest = row;
                }
            },
        )
    }
}

fn merge_by<T, K: Ord>(
    rows: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
    add: impl Fn(&mut T, T),
) -> Vec<T> {
    let mut merged = Vec::new();
    for row in rows {
        match merged.binary_search_by_key(&key(&row), &key) {
            Ok(at) => add(&mut merged[at], row),
            Err(at) => merged.insert(at, row),
        }
    }
    merged
}
