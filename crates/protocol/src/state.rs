//! The JSON body of a response to `GET /v1/state`.

use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::state::State;

use crate::json::server_frame::read_items;
use crate::json::{
    Malformed, Members, Received, put_list, put_message, put_string, put_string_field,
};

/// Appends the body of the response. `cursor` is that of the topic at the state's head.
pub fn put_body(out: &mut Vec<u8>, topic: &TopicName, state: &State, cursor: &str) {
    out.extend_from_slice(b"{\"topic\":");
    put_string(out, topic.as_str());
    put_string_field(out, "head", &state.resumed.head.to_string());
    put_string_field(out, "cursor", cursor);
    put_list(out, "items", &state.values, |out, message| {
        put_message(out, topic, message, None);
    });
    out.push(b'}');
}

/// The body of the response, as a client received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateBody {
    pub head: Position,
    pub cursor: String,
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
            items: read_items(&mut members)?,
        })
    }
}
