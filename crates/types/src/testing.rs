//! Fixtures for the tests of this crate and of the crates that build on it.
//!
//! Each returns the plainest valid value. The functions panic on invalid input.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::gap::{Answer, Gap, GapReason, Page, Policy, Resumed, TrimmedBy};
use crate::id::Term;
use crate::message::{Content, ContentType, Draft, Key, Message};
use crate::name::TopicName;
use crate::position::Position;
use crate::quota::{Quota, QuotaLimit, QuotaLimits};
use crate::receipt::{Reached, Receipt};
use crate::rule::{Class, RuleLayer};

pub fn topic(name: &str) -> TopicName {
    name.parse().expect("a valid topic name")
}

pub fn content(payload: impl AsRef<[u8]>) -> Content {
    Content {
        payload: Bytes::copy_from_slice(payload.as_ref()),
        meta: Arc::default(),
    }
}

pub fn draft(name: &str, payload: impl AsRef<[u8]>) -> Draft {
    let payload = Bytes::copy_from_slice(payload.as_ref());
    Draft::new(topic(name), ContentType::default(), payload)
}

/// Returns a draft with an idempotency key.
pub fn keyed(name: &str, payload: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Draft {
    let key = Key::new(Bytes::copy_from_slice(key.as_ref()));
    Draft {
        key: Some(key.expect("a valid key")),
        ..draft(name, payload)
    }
}

/// Returns the draft as it is resent `key_age_ms` after its first attempt.
pub fn aged(key_age_ms: u64, draft: Draft) -> Draft {
    Draft {
        key_age_ms,
        ..draft
    }
}

/// Returns the draft with the condition that `head` is the topic's head.
pub fn expecting(head: Position, draft: Draft) -> Draft {
    Draft {
        expect: Some(head),
        ..draft
    }
}

pub fn message(position: Position, payload: impl AsRef<[u8]>) -> Arc<Message> {
    Arc::new(Message {
        position,
        wall_ms: 1_500,
        content: content(payload),
    })
}

/// Returns the receipt of a durable message without a key.
pub fn receipt(topic: &TopicName, position: Position) -> Receipt {
    Receipt {
        topic: topic.clone(),
        position: Some(position),
        class: Class::Durable,
        reached: Reached::Durable,
        duplicate: false,
        dedup_remaining_ms: None,
        end_after_ms: None,
    }
}

/// Returns the response for a topic that retains all messages up to `head`.
pub fn resumed(answer: Answer, head: Position) -> Resumed {
    Resumed {
        answer,
        start: Position::new(head.epoch.0, 1),
        head,
        exists: true,
        policy: Policy::default(),
        term: Term(1),
        last_deletion: 0,
        end: None,
    }
}

/// Returns a page of a topic that retains all messages up to `head`.
pub fn page(messages: Vec<Arc<Message>>, head: Position) -> Page {
    Page {
        gap: None,
        messages,
        head,
        start: Position::new(head.epoch.0, 1),
        last_deletion: 0,
        trimmed_wall_ms: None,
    }
}

/// Returns the gap that retention leaves between two positions of one stream.
pub fn trimmed(by: TrimmedBy, from: Position, to: Position) -> Gap {
    Gap {
        reason: GapReason::Trimmed(Some(by)),
        from,
        to,
        missed: Some(to.offset.0 - from.offset.0),
    }
}

/// Returns rules that retain `count` messages.
pub fn retain(count: u64) -> RuleLayer {
    RuleLayer {
        retain_count: Some(count),
        ..RuleLayer::default()
    }
}

/// Returns rules that retain `bytes` bytes.
pub fn retain_bytes(bytes: u64) -> RuleLayer {
    RuleLayer {
        retain_bytes: Some(bytes),
        ..RuleLayer::default()
    }
}

/// Returns rules that retain messages for `secs` seconds.
pub fn retain_age(secs: u64) -> RuleLayer {
    RuleLayer {
        retain_age: Some(Duration::from_secs(secs)),
        ..RuleLayer::default()
    }
}

/// Returns rules that remember keys for `secs` seconds.
pub fn dedup_age(secs: u64) -> RuleLayer {
    RuleLayer {
        dedup_age: Some(Duration::from_secs(secs)),
        ..RuleLayer::default()
    }
}

/// Returns rules that make a topic durable.
pub fn durable() -> RuleLayer {
    RuleLayer {
        class: Some(Class::Durable),
        ..RuleLayer::default()
    }
}

/// Returns rules that make a topic ephemeral.
pub fn ephemeral() -> RuleLayer {
    RuleLayer {
        class: Some(Class::Ephemeral),
        ..RuleLayer::default()
    }
}

pub fn limits(
    bytes: Option<QuotaLimit>,
    topics: Option<QuotaLimit>,
    rate: Option<QuotaLimit>,
) -> QuotaLimits {
    QuotaLimits {
        bytes,
        topics,
        rate,
    }
}

pub fn quota(pattern: &str, limits: QuotaLimits) -> Quota {
    let pattern = pattern.parse().expect("a valid pattern of tenants");
    Quota { pattern, limits }
}
