//! Conversions for the history pages and the states of the public API.

use std::time::Duration;

use fanfare_types::cursor::Cursor;
use fanfare_types::gap::Page;
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::seek::Before;
use fanfare_types::state::{State, StateRequest};

use super::message::{gap_to_pb, message_to_pb, stream_position};
use super::session::{after_or_first, conflicts, is_unset, only_true};
use super::time::{requested_time, time_to_pb};
use super::wire::Wire;
use super::{Malformed, topic};
use crate::pb::v1 as pb;
use crate::pb::v1::page_request::Backward;
use crate::public::{HistoryPage, HistoryRange, HistoryRequest};

const DEFAULT_LIMIT: u32 = 100;
const MAX_LIMIT: u32 = 1_000;
const MAX_WAIT_MS: u32 = 50_000;

impl TryFrom<pb::PageRequest> for HistoryRequest {
    type Error = Malformed;

    fn try_from(request: pb::PageRequest) -> Result<Self, Malformed> {
        let pb::PageRequest {
            topic: name,
            after,
            limit,
            min_position,
            wait_ms,
            first,
            time,
            backward,
        } = request;
        if wait_ms > MAX_WAIT_MS {
            return Err(Malformed::new("wait_ms", "must be at most 50000 ms"));
        }
        let topic = topic(&name, "topic")?;
        let has_position = first || after.is_some_and(|after| !is_unset(after));
        let range = match (backward, time, after) {
            (Some(_), ..) if has_position || time.is_some() => return Err(conflicts("before")),
            (Some(_), ..) if wait_ms > 0 => {
                return Err(Malformed::new(
                    "wait_ms",
                    "must be 0 when reading backwards",
                ));
            }
            (Some(backward), ..) => HistoryRange::Before(before(backward)?),
            (None, Some(_), _) if has_position => return Err(conflicts("time")),
            (None, Some(time), _) => HistoryRange::Time(requested_time(time, "time")?),
            (None, None, Some(after)) => HistoryRange::After(after_or_first(after, first)?),
            (None, None, None) if first => HistoryRange::After(Position::NONE),
            (None, None, None) => HistoryRange::Earliest,
        };
        Ok(Self {
            topic,
            range,
            limit: page_limit(limit, "limit")?,
            min_position: min_position
                .map(|p| stream_position(p, "min_position"))
                .transpose()?,
            wait: Duration::from_millis(wait_ms.into()),
        })
    }
}

fn before(backward: Backward) -> Result<Before, Malformed> {
    match backward {
        Backward::Before(position) => stream_position(position, "before").map(Before::Position),
        Backward::BeforeTime(time) => requested_time(time, "before_time").map(Before::Time),
        Backward::Newest(true) => Ok(Before::End),
        Backward::Newest(false) => Err(only_true("newest")),
    }
}

impl From<HistoryRequest> for pb::PageRequest {
    fn from(request: HistoryRequest) -> Self {
        let HistoryRequest {
            topic,
            range,
            limit,
            min_position,
            wait,
        } = request;
        let backward = |before| match before {
            Before::End => Backward::Newest(true),
            Before::Position(position) => Backward::Before(position.into()),
            Before::Time(wall_ms) => Backward::BeforeTime(time_to_pb(wall_ms)),
        };
        let (after, time, backward) = match range {
            HistoryRange::Earliest => (None, None, None),
            HistoryRange::After(after) => (Some(after), None, None),
            HistoryRange::Time(wall_ms) => (Some(Position::NONE), Some(time_to_pb(wall_ms)), None),
            HistoryRange::Before(before) => (Some(Position::NONE), None, Some(backward(before))),
        };
        Self {
            topic: topic.as_str().to_owned(),
            after: after.map(Into::into),
            limit,
            min_position: min_position.map(Into::into),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            first: range == HistoryRange::After(Position::NONE),
            time,
            backward,
        }
    }
}

/// Validates a page size: 1 to 1000, or 0 for the default.
pub(crate) fn page_limit(raw: u32, field: &'static str) -> Result<u32, Malformed> {
    match raw {
        0 => Ok(DEFAULT_LIMIT),
        1..=MAX_LIMIT => Ok(raw),
        _ => Err(Malformed::new(field, "must be from 1 to 1000")),
    }
}

/// Converts a page of `topic`.
pub(crate) fn page_to_pb(topic: &TopicName, page: &HistoryPage) -> pb::PageResponse {
    let HistoryPage {
        page:
            Page {
                gap,
                messages,
                head,
                start,
                ..
            },
        next,
        more,
    } = page;
    let gap = gap
        .as_ref()
        .map(|gap| pb::item::Item::Gap(gap_to_pb(topic, gap)));
    let messages = messages
        .iter()
        .map(|message| pb::item::Item::Message(message_to_pb(topic, message)));
    pb::PageResponse {
        items: gap
            .into_iter()
            .chain(messages)
            .map(|item| pb::Item { item: Some(item) })
            .collect(),
        next: Some((*next).into()),
        start: Some((*start).into()),
        head: Some((*head).into()),
        more: *more,
    }
}

impl TryFrom<pb::StateRequest> for StateRequest {
    type Error = Malformed;

    fn try_from(raw: pb::StateRequest) -> Result<Self, Malformed> {
        let pb::StateRequest {
            topic: of,
            name,
            prefix,
            min_position,
        } = raw;
        if !name.is_empty() && !prefix.is_empty() {
            return Err(Malformed::new("prefix", "cannot be combined with `name`"));
        }
        let min_position = min_position.map(|at| stream_position(at, "min_position"));
        Ok(Self {
            topic: topic(&of, "topic")?,
            name: Wire::from_field(name, "name")?,
            prefix,
            min_position: min_position.transpose()?,
        })
    }
}

impl From<StateRequest> for pb::StateRequest {
    fn from(request: StateRequest) -> Self {
        Self {
            topic: request.topic.to_wire(),
            name: request.name.to_wire(),
            prefix: request.prefix,
            min_position: request.min_position.map(Into::into),
        }
    }
}

/// Converts the state of `topic`.
pub(crate) fn state_to_pb(topic: &TopicName, state: &State) -> pb::StateResponse {
    let (head, values) = (state.resumed.head, state.values.iter());
    pb::StateResponse {
        values: values.map(|value| message_to_pb(topic, value)).collect(),
        head: Some(head.into()),
        cursor: Cursor::text_of_one(topic.hash64(), head),
        end: state.resumed.end.to_wire(),
    }
}
