//! Recognizes an audit line, in either format and behind whatever a collector has put before it.
//!
//! Users choose parts of many lines. So only a line's first time and level begin an event, and all of
//! its fields must follow in their order.

use std::borrow::Cow;
use std::time::UNIX_EPOCH;

use fanfare_core::millis;
use fanfare_server::audit::{Record, TARGET, UNKNOWN_OUTCOME};
use serde_json::Value;

/// The length of `2026-03-01T10:15:00.000000Z`.
const TIME_LENGTH: usize = 27;
const LEVELS: [&str; 5] = ["INFO ", "WARN ", "ERROR ", "DEBUG ", "TRACE "];
/// The members in which journald, Docker, Loki and others keep the line that they have collected.
const WRAPPERS: [&str; 5] = ["MESSAGE", "log", "line", "message", "textPayload"];
const LOSS: &str = "some log lines were lost";

/// An audit line. Lines sort by their time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    pub time: Time,
    pub act: String,
    pub what: String,
    pub touched: String,
    pub is_certain: bool,
    /// Older releases wrote none.
    pub record: Option<Record>,
}

/// The time of a line since 1970. Its microseconds tell lines apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(std::time::Duration);

impl Time {
    fn parse(text: &str) -> Option<Self> {
        let time = humantime::parse_rfc3339(text).ok()?;
        time.duration_since(UNIX_EPOCH).ok().map(Self)
    }

    pub fn ms(self) -> u64 {
        millis(self.0)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    Event(Box<Event>),
    /// It may be an audit line, but is cut, changed, or from a newer release.
    Unreadable(Option<Time>),
    /// The node has reported that it dropped lines.
    Loss(Time),
    /// Another line of a node.
    Diagnostic,
    Unknown,
}

pub fn parse(line: &str) -> Line {
    let line = &*without_colours(line.trim_end());
    let (header, object) = (find_header(line), line.find("{\""));
    let start = header.map(|(at, ..)| at).into_iter().chain(object).min();
    // After the start of a field, this is the text of a user in a line that has lost its beginning.
    let start = start.filter(|at| {
        !["=\"", "\":\"", " replay="]
            .iter()
            .any(|field| line[..*at].contains(field))
    });
    let parsed = match (start, header) {
        (Some(start), Some((at, time, rest))) if start == at => return parse_text(time, rest),
        (Some(start), _) => parse_json(&line[start..]),
        (None, _) => Line::Unknown,
    };
    let is_piece = names_target(line) || line.contains(" replay={") || line.contains("\"at_ms\":");
    if parsed == Line::Unknown && is_piece {
        return Line::Unreadable(None);
    }
    parsed
}

/// A filter such as `fanfare::audit=info` does not count.
fn names_target(text: &str) -> bool {
    text.split(TARGET)
        .skip(1)
        .any(|rest| !rest.starts_with('='))
}

fn without_colours(line: &str) -> Cow<'_, str> {
    let Some((first, rest)) = line.split_once("\x1b[") else {
        return line.into();
    };
    let parts = rest.split("\x1b[").map(|part| {
        let part = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        part.strip_prefix(['m', 'K']).unwrap_or(part)
    });
    std::iter::once(first)
        .chain(parts)
        .collect::<String>()
        .into()
}

/// Returns the place of the first time that a level follows, that time, and the text after the level.
fn find_header(line: &str) -> Option<(usize, Time, &str)> {
    line.match_indices("Z ").find_map(|(zone, _)| {
        let at = (zone + 1).checked_sub(TIME_LENGTH)?;
        let rest = line[zone + 1..].trim_start();
        let rest = LEVELS.iter().find_map(|level| rest.strip_prefix(level))?;
        Some((at, Time::parse(line.get(at..=zone)?)?, rest))
    })
}

fn parse_text(time: Time, text: &str) -> Line {
    if let Some(event) = text_event(time, text) {
        Line::Event(Box::new(event))
    } else if text.get(1..).is_some_and(names_target) {
        // Two lines may have run together, and this is not the time of the second.
        Line::Unreadable(None)
    } else if names_target(text) || TARGET.starts_with(text) {
        Line::Unreadable(Some(time))
    } else if text
        .strip_prefix("fanfare::process: ")
        .is_some_and(|text| text.starts_with(LOSS))
    {
        Line::Loss(time)
    } else {
        Line::Diagnostic
    }
}

fn text_event(time: Time, text: &str) -> Option<Event> {
    let text = text.strip_prefix(TARGET)?.strip_prefix(": ")?;
    let (message, fields) = text.split_once(" what=")?;
    // `what` has no quotes, so the fields after it are known only by reaching the end of the line.
    let mut readings = fields
        .match_indices(" from=\"")
        .filter_map(|(at, _)| Some((&fields[..at], last_fields(&fields[at..])?)));
    let (unquoted, record) = readings.next()?;
    if readings.next().is_some() || names_target(message) || names_target(unquoted) {
        return None;
    }
    let (what, touched) = unquoted.rsplit_once(" touched=")?;
    Some(event(time, message, what, touched, record))
}

/// Reads the fields from `from` to the end of the line, and returns the record if they include one.
fn last_fields(mut text: &str) -> Option<Option<Record>> {
    for name in [" from=\"", " agent=\"", " subject=\"", " request=\""] {
        let mut chars = text.strip_prefix(name)?.chars();
        loop {
            match chars.next()? {
                '"' => break,
                '\\' => {
                    chars.next()?;
                }
                _ => {}
            }
        }
        text = chars.as_str();
    }
    if text.is_empty() {
        return Some(None);
    }
    serde_json::from_str(text.strip_prefix(" replay=")?).ok()
}

fn parse_json(text: &str) -> Line {
    let Ok(object) = serde_json::from_str::<Value>(text) else {
        // The target comes last, so a line that is cut has none.
        let Some(rest) = text.strip_prefix("{\"timestamp\":\"") else {
            return Line::Unknown;
        };
        let time = rest.get(..TIME_LENGTH).and_then(Time::parse);
        return Line::Unreadable(time.filter(|_| !rest.contains("{\"timestamp\":")));
    };
    // Nodes escape the target in the text of users, and decoding has undone that.
    let is_escaped = |decoded: &str| decoded.contains(TARGET) && !text.contains(TARGET);
    let Some(target) = object["target"].as_str() else {
        let inner = WRAPPERS.iter().find_map(|name| wrapped(&object[name]));
        let inner = inner.filter(|line| !is_escaped(line) || object["MESSAGE"].is_array());
        return inner.map_or(Line::Unknown, |line| parse(&line));
    };
    let time = object["timestamp"].as_str().and_then(Time::parse);
    if target == TARGET && !is_escaped(target) {
        let event = time.and_then(|time| json_event(time, &object));
        return event
            .map(Box::new)
            .map_or(Line::Unreadable(time), Line::Event);
    }
    let is_loss = object["message"]
        .as_str()
        .is_some_and(|text| text.starts_with(LOSS));
    time.filter(|_| is_loss)
        .map_or(Line::Diagnostic, Line::Loss)
}

/// journald gives a line with colours as an array of bytes.
fn wrapped(member: &Value) -> Option<String> {
    let bytes = || String::from_utf8(serde_json::from_value(member.clone()).ok()?).ok();
    member.as_str().map(str::to_owned).or_else(bytes)
}

fn json_event(time: Time, object: &Value) -> Option<Event> {
    let record = match object.get("replay") {
        Some(text) => serde_json::from_str(text.as_str()?).ok()?,
        None => None,
    };
    let [message, what, touched] = ["message", "what", "touched"].map(|name| object[name].as_str());
    Some(event(time, message?, what?, touched?, record))
}

fn event(time: Time, message: &str, what: &str, touched: &str, record: Option<Record>) -> Event {
    let act = message.strip_suffix(UNKNOWN_OUTCOME);
    Event {
        time,
        act: act.unwrap_or(message).to_owned(),
        what: what.to_owned(),
        touched: touched.to_owned(),
        is_certain: act.is_none(),
        record,
    }
}
