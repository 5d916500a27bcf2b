//! Why a draft was not acked, and the refusals that the library makes itself.

use fanfare_core::code::Code;
use fanfare_core::message::Draft;
use fanfare_core::receipt::Refusal;
use fanfare_protocol::limit::Limits;

use crate::told::{Status, Told};

const EARLIER_FAILED: &str = "earlier_failed";
/// A node ends the whole stream for a message of a mebibyte, even if most of it is white space.
const LARGEST_ON_WIRE: usize = 1_000_000;

/// Why a draft was not acked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// Not placed, and it never will be: act by the code. The code `earlier_failed` means that an earlier message of
    /// the topic timed out, so that this one would have followed a hole.
    #[error("{0}")]
    Refused(Box<Told>),
    /// No node was reached in time: never sent, so not placed.
    #[error("no node could be reached: {0}")]
    Unreachable(String),
    /// It may be placed, now or later: only its readers can tell.
    #[error(
        "an answer was lost, so the message may have been published; asking again did not help: {0}"
    )]
    Unknown(String),
    /// The publisher has ended.
    #[error("the publisher is closed")]
    Ended,
}

impl PublishError {
    pub(crate) fn refused(told: Told) -> Self {
        Self::Refused(Box::new(told.not_placed()))
    }

    /// True if the draft was not sent only because an earlier one of its topic failed.
    pub fn is_earlier_failed(&self) -> bool {
        matches!(self, Self::Refused(told) if told.problem.code.as_str() == EARLIER_FAILED)
    }
}

/// The refusal of a draft that follows one that failed with `cause`.
pub(crate) fn earlier_failed(cause: &PublishError) -> Box<Told> {
    if let PublishError::Refused(told) = cause
        && cause.is_earlier_failed()
    {
        return told.clone();
    }
    let detail = format!("not sent, because an earlier message of this topic failed: {cause}");
    Box::new(Told::local(EARLIER_FAILED, detail).not_placed())
}

/// The refusal of a draft that no node takes.
pub(crate) fn too_large(draft: &Draft) -> Option<PublishError> {
    let (payload, limit) = (&draft.content.payload, Limits::default().payload);
    if payload.len() <= limit {
        return None;
    }
    // White space in JSON may be dropped on the way, so the node decides if that makes the difference.
    let solid = payload.iter().filter(|byte| !byte.is_ascii_whitespace());
    let may_shrink = draft.content.meta.content_type.is_json() && payload.len() <= LARGEST_ON_WIRE;
    if may_shrink && solid.count() <= limit {
        return None;
    }
    let why = format!(
        "a payload can have at most {limit} bytes ({} KiB), but this one has {}",
        limit >> 10,
        payload.len()
    );
    let refusal = Refusal::of_publish(Code::PayloadTooLarge, why).topic(draft.topic.clone());
    let told = Told::new(refusal.into(), Status::None);
    Some(PublishError::refused(told))
}
