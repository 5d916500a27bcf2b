//! The response to `GET /v1/state`: its body as JSON or HTML, and the poll that continues from it.

use fanfare_types::end::EndReason;
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::state::State;

use crate::html;
use crate::json::server_frame::read_items;
use crate::json::{
    Malformed, Members, Received, put_list, put_message, put_plain, put_string, put_string_field,
    put_string_field_if, read_end,
};
use crate::query::put_encoded;

/// Appends the body of the response. `cursor` is that of the topic at the state's head.
pub fn put_body(out: &mut Vec<u8>, topic: &TopicName, state: &State, cursor: &str) {
    out.extend_from_slice(b"{\"topic\":");
    put_string(out, topic.as_str());
    put_string_field(out, "head", &state.resumed.head.to_string());
    put_string_field(out, "cursor", cursor);
    put_string_field_if(out, "end", state.resumed.end.map(EndReason::as_str));
    put_list(out, "items", &state.values, |out, message| {
        put_message(out, topic, message, None);
    });
    out.push(b'}');
}

/// Appends the values as HTML.
pub fn put_html(out: &mut Vec<u8>, topic: &TopicName, state: &State) {
    for message in &state.values {
        html::put_message(out, topic, message, state.resumed.policy.html);
    }
}

/// Returns the URL of the poll for the messages after `cursor`, below the path prefix `base`.
pub fn next_url(base: &str, topic: &TopicName, cursor: &str) -> String {
    let mut out = Vec::new();
    put_plain(&mut out, format_args!("{base}/v1/poll?topic="));
    put_encoded(&mut out, topic.as_str());
    put_plain(&mut out, "&cursor=");
    put_encoded(&mut out, cursor);
    // Everything in it is ASCII.
    String::from_utf8(out).unwrap_or_default()
}

/// The body of the response, as a client received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateBody {
    pub head: Position,
    pub cursor: String,
    pub end: Option<EndReason>,
    /// Messages with `set`, sorted by that name.
    pub items: Vec<Received>,
}

impl StateBody {
    /// Reads the body of a response with status 200.
    pub fn read(json: &[u8]) -> Result<Self, Malformed> {
        let mut members = Members::read(json).ok_or(Malformed::NotAnObject)?;
        Ok(Self {
            head: members.need_parsed("head")?,
            cursor: members.need_text("cursor")?.into(),
            end: read_end(&mut members)?,
            items: read_items(&mut members)?,
        })
    }
}
