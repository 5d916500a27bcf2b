//! The error type of a publisher, and the refusals that the library creates itself.

use fanfare_types::code::Code;
use fanfare_types::limit::MAX_PAYLOAD;
use fanfare_types::message::Draft;
use fanfare_types::receipt::Refusal;

use crate::server_error::{ServerError, Status};

const EARLIER_FAILED: &str = "earlier_failed";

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
