//! The result of a publish: an acknowledgement or a refusal (docs/contract.md, "Publishing").

use crate::code::{Advice, Code, Outcome, WireCode};
use crate::end::EndReason;
use crate::message::BadOption;
use crate::name::TopicName;
use crate::position::Position;
use crate::rule::Class;

/// What is guaranteed about a message when it is acknowledged (C5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reached {
    /// The edge has accepted the draft.
    None,
    /// The leader has stored it in memory.
    Ephemeral,
    /// A majority has it on disk, and it is committed in the leader's own term.
    Durable,
}

/// The acknowledgement of a publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub topic: TopicName,
    /// The message's position. It is absent only for `ack=none`.
    pub position: Option<Position>,
    pub class: Class,
    pub reached: Reached,
    /// True if a message with the same idempotency key was already stored at this position.
    pub duplicate: bool,
    /// For a keyed message, the milliseconds of running time for which the key is still remembered.
    pub dedup_remaining_ms: Option<u64>,
    /// The rule `end_after` of the topic, if it has one.
    pub end_after_ms: Option<u64>,
}

/// An error with a [`Code`]. For a publish, it also says whether the message may have been stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Clients and operators are shown [`wire_code`](Self::wire_code) instead.
    pub code: Code,
    pub outcome: Outcome,
    /// A human-readable explanation of what happened and what to do.
    pub detail: String,
    /// The invalid field, if any, named as the client sent it.
    pub field: Option<String>,
    /// With `invalid_topic` this may be the text that the client sent, which is not a valid name.
    pub topic: Option<TopicName>,
    /// The current head, for `expectation_failed`.
    pub head: Option<Position>,
    pub retry_after_ms: Option<u64>,
    /// Why the topic has ended, for `topic_ended`.
    pub end: Option<EndReason>,
    /// The position of the value, if `expect_value` has failed. For `idempotency_mismatch`, it is the
    /// position of the message that has the key. It is boxed to keep results small.
    pub value: Option<Box<Position>>,
}

impl Refusal {
    /// Creates the refusal of a request that is not a publish.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            outcome: Outcome::None,
            detail: detail.into(),
            field: None,
            topic: None,
            head: None,
            retry_after_ms: None,
            end: None,
            value: None,
        }
    }

    /// Creates the refusal of a publish, with the outcome that the code implies.
    pub fn for_publish(code: Code, detail: impl Into<String>) -> Self {
        Self {
            outcome: code.publish_outcome(),
            ..Self::new(code, detail)
        }
    }

    /// Creates the refusal of a position that is beyond the seam of a repair.
    #[doc(hidden)]
    pub fn lost_position(head: Position) -> Self {
        let detail = "this position was lost when the shard was repaired or restored: resume from \
                      it, and use the end of the `data_loss` gap instead";
        Self {
            head: Some(head),
            ..Self::new(Code::ExpectationFailed, detail)
        }
    }

    /// Creates the refusal `topic_ended`, of a request that is not a publish.
    pub fn topic_ended(end: EndReason) -> Self {
        let detail = "the topic has ended, and gets no more messages";
        Self {
            end: Some(end),
            ..Self::new(WireCode::TopicEnded.base(), detail)
        }
    }

    /// Returns the code that a client receives.
    pub fn wire_code(&self) -> WireCode {
        match self.end {
            Some(_) => WireCode::TopicEnded,
            None => WireCode::Plain(self.code),
        }
    }

    /// Sets the invalid field.
    #[must_use]
    pub fn field(mut self, field: impl Into<String>) -> Self {
        self.field = Some(field.into());
        self
    }

    /// Sets the topic.
    #[must_use]
    pub fn topic(mut self, topic: TopicName) -> Self {
        self.topic = Some(topic);
        self
    }

    /// Sets the topic as the client sent it, valid or not, so that the client can tell which of its
    /// topics was refused.
    #[must_use]
    pub fn topic_as_sent(self, raw: &str) -> Self {
        self.topic(TopicName::invalid(raw))
    }

    /// Sets the delay before a retry, in milliseconds.
    #[must_use]
    pub fn retry_after(mut self, ms: u64) -> Self {
        self.retry_after_ms = Some(ms);
        self
    }

    /// Returns true if the same request may succeed later or on another node.
    pub fn is_retryable(&self) -> bool {
        match self.code.advice(self.outcome) {
            Advice::RetryLater | Advice::RetrySameKey | Advice::Reroute => true,
            Advice::GiveUp | Advice::Reauthenticate => false,
        }
    }

    /// Converts this into the refusal of a publish, by setting the outcome that its code implies.
    #[must_use]
    pub fn as_publish(mut self) -> Self {
        self.outcome = self.code.publish_outcome();
        self
    }
}

impl From<BadOption> for Refusal {
    fn from(BadOption { field, why }: BadOption) -> Self {
        Self::new(Code::InvalidArgument, why).field(field)
    }
}
