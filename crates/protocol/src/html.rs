//! HTML fragments for htmx (protocol section 7): messages, gaps, errors, and the poller element
//! that carries the cursor. All text is escaped, unless the topic has the rule `html = verbatim`.

use std::time::Duration;

use fanfare_types::gap::{Gap, GapReason, Item};
use fanfare_types::message::{Content, Message};
use fanfare_types::name::TopicName;
use fanfare_types::receipt::Refusal;
use fanfare_types::rule::Html;

use crate::json::{Reason, is_json, put_plain, put_time, utf8};

/// The media type of a fragment.
pub const CONTENT_TYPE: &str = "text/html; charset=utf-8";
/// The content security policy, which protects a user who opens a fragment's URL directly.
pub const SECURITY_POLICY: &str = "default-src 'none'; sandbox";

/// Appends text with `& < > " '` escaped.
pub(crate) fn put_escaped(out: &mut Vec<u8>, text: &str) {
    let bytes = text.as_bytes();
    let mut done = 0;
    for (at, byte) in bytes.iter().enumerate() {
        let entity: &[u8] = match byte {
            b'&' => b"&amp;",
            b'<' => b"&lt;",
            b'>' => b"&gt;",
            b'"' => b"&quot;",
            b'\'' => b"&#39;",
            _ => continue,
        };
        out.extend_from_slice(&bytes[done..at]);
        out.extend_from_slice(entity);
        done = at + 1;
    }
    out.extend_from_slice(&bytes[done..]);
}

pub(crate) fn put_attribute(out: &mut Vec<u8>, name: &str, value: &str) {
    put_plain(out, format_args!(" {name}=\""));
    put_escaped(out, value);
    out.push(b'"');
}

/// Appends a message. `html` is the topic's rule for payloads that are HTML.
pub fn put_message(out: &mut Vec<u8>, topic: &TopicName, message: &Message, html: Html) {
    let Message {
        position,
        wall_ms,
        content: Content { payload, meta },
    } = message;
    out.extend_from_slice(b"<article class=\"fanfare-message\"");
    put_attribute(out, "data-topic", topic.as_str());
    put_plain(out, format_args!(" data-position=\"{position}\""));
    if let Some(by) = meta.by() {
        put_attribute(out, "data-by", by);
    }
    if let Some(event) = &meta.event {
        put_attribute(out, "data-event", event.as_str());
    }
    if let Some(action) = meta.action() {
        put_attribute(out, &format!("data-{}", action.member()), action.text());
    }
    out.extend_from_slice(b" data-time=\"");
    put_time(out, *wall_ms);
    out.extend_from_slice(b"\">");
    let content_type = &meta.content_type;
    let verbatim =
        html == Html::Verbatim && content_type.essence().eq_ignore_ascii_case("text/html");
    match utf8(content_type, payload) {
        Some(text) if verbatim => out.extend_from_slice(text.as_bytes()),
        Some(text) if content_type.is_text() => put_element(out, "p", text),
        Some(text) if content_type.is_json() && is_json(payload) => put_element(out, "pre", text),
        _ => {
            let what = format!("[{}, {} bytes]", content_type.essence(), payload.len());
            put_element(out, "p", &what);
        }
    }
    out.extend_from_slice(b"</article>");
}

fn put_element(out: &mut Vec<u8>, element: &str, text: &str) {
    put_plain(out, format_args!("<{element}>"));
    put_escaped(out, text);
    put_plain(out, format_args!("</{element}>"));
}

/// Appends a gap.
pub fn put_gap(out: &mut Vec<u8>, topic: &TopicName, gap: &Gap) {
    let Gap {
        reason,
        from,
        to,
        missed,
    } = gap;
    out.extend_from_slice(b"<aside class=\"fanfare-gap\"");
    put_attribute(out, "data-topic", topic.as_str());
    put_attribute(out, "data-reason", &Reason::from(*reason).to_string());
    put_plain(out, format_args!(" data-from=\"{from}\" data-to=\"{to}\""));
    match missed {
        _ if *reason == GapReason::Deleted => {
            out.extend_from_slice(b" data-missed=\"1\">Message deleted");
        }
        Some(1) => out.extend_from_slice(b" data-missed=\"1\">1 message left out"),
        Some(n) => put_plain(
            out,
            format_args!(" data-missed=\"{n}\">{n} messages left out"),
        ),
        None => out.extend_from_slice(b">Messages left out"),
    }
    out.extend_from_slice(b"</aside>");
}

/// Appends an item. `html` is the rule of its topic.
pub fn put_item(out: &mut Vec<u8>, item: &Item, html: Html) {
    match item {
        Item::Message(topic, message) => put_message(out, topic, message, html),
        Item::Gap(topic, gap) => put_gap(out, topic, gap),
    }
}

/// Appends the element that polls `url` and is replaced by each response, together with `inside`.
/// With `wait`, the poll is sent immediately, and again if its response is lost.
pub fn put_poller(out: &mut Vec<u8>, url: &str, follow: Duration, wait: Duration, inside: &[u8]) {
    out.extend_from_slice(b"<div class=\"fanfare-poller\"");
    put_attribute(out, "hx-get", url);
    let seconds = follow.as_secs() + wait.as_secs();
    let load = if wait.is_zero() { "" } else { "load, " };
    put_plain(out, format_args!(" hx-trigger=\"{load}every {seconds}s\""));
    out.extend_from_slice(b" hx-swap=\"outerHTML\">");
    out.extend_from_slice(inside);
    out.extend_from_slice(b"</div>");
}

/// Appends a refusal.
pub fn put_error(out: &mut Vec<u8>, refusal: &Refusal) {
    let advice = refusal.code.advice(refusal.outcome);
    out.extend_from_slice(b"<aside class=\"fanfare-error\"");
    put_attribute(out, "data-code", refusal.wire_code().as_str());
    put_attribute(out, "data-advice", advice.as_str());
    out.push(b'>');
    put_escaped(out, &refusal.detail);
    out.extend_from_slice(b"</aside>");
}

#[cfg(test)]
mod tests;
