//! Parses query strings (protocol section 2).
//!
//! Unknown, repeated and out-of-range parameters are refused by name. No value is clamped.

use std::borrow::Cow;
use std::time::Duration;

use fanfare_types::code::Code;
use fanfare_types::cursor::Cursor;
use fanfare_types::gap::Since;
use fanfare_types::name::{TopicName, TopicPattern};
use fanfare_types::position::{Epoch, Position};
use fanfare_types::receipt::Refusal;
use fanfare_types::seek::StartAt;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::field::{clip, read_cursor, refused, subscribed_topic};
use crate::header::prefers_html;
use crate::limit::Limits;
use crate::secret::Secret;

mod admin;
mod delete;
mod extra;
mod history;
mod joins;
mod members;
mod patterns;
mod publish;
mod start;
mod state;

pub use admin::AdminQuery;
pub use delete::{DeleteMessageQuery, DeleteQuery, DeleteTopicQuery, TrimQuery};
pub use history::HistoryQuery;
pub use joins::UrlJoins;
pub use members::MembersQuery;
pub use publish::PublishQuery;
pub use state::StateQuery;

/// The parameters of every route that reads topics.
const READ: &[&str] = &[
    "topic",
    "cursor",
    "from",
    "min_position",
    "pattern",
    "pattern_cursor",
    "pattern_from",
];
/// The parameters for presence, which a WebSocket has frames for.
const JOIN: &[&str] = &["join", "member", "guest", "data", "data_age_ms"];

/// A route that reads topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadRoute {
    Ws,
    Sse,
    Tail,
    Poll,
}

impl ReadRoute {
    /// Returns the parameters that it supports.
    fn parameters(self) -> impl Iterator<Item = &'static &'static str> {
        let groups: &[&[&str]] = match self {
            Self::Ws => &[READ, &["heartbeat", "cursors", "token"]],
            Self::Sse => &[READ, &["heartbeat", "heartbeats", "format", "token"], JOIN],
            Self::Tail => &[READ, &["heartbeat"], JOIN],
            Self::Poll => &[
                READ,
                &["format", "limit", "wait", "follow"],
                JOIN,
                &["stay"],
            ],
        };
        groups.iter().copied().flatten()
    }
}

/// The format of messages in SSE and in polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum BodyFormat {
    #[default]
    Json,
    Html,
}

/// The query of a route that reads topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadQuery {
    /// The topics in the order given, with distinct hashes. This is empty only on a WebSocket or
    /// with joins or patterns.
    pub topics: Vec<TopicName>,
    pub patterns: Vec<TopicPattern>,
    pub cursor: Option<Cursor>,
    /// True if `Last-Event-ID`, or its parameter for polyfills, has a position for every topic.
    pub is_reconnect: bool,
    /// The start of topics that are not in the cursor: one for all of them, one for each, or none
    /// for the default.
    pub from: Vec<StartAt>,
    /// Allowed only with one topic.
    pub min_position: Option<Position>,
    pub format: BodyFormat,
    /// True if the format comes from `Accept`, and not from the URL.
    pub by_accept: bool,
    /// The maximum items of a poll, from 1 to 1000. Default: 100.
    pub limit: usize,
    /// How long a poll may wait, from 0 to 50 s. Default: 0.
    pub wait: Duration,
    /// How often a page polls, from 1 to 3600 s. Allowed only with HTML.
    pub follow: Option<Duration>,
    /// The silence before a heartbeat, from 5 to 55 s. Default: 15 s.
    pub heartbeat: Duration,
    /// Sends SSE heartbeats as events, which a page can observe.
    pub heartbeats: bool,
    /// Requests a cursor in every `items` frame of a WebSocket, even with several topics.
    pub cursors: bool,
    pub token: Option<Secret>,
    /// Empty on a WebSocket, which joins with frames.
    pub joins: UrlJoins,
    /// The client's name (`_client`), which operators see. A poll is not a session, and has none.
    pub client: Option<String>,
}

impl ReadQuery {
    /// Default of `limit`.
    pub const LIMIT: usize = 100;
    /// Default of `heartbeat`.
    pub const HEARTBEAT: Duration = fanfare_types::limit::DEFAULT_HEARTBEAT;

    /// Returns the default start of a poll: the last 20 messages for a short one, and the latest
    /// for a long one.
    pub fn polled_since(&self) -> Since {
        if self.wait.is_zero() {
            Since::Last(20)
        } else {
            Since::Latest
        }
    }

    /// Reads the part of a URL after `?`. Only polls use the `Accept` header.
    pub fn read(
        route: ReadRoute,
        query: &str,
        accept: Option<&str>,
        limits: &Limits,
    ) -> Result<Self, Refusal> {
        let mut topics: Vec<TopicName> = Vec::new();
        let (mut from, mut joins) = (Vec::new(), Vec::new());
        let mut given = SingleParameters::default();
        let mut last_event_id = None;
        let mut patterns = patterns::UrlPatterns::default();
        for pair in pairs(query) {
            let (name, value) = pair?;
            if name == "topic" {
                add_topic(&mut topics, &value, limits).map_err(|why| why.topic_as_sent(&value))?;
            } else if matches!(&*name, "pattern" | "pattern_cursor" | "pattern_from") {
                patterns.add(&name, &value)?;
            } else if name == "from" {
                from.push(read_start(&value)?);
            } else if name == "join" && route != ReadRoute::Ws {
                joins.push(value.into_owned());
            } else if route.parameters().any(|known| *known == name) {
                given.put(name, value)?;
            } else if route == ReadRoute::Sse && extra::is_last_event_id(&name) {
                // A polyfill appends this to a URL that may already have it, so the last one is the
                // newest.
                last_event_id = read_cursor(&value, &clip(&name))?.or(last_event_id);
            } else {
                return Err(unknown(&name, route.parameters()));
            }
        }
        if topics.is_empty() && patterns.is_empty() && joins.is_empty() && route != ReadRoute::Ws {
            return Err(refused("topic", "this parameter is required"));
        }
        if !topics.is_empty() || patterns.is_empty() {
            start::check(&topics, &from)?;
        }
        let mut read = Self::of(route, topics, from, &given, accept)?;
        patterns.apply(&mut read)?;
        read.joins = UrlJoins::read(&joins, &given, query)?;
        if route != ReadRoute::Poll {
            read.client = extra::optional(query, "_client");
        }
        if let Some(newer) = last_event_id {
            read.merge_cursor(&newer);
        }
        Ok(read)
    }

    /// Updates the cursor with the positions in the last event's id, and keeps those of other topics.
    pub fn merge_cursor(&mut self, newer: &Cursor) {
        self.is_reconnect |= self.topics.iter().all(|topic| newer.get(topic).is_some());
        self.cursor.get_or_insert_default().merge(newer);
    }

    /// Returns the token of a query, even if the query is invalid.
    pub fn token_of(query: &str) -> Option<Secret> {
        extra::optional(query, "token").map(Secret::new)
    }

    fn of(
        route: ReadRoute,
        topics: Vec<TopicName>,
        from: Vec<StartAt>,
        given: &SingleParameters<'_>,
        accept: Option<&str>,
    ) -> Result<Self, Refusal> {
        let one = topics.len() == 1;
        let cursor = given
            .get("cursor")
            .map_or(Ok(None), |text| read_cursor(text, "cursor"))?;
        let min_position = given
            .get("min_position")
            .map(|text| read_position(text, "min_position"))
            .transpose()?;
        if min_position.is_some() && !one {
            return Err(refused("min_position", "can only be used with one topic"));
        }
        let (format, follow) = given.format(accept.filter(|_| route == ReadRoute::Poll))?;
        let by_accept = format == BodyFormat::Html && given.get("format").is_none();
        let token = match given.get("token") {
            Some("") => return Err(refused("token", "the token is empty")),
            token => token.map(Secret::new),
        };
        let limit = given.number("limit", 1, 1_000)?;
        let wait = given.seconds("wait", 0, 50)?;
        let heartbeat = given.seconds("heartbeat", 5, 55)?;
        Ok(Self {
            topics,
            patterns: Vec::new(),
            cursor,
            is_reconnect: false,
            from,
            min_position,
            format,
            by_accept,
            limit: limit.map_or(Self::LIMIT, |n| usize::try_from(n).unwrap_or(Self::LIMIT)),
            wait: Duration::from_secs(wait.unwrap_or(0)),
            follow,
            heartbeat: heartbeat.map_or(Self::HEARTBEAT, Duration::from_secs),
            heartbeats: given.flag("heartbeats")?,
            cursors: given.flag("cursors")?,
            token,
            joins: UrlJoins::default(),
            client: None,
        })
    }
}

/// The parameters that may appear only once.
#[derive(Default)]
struct SingleParameters<'a>(Vec<Pair<'a>>);

/// A decoded name and value.
type Pair<'a> = (Cow<'a, str>, Cow<'a, str>);

impl<'a> SingleParameters<'a> {
    fn put(&mut self, name: Cow<'a, str>, value: Cow<'a, str>) -> Result<(), Refusal> {
        if self.get(&name).is_some() {
            return Err(refused(&name, "this parameter is given twice"));
        }
        self.0.push((name, value));
        Ok(())
    }

    fn get(&self, name: &str) -> Option<&str> {
        let row = self.0.iter().find(|(have, _)| have == name)?;
        Some(&row.1)
    }

    /// Returns the format, from `format` or else from `Accept`, and `follow`.
    fn format(&self, accept: Option<&str>) -> Result<(BodyFormat, Option<Duration>), Refusal> {
        let format = match self.get("format") {
            Some("json") => BodyFormat::Json,
            Some("html") => BodyFormat::Html,
            Some(_) => return Err(refused("format", "must be `json` or `html`")),
            None if accept.is_some_and(prefers_html) => BodyFormat::Html,
            None => BodyFormat::Json,
        };
        let follow = self.seconds("follow", 1, 3_600)?.map(Duration::from_secs);
        if follow.is_some() && format == BodyFormat::Json {
            return Err(refused("follow", "can only be used with format=html"));
        }
        Ok((format, follow))
    }

    fn flag(&self, name: &str) -> Result<bool, Refusal> {
        match self.get(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(refused(name, "must be `true` or `false`")),
        }
    }

    fn number(&self, name: &str, low: u64, high: u64) -> Result<Option<u64>, Refusal> {
        self.whole(name, "whole number", low, high)
    }

    fn seconds(&self, name: &str, low: u64, high: u64) -> Result<Option<u64>, Refusal> {
        self.whole(name, "whole number of seconds", low, high)
    }

    fn whole(&self, name: &str, what: &str, low: u64, high: u64) -> Result<Option<u64>, Refusal> {
        let Some(text) = self.get(name) else {
            return Ok(None);
        };
        whole_number(text)
            .filter(|number| (low..=high).contains(number))
            .map(Some)
            .ok_or_else(|| refused(name, format_args!("must be a {what} from {low} to {high}")))
    }
}

/// Parses a decimal number without a sign or leading zeros.
fn whole_number(text: &str) -> Option<u64> {
    let digits = text.bytes().all(|b| b.is_ascii_digit());
    let padded = text.len() > 1 && text.starts_with('0');
    if digits && !padded {
        text.parse().ok()
    } else {
        None
    }
}

fn add_topic(topics: &mut Vec<TopicName>, text: &str, limits: &Limits) -> Result<(), Refusal> {
    let topic = subscribed_topic(text)?;
    if topics.len() == limits.topics {
        let why = format!(
            "there can be at most {} topics (`edge.max_topics`)",
            limits.topics
        );
        return Err(Refusal::new(Code::LimitExceeded, why).field("topic"));
    }
    if topics.iter().any(|have| have.hash64() == topic.hash64()) {
        return Err(refused(
            "topic",
            "this topic is given twice, or has the same hash as another",
        ));
    }
    topics.push(topic);
    Ok(())
}

/// Reads a position, whose epoch must not be 0.
pub(crate) fn read_position(text: &str, field: &str) -> Result<Position, Refusal> {
    let position: Position = text.parse().map_err(|why| refused(field, why))?;
    if position.epoch == Epoch(0) {
        return Err(refused(field, "epochs begin at 1"));
    }
    Ok(position)
}

/// Reads `from`.
pub(crate) fn read_start(text: &str) -> Result<StartAt, Refusal> {
    crate::start::parse(text).map_err(|why| refused("from", why))
}

/// Returns the decoded pairs of a query in order, without those that third parties add. `+` is a
/// space, as in a form.
fn pairs(query: &str) -> impl Iterator<Item = Result<Pair<'_>, Refusal>> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs.filter_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let Some(name) = decode(name) else {
            return Some(Err(refused(&clip(name), "not a valid parameter name")));
        };
        if !READ.contains(&&*name) && extra::is_extra(&name, value) {
            return None;
        }
        Some(match decode(value) {
            Some(value) => Ok((name, value)),
            None => Err(refused(&clip(&name), "must be percent-encoded UTF-8")),
        })
    })
}

/// Decodes `%XX` and `+`. Returns `None` if `text` is not percent-encoded UTF-8.
pub(crate) fn decode(text: &str) -> Option<Cow<'_, str>> {
    if !text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return Some(Cow::Borrowed(text));
    }
    // `percent_decode_str` passes a malformed escape through, but the protocol refuses it.
    let is_hex = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut escapes = text.split('%').skip(1);
    if !escapes.all(|rest| rest.get(..2).is_some_and(is_hex)) {
        return None;
    }
    let text = match text.contains('+') {
        true => Cow::Owned(text.replace('+', " ")),
        false => Cow::Borrowed(text),
    };
    let decoded = percent_decode_str(&text).decode_utf8().ok()?;
    Some(Cow::Owned(decoded.into_owned()))
}

/// Appends `text` with everything but letters, digits, `-`, `.`, `_` and `~` percent-encoded.
pub fn put_encoded(out: &mut Vec<u8>, text: &str) {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    out.extend(utf8_percent_encode(text, RESERVED).flat_map(str::bytes));
}

/// Returns the refusal of a parameter that is not among `known`.
fn unknown<'a>(name: &str, known: impl IntoIterator<Item = &'a &'a str>) -> Refusal {
    let known: Vec<String> = known.into_iter().map(|name| format!("`{name}`")).collect();
    let mut why = format!(
        "unknown parameter: this route supports {}",
        known.join(", ")
    );
    if name == "token" {
        why = "here the token must be sent in the header `Authorization: Bearer`".to_owned();
    }
    refused(&clip(name), why)
}

#[cfg(test)]
mod tests;
