//! The JSON of protocol section 1: messages, gaps, publishes, frames, acks and problems. It is
//! written directly into bytes, and read member by member.

pub mod ack;
mod charset;
pub mod client_frame;
pub mod draft;
mod fault;
mod item;
mod members;
pub mod note;
pub mod problem;
mod scanner;
pub mod server_frame;
pub mod time;

pub use crate::write::is_json;
pub use charset::utf8;
pub use fault::{explain_bad_ndjson, strip_bom};
pub use item::{Malformed, Reason, Received, ReceivedGap, ReceivedMessage};

pub(crate) use crate::write::{
    put_begin, put_enum_field_if, put_list, put_name, put_number, put_plain, put_string,
    put_string_field, put_string_field_if, put_time,
};
pub(crate) use item::{put_item, put_message, read_end};
pub(crate) use members::{InvalidMember, Members, read_string};
