//! The JSON body of a response to `GET /v1/history`.

use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::seek::BackwardPage;

use crate::json::server_frame::read_items;
use crate::json::{
    Malformed, Members, Received, put_list, put_message, put_number, put_string, put_string_field,
};

/// Appends the body of the response.
pub fn put_body(out: &mut Vec<u8>, topic: &TopicName, page: &BackwardPage) {
    out.extend_from_slice(b"{\"topic\":");
    put_string(out, topic.as_str());
    put_list(out, "items", &page.messages, |out, message| {
        put_message(out, topic, message, None);
    });
    put_number(out, "more", page.more);
    put_string_field(out, "before", &page.before.to_string());
    out.push(b'}');
}

/// The body of the response, as a client received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryBody {
    /// The newest first.
    pub items: Vec<Received>,
    pub more: bool,
    pub before: Position,
}

impl HistoryBody {
    /// Reads the body of a response with status 200.
    pub fn read(json: &[u8]) -> Result<Self, Malformed> {
        let mut members = Members::read(json).ok_or(Malformed::NotAnObject)?;
        Ok(Self {
            items: read_items(&mut members)?,
            more: members.flag("more")?,
            before: members.need_parsed("before")?,
        })
    }
}
