//! Encodes runs of messages once per format, for all sessions to share. A session can take a whole
//! run or a part of it, and can add its own cursor.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_types::cursor::Cursor;
use fanfare_types::message::{EventName, Message};
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::rule::Html;

use crate::json::{put_message, put_name, put_string};
use crate::limit::FRAME_BYTES;
use crate::{chunk, html, sse, ws};

/// The framing of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Carrier {
    /// Frames of `items`.
    Ws,
    /// Events whose data is JSON.
    Sse,
    /// SSE with `format=html`: events whose data is HTML.
    Html,
    /// Lines of JSON.
    Tail,
}

/// A format in which runs are shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    pub carrier: Carrier,
    /// True for sessions of one topic, whose cursor is part of the shared bytes. A session of
    /// several topics adds its own.
    pub one_topic: bool,
    /// Wraps the run in one HTTP/1.1 chunk, for sessions that write to their socket directly. This
    /// requires `one_topic`, since only then are the bytes sent unchanged.
    pub chunked: bool,
}

/// A run in one format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedRun {
    format: Format,
    topic_hash: u64,
    bytes: Bytes,
    spans: Box<[Span]>,
}

/// The byte range of a message: its whole event or line, or only its JSON within a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    begin: usize,
    end: usize,
    position: Position,
}

/// Returns a session's cursor once the run's topic has reached a position.
pub type CursorAt<'a> = &'a dyn Fn(Position) -> String;

impl EncodedRun {
    /// Encodes consecutive messages of `topic`. `html` is the topic's rule.
    pub fn new(format: Format, topic: &TopicName, html: Html, messages: &[Arc<Message>]) -> Self {
        let topic_hash = topic.hash64();
        let sizes = messages.iter().map(|message| message.content.payload.len());
        let room = sizes.sum::<usize>() + messages.len() * (ITEM_ROOM + topic.as_str().len());
        let (mut out, mut data) = (Vec::with_capacity(room), Vec::new());
        let mut spans = Vec::with_capacity(messages.len());
        for message in messages {
            let begin = out.len();
            let position = message.position;
            // A WebSocket has the cursor in the frame, and not in each item.
            let own = (format.one_topic && format.carrier != Carrier::Ws)
                .then(|| Cursor::text_of_one(topic_hash, position));
            let own = own.as_deref();
            match format.carrier {
                Carrier::Ws => put_message(&mut out, topic, message, None),
                Carrier::Tail => {
                    put_message(&mut out, topic, message, own);
                    out.push(b'\n');
                }
                Carrier::Sse => {
                    put_message(&mut data, topic, message, None);
                    put_event(&mut out, message, own, &data);
                }
                Carrier::Html => {
                    html::put_message(&mut data, topic, message, html);
                    put_event(&mut out, message, own, &data);
                }
            }
            data.clear();
            let end = out.len();
            spans.push(Span {
                begin,
                end,
                position,
            });
        }
        if format.carrier == Carrier::Ws {
            let own = |at| Cursor::text_of_one(topic_hash, at);
            let own: Option<CursorAt<'_>> = format.one_topic.then_some(&own);
            let items = out;
            out = Vec::new();
            spans = put_frames(&mut out, &items, &spans, own);
        }
        if format.chunked && !out.is_empty() {
            let items = out;
            out = Vec::with_capacity(items.len() + 16);
            chunk::put(&mut out, &items);
            let head = out.len() - items.len() - chunk::END.len();
            for span in &mut spans {
                (span.begin, span.end) = (span.begin + head, span.end + head);
            }
        }
        // A run may be cached for a long time, so spare capacity is released.
        out.shrink_to_fit();
        Self {
            format,
            topic_hash,
            bytes: out.into(),
            spans: spans.into(),
        }
    }

    /// Returns the whole run, ready to be written.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns some of the messages, ready to be written, or no bytes if `range` is outside the
    /// run.
    ///
    /// The whole run, and any slice of events or lines, is shared without a copy. Parts of frames
    /// and chunks are assembled again.
    pub fn part(&self, range: Range<usize>) -> Bytes {
        if range == (0..self.spans.len()) {
            return self.bytes.clone();
        }
        let Some((first, last)) = self.ends(&range) else {
            return Bytes::new();
        };
        match self.format.carrier {
            Carrier::Ws => {
                let own = |at| Cursor::text_of_one(self.topic_hash, at);
                let own: Option<CursorAt<'_>> = self.format.one_topic.then_some(&own);
                self.frames(range, own)
            }
            Carrier::Sse | Carrier::Html | Carrier::Tail => {
                let items = first.begin..last.end;
                match self.format.chunked {
                    true => chunk::of(|out| out.extend_from_slice(&self.bytes[items])),
                    false => self.bytes.slice(items),
                }
            }
        }
    }

    /// Like [`part`](Self::part), with a session's own cursor on the last event or line, or on each
    /// frame. A format for one topic already has it, and does not call `cursor`.
    pub fn part_with(&self, range: Range<usize>, cursor: CursorAt<'_>) -> Bytes {
        if self.format.one_topic {
            return self.part(range);
        }
        if self.ends(&range).is_none() {
            return Bytes::new();
        }
        if self.format.carrier == Carrier::Ws {
            return self.frames(range, Some(cursor));
        }
        let mut out = Vec::new();
        self.put_part_with(&mut out, range, cursor);
        out.into()
    }

    /// Appends what [`part_with`](Self::part_with) returns, for events or lines of several topics.
    pub fn put_part_with(&self, out: &mut Vec<u8>, range: Range<usize>, cursor: CursorAt<'_>) {
        let Some((first, last)) = self.ends(&range) else {
            return;
        };
        let cursor = cursor(last.position);
        out.reserve(last.end - first.begin + cursor.len() + 16);
        if self.format.carrier == Carrier::Tail {
            // The cursor goes into the last object, before its brace and line feed.
            out.extend_from_slice(&self.bytes[first.begin..last.end - 2]);
            put_name(out, "cursor");
            put_string(out, &cursor);
            out.extend_from_slice(b"}\n");
        } else {
            out.extend_from_slice(&self.bytes[first.begin..last.begin]);
            sse::put_id(out, &cursor);
            out.extend_from_slice(&self.bytes[last.begin..last.end]);
        }
    }

    fn ends(&self, range: &Range<usize>) -> Option<(Span, Span)> {
        let spans = self.spans.get(range.clone())?;
        Some((*spans.first()?, *spans.last()?))
    }

    fn frames(&self, range: Range<usize>, cursor: Option<CursorAt<'_>>) -> Bytes {
        let mut out = Vec::new();
        put_frames(&mut out, &self.bytes, &self.spans[range], cursor);
        out.into()
    }
}

fn put_event(out: &mut Vec<u8>, message: &Message, id: Option<&str>, data: &[u8]) {
    let event = message.content.meta.event.as_ref();
    sse::put_event(out, id, event.map(EventName::as_str), data);
}

const FRAME_BEGIN: &[u8] = b"{\"type\":\"items\",\"items\":[";
/// The estimated bytes of a message without its payload.
const ITEM_ROOM: usize = 192;
/// The bytes of a frame without its items and its cursor.
const FRAME_ROOM: usize = 64;

/// Appends as many `items` frames as the items in `source` need, each with the cursor after its
/// last item if there is one. Returns the items' ranges in `out`.
fn put_frames(
    out: &mut Vec<u8>,
    source: &[u8],
    spans: &[Span],
    cursor: Option<CursorAt<'_>>,
) -> Vec<Span> {
    let mut placed = Vec::with_capacity(spans.len());
    let after = |last: Option<&Span>| Some(cursor?(last?.position));
    let mut last = after(spans.last());
    let room = FRAME_ROOM + last.as_ref().map_or(0, String::len);
    let mut rest = spans;
    while !rest.is_empty() {
        let (frame, others) = rest.split_at(frame_len(rest, room));
        rest = others;
        let frame_cursor = match rest.is_empty() {
            true => last.take(),
            false => after(frame.last()),
        };
        let end = frame_end(frame_cursor.as_deref());
        let items: usize = frame.iter().map(|span| span.end - span.begin).sum();
        let commas = frame.len() - 1;
        let len = FRAME_BEGIN.len() + items + commas + end.len();
        // There is usually one frame, which then has no spare capacity.
        out.reserve_exact(ws::header_len(len) + len);
        ws::put_text_header(out, len);
        out.extend_from_slice(FRAME_BEGIN);
        for (at, span) in frame.iter().enumerate() {
            if at > 0 {
                out.push(b',');
            }
            let begin = out.len();
            out.extend_from_slice(&source[span.begin..span.end]);
            placed.push(Span {
                begin,
                end: out.len(),
                position: span.position,
            });
        }
        out.extend_from_slice(&end);
    }
    placed
}

/// Returns how many items fit into the next frame in addition to `room` bytes, but at least one.
fn frame_len(spans: &[Span], room: usize) -> usize {
    let mut bytes = room;
    let fits = |span: &&Span| {
        bytes += span.end - span.begin + 1;
        bytes <= FRAME_BYTES
    };
    spans.iter().take_while(fits).count().max(1)
}

/// Returns the bytes after the items of a frame.
fn frame_end(cursor: Option<&str>) -> Vec<u8> {
    let mut end = Vec::with_capacity(FRAME_ROOM + cursor.map_or(0, str::len));
    end.push(b']');
    if let Some(cursor) = cursor {
        put_name(&mut end, "cursor");
        put_string(&mut end, cursor);
    }
    end.push(b'}');
    end
}

#[cfg(test)]
mod tests;
