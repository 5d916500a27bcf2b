//! The requests that a shard's leader sends to webhooks and push providers, and their results.

pub mod batch;
pub mod call;
pub mod stamps;

use std::sync::Arc;
use std::time::Duration;

use crate::gap::{Gap, GapReason};
use crate::hook::{Hook, HookId};
use crate::id::ShardId;
use crate::message::Message;
use crate::name::TopicName;
use crate::position::Position;
use crate::push::device::{DeviceId, Provider, PushAddress};
use crate::push::notification::Notification;

/// A request without a response after this time has failed.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// One attempt to deliver items to a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookRequest {
    pub id: HookId,
    pub hook: Arc<Hook>,
    pub body: HookBody,
}

/// What a request to a hook contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookBody {
    /// At least one item of a topic. The gap comes first.
    Items {
        topic: TopicName,
        gap: Option<Gap>,
        messages: Vec<Arc<Message>>,
    },
    /// A gap without a topic.
    Lost {
        shard: ShardId,
        reason: GapReason,
        missed: u64,
        /// All messages that the shard has lost for this hook and reason, which identifies the gap.
        total: u64,
    },
    /// A `data_loss` gap without a topic: the shard continues from a copy that may lack messages.
    Repaired {
        shard: ShardId,
        /// The shard's epoch counter at that repair, which identifies the gap.
        counter: u64,
    },
}

impl HookRequest {
    /// Returns the `webhook-id`, which is the same for every attempt to send these items.
    pub fn webhook_id(&self) -> String {
        use sha2::{Digest as _, Sha256};

        let items = match &self.body {
            HookBody::Items {
                topic,
                gap,
                messages,
            } => {
                let gap = gap.map(|gap| format!(" gap {} {}", gap.from, gap.to));
                let ends = messages.first().zip(messages.last());
                let ends =
                    ends.map(|(first, last)| format!(" {} {}", first.position, last.position));
                format!(
                    "{topic}{}{}",
                    gap.unwrap_or_default(),
                    ends.unwrap_or_default()
                )
            }
            HookBody::Lost {
                shard,
                reason,
                missed,
                total,
            } => {
                let has_ended = *reason == GapReason::EpochChanged;
                format!("$lost {shard} {has_ended} {missed} {total}")
            }
            HookBody::Repaired { shard, counter } => format!("$repaired {shard} {counter}"),
        };
        let hash = Sha256::digest(format!("{} {} {items}", self.id.0, self.hook.name));
        let half = u128::from_be_bytes(std::array::from_fn(|at| hash[at]));
        format!("msg_{half:032x}")
    }

    /// Returns the first valid W3C trace context among the tags `traceparent` of the messages.
    pub fn traceparent(&self) -> Option<&str> {
        let HookBody::Items { messages, .. } = &self.body else {
            return None;
        };
        let tags = messages.iter().map(|message| &message.content.meta.tags);
        tags.filter_map(|tags| tags.get("traceparent"))
            .find(|value| is_traceparent(value))
    }
}

/// Returns true for version `00`, a trace ID and a parent ID that are not zero, and the flags.
fn is_traceparent(value: &str) -> bool {
    let is_hex = |part: &str, length: usize| {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        part.len() == length && part.bytes().all(is_digit)
    };
    let is_id = |part: &str, length| is_hex(part, length) && part.bytes().any(|byte| byte != b'0');
    let parts = Vec::from_iter(value.split('-'));
    let ["00", trace, parent, flags] = parts[..] else {
        return false;
    };
    is_id(trace, 32) && is_id(parent, 16) && is_hex(flags, 2)
}

/// One attempt to hand a notification to the provider of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushRequest {
    pub address: PushAddress,
    pub topic: TopicName,
    pub position: Position,
    pub notification: Arc<Notification>,
    /// What is left of the time to live, in seconds. It is at least 1.
    pub ttl_s: u32,
    /// The wall-clock time of the last registration that this node knows of, or 0.
    pub registered_ms: u64,
}

/// A device that its provider no longer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GoneDevice {
    pub id: DeviceId,
    /// A registration with a higher [stamp](stamps) came after the request, and stays.
    pub stamp: u64,
}

/// The result of a request. Operators see the texts, which must not contain a URL or a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendResult {
    Accepted,
    /// The request is repeated after its backoff, or after `after` if that is longer.
    Retry {
        error: String,
        after: Option<Duration>,
    },
    /// The receiver no longer exists. This pauses a hook, and removes a device.
    Gone(String),
    /// The request has failed for a reason that may lie in its content. A notification is dropped
    /// for this device. A hook retries with fewer items.
    Rejected(String),
    /// Like `Rejected`, for an address that cannot work. It gets no more until it registers again.
    Invalid(String),
}

/// What happened to a notification for one device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PushResult {
    Sent,
    /// The device's subject has published the message, or has reported it as seen.
    Seen,
    Expired,
    Gone,
    Retried,
    Dropped,
}

impl PushResult {
    pub const ALL: [Self; 6] = [
        Self::Sent,
        Self::Seen,
        Self::Expired,
        Self::Gone,
        Self::Retried,
        Self::Dropped,
    ];

    /// Returns the name in metrics and traces.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Seen => "seen",
            Self::Expired => "expired",
            Self::Gone => "gone",
            Self::Retried => "retried",
            Self::Dropped => "dropped",
        }
    }
}

/// A [`PushResult`] for the trace of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushEvent {
    /// Empty on an open node.
    pub subject: Arc<str>,
    pub device: DeviceId,
    pub provider: Provider,
    pub topic: TopicName,
    pub position: Position,
    pub result: PushResult,
    /// The provider's error, or why the notification was skipped.
    pub detail: Option<String>,
}

#[cfg(test)]
mod tests;
