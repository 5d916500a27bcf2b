//! Server-sent events (protocol section 5): an encoder, and a bounded parser for clients that
//! follows the HTML standard.

use fanfare_types::message::EventName;

use crate::json::Malformed;
use crate::json::put_plain;
use crate::json::server_frame::{Disconnect, ServerFrame, Subscribed};

/// The media type of an event stream.
pub const CONTENT_TYPE: &str = "text/event-stream";
/// The event that confirms a subscription.
pub const SUBSCRIBED: &str = "$subscribed";
/// The event for the end of a topic.
pub const UNSUBSCRIBED: &str = "$unsubscribed";
/// The event for a gap.
pub const GAP: &str = "$gap";
/// The event for a heartbeat, if the client has requested it instead of a comment.
pub const HEARTBEAT: &str = "$heartbeat";
/// The event whose id is a cursor that has moved without any item.
pub const CURSOR: &str = "$cursor";
/// The event that ends a session.
pub const DISCONNECT: &str = "$disconnect";

/// Appends an event. CR and CRLF in `data` become LF.
pub fn put_event(out: &mut Vec<u8>, id: Option<&str>, name: Option<&str>, data: &[u8]) {
    if let Some(id) = id {
        put_id(out, id);
    }
    if let Some(name) = name {
        out.extend_from_slice(b"event: ");
        out.extend_from_slice(name.as_bytes());
        out.push(b'\n');
    }
    let mut rest = data;
    loop {
        let end = rest.iter().position(|b| matches!(b, b'\n' | b'\r'));
        out.extend_from_slice(b"data: ");
        out.extend_from_slice(&rest[..end.unwrap_or(rest.len())]);
        out.push(b'\n');
        let Some(end) = end else { break };
        let crlf = rest[end..].starts_with(b"\r\n");
        rest = &rest[end + if crlf { 2 } else { 1 }..];
    }
    out.push(b'\n');
}

/// Appends the `id` line with a cursor, which must precede the rest of its event.
pub(crate) fn put_id(out: &mut Vec<u8>, id: &str) {
    out.extend_from_slice(b"id: ");
    out.extend_from_slice(id.as_bytes());
    out.push(b'\n');
}

/// Appends the delay before an `EventSource` reconnects.
pub fn put_retry(out: &mut Vec<u8>, ms: u64) {
    put_retry_line(out, ms);
    out.push(b'\n');
}

/// Like [`put_retry`], as a line of the following event. htmx 4 ignores a `retry` without an event,
/// and clients take a block without an event to mean that the stream was accepted.
pub(crate) fn put_retry_line(out: &mut Vec<u8>, ms: u64) {
    put_plain(out, format_args!("retry: {ms}\n"));
}

/// Appends a heartbeat as a comment.
pub fn put_heartbeat(out: &mut Vec<u8>) {
    out.extend_from_slice(b": hb\n\n");
}

/// Appends a heartbeat as an event. Pages cannot see comments, and would not notice a dead
/// connection.
pub fn put_heartbeat_event(out: &mut Vec<u8>) {
    let mut data = Vec::new();
    ServerFrame::Heartbeat.put(&mut data);
    put_event(out, None, Some(HEARTBEAT), &data);
}

/// An element of a parsed stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SseItem {
    Event(Event),
    /// The milliseconds to wait before reconnecting.
    Retry(u64),
    /// A comment, which shows that the server is alive.
    Comment,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// `None` for an event without a name, which an EventSource calls `message`.
    pub name: Option<String>,
    pub data: String,
    /// The id of this event, which is not inherited from an earlier one.
    pub id: Option<String>,
}

impl Event {
    /// Decodes the event, using its id as the cursor. This works only for `format=json`.
    pub fn into_frame(self) -> Result<ServerFrame, Malformed> {
        let is_unknown = self.is_unknown();
        let Self { name, data, id } = self;
        let mut frame = match name {
            Some(name) if is_unknown => ServerFrame::Other(name),
            _ => ServerFrame::read(data.as_bytes())?,
        };
        if let ServerFrame::Items { cursor, .. }
        | ServerFrame::Subscribed(Subscribed { cursor, .. })
        | ServerFrame::Disconnect(Disconnect { cursor, .. }) = &mut frame
        {
            *cursor = cursor.take().or(id);
        }
        Ok(frame)
    }

    /// Returns true for a system event that a reader ignores. A message can have a system event too,
    /// such as `$deleted`, and must never be skipped.
    pub(crate) fn is_unknown(&self) -> bool {
        let name = self.name.as_deref().unwrap_or_default();
        let read = || ServerFrame::read(self.data.as_bytes());
        name.starts_with('$') && !is_ours(name) && !matches!(read(), Ok(ServerFrame::Items { .. }))
    }
}

fn is_ours(name: &str) -> bool {
    matches!(
        name,
        SUBSCRIBED | UNSUBSCRIBED | GAP | HEARTBEAT | DISCONNECT
    ) || matches!(name, EventName::MEMBERS | EventName::CHANGE)
}

/// Parses a stream incrementally, by the HTML standard. Unlike the standard, it fails on invalid
/// UTF-8, and on lines or data beyond the limit.
#[derive(Debug)]
pub struct Parser {
    limit: usize,
    line: Vec<u8>,
    /// True if the last piece ended with CR, so that a following LF belongs to it.
    after_cr: bool,
    /// False until the first line, which may begin with a byte order mark.
    begun: bool,
    name: Option<String>,
    data: Option<String>,
    id: Option<String>,
    last_id: Option<String>,
}

impl Parser {
    /// Creates a parser whose lines and event data have at most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            line: Vec::new(),
            after_cr: false,
            begun: false,
            name: None,
            data: None,
            id: None,
            last_id: None,
        }
    }

    /// Returns the value of `Last-Event-ID` for the next connection.
    pub fn last_id(&self) -> Option<&str> {
        self.last_id.as_deref()
    }

    /// Parses the next piece. An incomplete event is kept for the next call.
    pub fn push(&mut self, piece: &[u8], out: &mut Vec<SseItem>) -> Result<(), Malformed> {
        let mut rest = piece;
        while !rest.is_empty() {
            if std::mem::take(&mut self.after_cr) && rest[0] == b'\n' {
                rest = &rest[1..];
                continue;
            }
            let end = rest.iter().position(|b| matches!(b, b'\n' | b'\r'));
            let part = &rest[..end.unwrap_or(rest.len())];
            if self.line.len() + part.len() > self.limit {
                return Err(Malformed::TooLong { limit: self.limit });
            }
            self.line.extend_from_slice(part);
            let Some(end) = end else { break };
            self.after_cr = rest[end] == b'\r';
            rest = &rest[end + 1..];
            let line = std::mem::take(&mut self.line);
            self.take_line(&line, out)?;
            self.line = line;
            self.line.clear();
        }
        Ok(())
    }

    fn take_line(&mut self, line: &[u8], out: &mut Vec<SseItem>) -> Result<(), Malformed> {
        let line = std::str::from_utf8(line).map_err(|_| Malformed::NotUtf8)?;
        let first = !std::mem::replace(&mut self.begun, true);
        let line = line
            .strip_prefix('\u{feff}')
            .filter(|_| first)
            .unwrap_or(line);
        if line.is_empty() {
            self.dispatch(out);
            return Ok(());
        }
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "" => out.push(SseItem::Comment),
            "event" => self.name = Some(value.to_owned()).filter(|name| !name.is_empty()),
            "data" => return self.take_data(value),
            "id" if !value.contains('\0') => self.id = Some(value.to_owned()),
            "retry" if !value.is_empty() && value.bytes().all(|b| b.is_ascii_digit()) => {
                if let Ok(ms) = value.parse() {
                    out.push(SseItem::Retry(ms));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn take_data(&mut self, value: &str) -> Result<(), Malformed> {
        match &mut self.data {
            None => self.data = Some(value.to_owned()),
            Some(data) => {
                if data.len() + 1 + value.len() > self.limit {
                    return Err(Malformed::TooLong { limit: self.limit });
                }
                data.push('\n');
                data.push_str(value);
            }
        }
        Ok(())
    }

    fn dispatch(&mut self, out: &mut Vec<SseItem>) {
        let (name, id) = (self.name.take(), self.id.take());
        if let Some(id) = &id {
            self.last_id = Some(id.clone());
        }
        if let Some(data) = self.data.take() {
            out.push(SseItem::Event(Event { name, data, id }));
        }
    }
}

#[cfg(test)]
mod tests;
