//! The error type of a publisher, the refusals that the library creates itself, and what it concludes
//! from those of a node.

use fanfare_types::code::Code;
use fanfare_types::limit::MAX_PAYLOAD;
use fanfare_types::message::Draft;
use fanfare_types::position::Offset;
use fanfare_types::receipt::Refusal;

use crate::server_error::{ServerError, Status, UPGRADE};

const EARLIER_FAILED: &str = "earlier_failed";
/// The members that carry the options of a draft.
const OPTIONS: [&str; 5] = ["end", "set", "unset", "expect_value", "author"];

/// The reason why a draft was not acked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The draft was not published, and will not be; the error's code has the reason.
    /// `earlier_failed` means that an earlier message of the topic timed out, so this one would
    /// have followed a hole.
    #[error("{0}")]
    Refused(Box<ServerError>),
    /// No node could be reached in time. The draft was never sent.
    #[error("no node could be reached: {0}")]
    Unreachable(String),
    /// The draft may have been published, or may still be. Only reading the topic can show that.
    #[error(
        "an answer was lost, so the message may have been published; asking again did not help: {0}"
    )]
    Unknown(String),
    /// The publisher was closed.
    #[error("the publisher is closed")]
    Ended,
}

impl PublishError {
    pub(crate) fn refused(error: ServerError) -> Self {
        Self::Refused(Box::new(error.not_placed()))
    }

    /// Returns whether the draft failed only because an earlier one of its topic did.
    pub fn is_earlier_failed(&self) -> bool {
        matches!(self, Self::Refused(error) if error.problem.code.as_str() == EARLIER_FAILED)
    }
}

/// Returns the refusal for a draft that follows one that failed with `cause`.
pub(crate) fn earlier_failed(cause: &PublishError) -> Box<ServerError> {
    if let PublishError::Refused(error) = cause
        && cause.is_earlier_failed()
    {
        return error.clone();
    }
    let detail = format!("not sent, because an earlier message of this topic failed: {cause}");
    Box::new(ServerError::local(EARLIER_FAILED, detail).not_placed())
}

/// Returns the refusal for a draft that no topic accepts. A node would end the whole stream for it.
/// Smaller drafts are left to the node, which knows the limit of their topic.
pub(crate) fn too_large(draft: &Draft) -> Option<PublishError> {
    let size = draft.content.payload.len();
    if size <= MAX_PAYLOAD {
        return None;
    }
    let why = format!(
        "a payload can have at most 64 KiB, or up to 1 MiB with the rule `max_payload`, but this \
         one has {size} bytes"
    );
    let refusal = Refusal::for_publish(Code::PayloadTooLarge, why).topic(draft.topic.clone());
    let error = ServerError::new(refusal.into(), Status::None);
    Some(PublishError::refused(error))
}

/// Returns whether a definite refusal also settles the earlier attempts that got no response (B27).
///
/// A shard checks the key first, so a stored attempt would have made this one a duplicate, or
/// `idempotency_expired`. A delayed attempt meets the same refusal, because an end lasts and a replaced
/// value never returns. The absence of a value can return, so an offset of 0 proves nothing.
pub(super) fn rules_out(refusal: &ServerError, draft: &Draft) -> bool {
    let expected = draft.options().expect_value;
    let replaces_value = expected.is_some_and(|at| at.offset != Offset(0));
    refusal.problem.is_topic_ended() || (replaces_value && refusal.problem.value().is_some())
}

/// Returns the refusal that a node gives for this option below its feature level.
pub(super) fn below_level(member: &str) -> ServerError {
    let why = format!("the cluster is too old for `{member}`: {UPGRADE}");
    let refusal = Refusal::for_publish(Code::InvalidArgument, why).field(member);
    ServerError::new(refusal.into(), Status::None)
}

/// Says what to do if a node of an older release has refused an option as unknown.
pub(super) fn with_upgrade_hint(mut refusal: ServerError) -> ServerError {
    if let Some(member) = OPTIONS.into_iter().find(|name| refusal.is_unknown(name)) {
        refusal.problem.detail = below_level(member).problem.detail;
    }
    refusal
}
