//! Converts what the session of a pattern receives into events, for every transport.

use fanfare_protocol::json::Received;
use fanfare_protocol::pattern::{self as wire, PatternFrame, PatternSubscribed};
use fanfare_protocol::spelling::AnswerKind;
use fanfare_types::name::TopicPattern;
use fanfare_types::position::Position;

use super::{SessionEvent, malformed, session_event};
use crate::item::{Delivery, PatternItem};
use crate::server_error::{Ending, ServerError, Status, problem_with_code};

/// What a session has received for its pattern.
#[derive(Debug)]
pub(crate) enum PatternUpdate {
    Attached {
        recovered: bool,
        leaves_out: Vec<TopicPattern>,
        cursor: String,
    },
    /// Any number of items, and the cursor after them.
    Items {
        items: Vec<PatternItem>,
        cursor: Option<String>,
        /// A poll has reported that the node has no more items.
        caught_up: bool,
    },
}

pub(super) fn event(frame: PatternFrame) -> Result<SessionEvent, Ending> {
    match frame {
        PatternFrame::Subscribed(confirmation) => subscribed(confirmation),
        PatternFrame::Items { items, cursor } => Ok(batch(items, cursor, false)),
        PatternFrame::Cursor(cursor) => Ok(batch(Vec::new(), Some(cursor), false)),
        // The session has no other subscription, so it ends with this one.
        PatternFrame::Unsubscribed(end) => {
            let code = end
                .code
                .ok_or_else(|| malformed("`unsubscribed` has no code"))?;
            let mut problem = problem_with_code(code);
            (problem.advice, problem.detail) = (end.advice, end.detail.unwrap_or_default());
            Err(ServerError::new(problem, Status::None).into())
        }
        PatternFrame::Other(frame) => session_event(frame),
    }
}

pub(super) fn subscribed(frame: PatternSubscribed) -> Result<SessionEvent, Ending> {
    let recovered = frame.answer.known() != Some(AnswerKind::Latest);
    attached(recovered, frame.leaves_out, frame.cursor)
}

pub(super) fn attached(
    recovered: bool,
    leaves_out: Vec<TopicPattern>,
    cursor: Option<String>,
) -> Result<SessionEvent, Ending> {
    let cursor = cursor.ok_or_else(|| malformed("`subscribed` has no cursor"))?;
    Ok(SessionEvent::Pattern(PatternUpdate::Attached {
        recovered,
        leaves_out,
        cursor,
    }))
}

pub(super) fn batch(
    items: impl IntoIterator<Item = wire::PatternItem>,
    cursor: Option<String>,
    caught_up: bool,
) -> SessionEvent {
    let items = items.into_iter().filter_map(item).collect();
    SessionEvent::Pattern(PatternUpdate::Items {
        items,
        cursor,
        caught_up,
    })
}

/// Returns `None` for an item type of a newer server.
pub(crate) fn item(item: wire::PatternItem) -> Option<PatternItem> {
    match item {
        wire::PatternItem::Topic(Received::Message(message)) => {
            Some(PatternItem::Message(Delivery::new(message, Position::NONE)))
        }
        wire::PatternItem::Topic(Received::Gap(gap)) => Some(PatternItem::Gap(gap)),
        wire::PatternItem::Topic(Received::Other(_)) => None,
        wire::PatternItem::Gap(gap) => Some(PatternItem::PatternGap(gap)),
    }
}
