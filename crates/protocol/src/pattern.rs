//! The frames and items of wildcard subscriptions (docs/wildcards.md). A server sends them only to
//! a client that has asked for a pattern.

use fanfare_types::code::{Advice, Code};
use fanfare_types::gap::Item;
use fanfare_types::name::TopicPattern;
use fanfare_types::receipt::Refusal;

use crate::json::server_frame::{ServerFrame, Subscribed};
use crate::json::{
    InvalidMember, Malformed, Members, Reason, Received, put_begin, put_enum_field_if, put_item,
    put_list, put_name, put_number, put_string, put_string_field, put_string_field_if, read_string,
};
use crate::run::Carrier;
use crate::spelling::{AnswerKind, Named};
use crate::{html, poll, sse, ws};

/// The response to a subscription to a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternSubscribed {
    pub id: Option<u64>,
    pub pattern: TopicPattern,
    pub answer: Named<AnswerKind>,
    /// The rules that make matching topics ephemeral. Such topics are not delivered.
    pub leaves_out: Vec<TopicPattern>,
    pub cursor: Option<String>,
}

impl PatternSubscribed {
    fn put_response(&self, out: &mut Vec<u8>) {
        put_string_field(out, "answer", self.answer.as_str());
        if !self.leaves_out.is_empty() {
            put_list(out, "leaves_out", &self.leaves_out, |out, rule| {
                put_string(out, rule.as_str())
            });
        }
    }

    fn of_members(pattern: TopicPattern, members: &mut Members<'_>) -> Result<Self, InvalidMember> {
        let rules = members.array("leaves_out")?.unwrap_or_default();
        Ok(Self {
            id: members.number("id")?,
            pattern,
            answer: members.need_named("answer")?,
            leaves_out: rules
                .into_iter()
                .filter_map(|raw| read_string(raw)?.parse().ok())
                .collect(),
            cursor: members.string("cursor")?,
        })
    }
}

/// The end of a subscription to a pattern. It has a code unless the client requested it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternUnsubscribed {
    pub id: Option<u64>,
    pub pattern: TopicPattern,
    pub code: Option<Named<Code>>,
    pub advice: Option<Named<Advice>>,
    pub detail: Option<String>,
}

impl PatternUnsubscribed {
    pub fn new(id: Option<u64>, pattern: TopicPattern, why: Option<Refusal>) -> Self {
        let advice = why.as_ref().map(|why| why.code.advice(why.outcome).into());
        let (code, detail) = why.map(|why| (why.code.into(), why.detail)).unzip();
        Self {
            id,
            pattern,
            code,
            advice,
            detail,
        }
    }
}

/// Reports that messages may be missing in any topic that matches a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternGap {
    pub pattern: TopicPattern,
    pub reason: Reason,
}

impl PatternGap {
    /// Appends the gap as JSON, with `cursor` as its last member if there is one.
    pub fn put(&self, out: &mut Vec<u8>, cursor: Option<&str>) {
        put_begin(out, "gap", None);
        put_string_field(out, "pattern", self.pattern.as_str());
        self.reason.put(out);
        put_number(out, "missed", "null");
        put_string_field_if(out, "cursor", cursor);
        out.push(b'}');
    }

    pub fn put_html(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"<aside class=\"fanfare-gap\"");
        html::put_attribute(out, "data-pattern", self.pattern.as_str());
        html::put_attribute(out, "data-reason", &self.reason.to_string());
        out.extend_from_slice(b">Messages left out</aside>");
    }
}

/// An item of a session that has patterns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PatternItem {
    Topic(Received),
    Gap(PatternGap),
}

impl PatternItem {
    fn of_members(kind: &str, members: &mut Members<'_>) -> Result<Self, InvalidMember> {
        if kind != "gap" || !is_of_pattern(members) {
            return Received::of_members(kind, members).map(Self::Topic);
        }
        Ok(Self::Gap(PatternGap {
            pattern: members.need_parsed("pattern")?,
            reason: Reason::read(
                &members.need_text("reason")?,
                members.text("by")?.as_deref(),
            ),
        }))
    }

    fn read_all(members: &mut Members<'_>) -> Result<Vec<Self>, Malformed> {
        let items = members
            .array("items")?
            .ok_or_else(|| InvalidMember::missing("items"))?;
        let read = |raw: &str| {
            let mut item = object(raw.as_bytes())?;
            Ok(Self::of_members(&item.need_text("type")?, &mut item)?)
        };
        items.into_iter().map(read).collect()
    }
}

fn object(json: &[u8]) -> Result<Members<'_>, Malformed> {
    Members::read(json).ok_or(Malformed::NotAnObject)
}

fn is_of_pattern(members: &Members<'_>) -> bool {
    members.peek("pattern").is_some() && members.peek("topic").is_none()
}

/// A frame of a session that has patterns, as a client received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PatternFrame {
    Subscribed(PatternSubscribed),
    Unsubscribed(PatternUnsubscribed),
    Items {
        items: Vec<PatternItem>,
        cursor: Option<String>,
    },
    /// A heartbeat with a cursor that has moved without any item.
    Cursor(String),
    Other(ServerFrame),
}

impl PatternFrame {
    /// Like [`ServerFrame::read`].
    pub fn read(json: &[u8]) -> Result<Self, Malformed> {
        let members = &mut object(json)?;
        Ok(match &*members.need_text("type")? {
            "items" => Self::Items {
                items: PatternItem::read_all(members)?,
                cursor: members.string("cursor")?,
            },
            kind @ ("message" | "gap") => Self::Items {
                items: vec![PatternItem::of_members(kind, members)?],
                cursor: members.string("cursor")?,
            },
            "subscribed" if is_of_pattern(members) => {
                let pattern = members.need_parsed("pattern")?;
                Self::Subscribed(PatternSubscribed::of_members(pattern, members)?)
            }
            "unsubscribed" if is_of_pattern(members) => Self::Unsubscribed(PatternUnsubscribed {
                id: members.number("id")?,
                pattern: members.need_parsed("pattern")?,
                code: members.named("code")?,
                advice: members.named("advice")?,
                detail: members.string("detail")?,
            }),
            "heartbeat" if members.peek("cursor").is_some() => {
                Self::Cursor(members.need_text("cursor")?.into())
            }
            kind => Self::Other(ServerFrame::of_members(kind, members)?),
        })
    }

    /// Like [`sse::Event::into_frame`].
    pub fn from_event(event: sse::Event) -> Result<Self, Malformed> {
        let name = event.name.as_deref().unwrap_or_default();
        if let (sse::CURSOR, Some(id)) = (name, &event.id) {
            return Ok(Self::Cursor(id.clone()));
        }
        if !event.is_unknown() {
            let mut frame = Self::read(event.data.as_bytes())?;
            if let Self::Items { cursor, .. } | Self::Subscribed(PatternSubscribed { cursor, .. }) =
                &mut frame
            {
                *cursor = cursor.take().or(event.id);
                return Ok(frame);
            }
        }
        event.into_frame().map(Self::Other)
    }
}

impl Carrier {
    /// Appends a frame whose members `put` writes. SSE sends it as `event`, with the cursor as its id.
    fn put_object(
        self,
        out: &mut Vec<u8>,
        event: &str,
        cursor: Option<&str>,
        put: impl FnOnce(&mut Vec<u8>),
    ) {
        let object = |out: &mut Vec<u8>, cursor| {
            put(out);
            put_string_field_if(out, "cursor", cursor);
            out.push(b'}');
        };
        match self {
            Self::Ws => ws::put_text_with(out, |out| object(out, cursor)),
            Self::Tail => {
                object(out, cursor);
                out.push(b'\n');
            }
            Self::Sse | Self::Html => {
                let mut data = Vec::new();
                object(&mut data, None);
                sse::put_event(out, cursor, Some(event), &data);
            }
        }
    }

    pub fn put_pattern_subscribed(self, out: &mut Vec<u8>, frame: &PatternSubscribed) {
        self.put_object(out, sse::SUBSCRIBED, frame.cursor.as_deref(), |out| {
            put_begin(out, "subscribed", frame.id);
            put_string_field(out, "pattern", frame.pattern.as_str());
            frame.put_response(out);
        });
    }

    /// Appends a heartbeat that carries the session's cursor.
    pub fn put_cursor(self, out: &mut Vec<u8>, cursor: &str) {
        if self == Self::Ws {
            ws::put_ping(out);
        }
        self.put_object(out, sse::CURSOR, Some(cursor), |out| {
            put_begin(out, "heartbeat", None)
        });
    }

    /// Appends a gap with the session's cursor after it.
    pub fn put_pattern_gap(self, out: &mut Vec<u8>, gap: &PatternGap, cursor: &str) {
        let mut data = Vec::new();
        match self {
            Self::Ws => {
                return self.put_object(out, sse::GAP, Some(cursor), |out| {
                    put_begin(out, "items", None);
                    put_list(out, "items", &[gap], |out, gap| gap.put(out, None));
                });
            }
            Self::Tail => {
                gap.put(out, Some(cursor));
                return out.push(b'\n');
            }
            Self::Sse => gap.put(&mut data, None),
            Self::Html => gap.put_html(&mut data),
        }
        sse::put_event(out, Some(cursor), Some(sse::GAP), &data);
    }
}

/// Appends the WebSocket frame. On other transports, a pattern ends only with its session.
pub fn put_unsubscribed(out: &mut Vec<u8>, frame: &PatternUnsubscribed) {
    ws::put_text_with(out, |out| {
        put_begin(out, "unsubscribed", frame.id);
        put_string_field(out, "pattern", frame.pattern.as_str());
        put_enum_field_if(out, "code", frame.code.as_ref());
        put_enum_field_if(out, "advice", frame.advice.as_ref());
        put_string_field_if(out, "detail", frame.detail.as_deref());
        out.push(b'}');
    });
}

/// Like [`poll::put_body`], for a poll with patterns. Their gaps precede the other items.
pub fn put_poll_body(
    out: &mut Vec<u8>,
    topics: &[Subscribed],
    patterns: &[PatternSubscribed],
    gaps: &[PatternGap],
    items: &[Item],
    more: bool,
    cursor: &str,
) {
    poll::put_topics(out, topics);
    put_name(out, "patterns");
    out.push(b'{');
    for (at, row) in patterns.iter().enumerate() {
        out.extend((at > 0).then_some(b','));
        put_string(out, row.pattern.as_str());
        out.extend_from_slice(b":{");
        row.put_response(out);
        put_string_field_if(out, "cursor", row.cursor.as_deref());
        out.push(b'}');
    }
    out.extend_from_slice(b"},\"items\":[");
    for at in 0..gaps.len() + items.len() {
        out.extend((at > 0).then_some(b','));
        match gaps.get(at) {
            Some(gap) => gap.put(out, None),
            None => put_item(out, &items[at - gaps.len()]),
        }
    }
    out.push(b']');
    poll::put_end(out, more, cursor);
}

/// The response to a poll with patterns, as a client received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternPollBody {
    pub topics: Vec<Subscribed>,
    pub patterns: Vec<PatternSubscribed>,
    pub items: Vec<PatternItem>,
    pub more: bool,
    pub cursor: String,
}

impl PatternPollBody {
    /// Reads the body of a response with status 200.
    pub fn read(json: &[u8]) -> Result<Self, Malformed> {
        let members = &mut object(json)?;
        let mut patterns = Vec::new();
        for (name, raw) in members.object("patterns")?.unwrap_or_default().into_rows() {
            let invalid = |_| InvalidMember::new("patterns", "each name must be a pattern");
            let pattern = name.parse().map_err(invalid)?;
            patterns.push(PatternSubscribed::of_members(
                pattern,
                &mut object(raw.as_bytes())?,
            )?);
        }
        Ok(Self {
            topics: poll::read_topics(members)?,
            patterns,
            items: PatternItem::read_all(members)?,
            more: members.flag("more")?,
            cursor: members.need_text("cursor")?.into(),
        })
    }
}

#[cfg(test)]
mod tests;
