//! Converts between Pusher events and the messages of a topic.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fanfare_core::long_tag;
use fanfare_core::message::{BadField, Content, ContentType, EventName, Meta, Tags};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::json::is_json;

use super::socket_id::SocketId;
use crate::problem::invalid;

pub(super) const CLIENT_PREFIX: &str = "client-";
const MAX_NAME: usize = 200;
/// The name of a message that has none.
const UNNAMED: &str = "message";
/// Holds a name that is not a valid [`EventName`].
const NAME_TAG: &str = "pusher.event";
const EXCLUDED_TAG: &str = "pusher.socket";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Event<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) data: Cow<'a, str>,
    /// The connection that must not receive the event.
    pub(super) excluded: Option<SocketId>,
}

impl<'a> Event<'a> {
    /// Returns `None` for a message that is not for Pusher clients: the notice of a deletion, or a
    /// native message that they would take for a frame of the protocol.
    pub(super) fn of(content: &'a Content) -> Option<Self> {
        let Meta { event, tags, .. } = &*content.meta;
        let name = match event.as_ref().map(EventName::as_str) {
            Some(EventName::DELETED) => return None,
            Some(name) => name.into(),
            None => long_tag::join(tags, NAME_TAG).unwrap_or(UNNAMED.into()),
        };
        let data = match str::from_utf8(&content.payload) {
            Ok(text) => text.into(),
            Err(_) => STANDARD.encode(&content.payload).into(),
        };
        let excluded = tags.iter().find(|(key, _)| *key == EXCLUDED_TAG);
        let excluded = excluded.and_then(|(_, id)| SocketId::parse(id));
        (!is_reserved(&name)).then_some(Self {
            name,
            data,
            excluded,
        })
    }

    /// Returns true if the resume plugin advances its position for this event.
    pub(super) fn is_counted(&self) -> bool {
        !self.name.starts_with(CLIENT_PREFIX)
    }

    /// Checks the name of an event from a backend or a client.
    pub(super) fn check(&self) -> Result<(), Refusal> {
        if !(1..=MAX_NAME).contains(&self.name.chars().count()) {
            return Err(invalid(format!(
                "an event name must have 1 to {MAX_NAME} characters"
            )));
        }
        if is_reserved(&self.name) {
            return Err(invalid(
                "an event name must not begin with `pusher:` or `pusher_internal:`",
            ));
        }
        Ok(())
    }

    pub(super) fn into_content(self) -> Result<Content, Refusal> {
        self.check()?;
        let meta = self.meta().map_err(|why| invalid(why.to_string()))?;
        Ok(Content {
            payload: self.data.into_owned().into(),
            meta: Arc::new(meta),
        })
    }

    fn meta(&self) -> Result<Meta, BadField> {
        let event = self.name.parse().ok();
        let mut tags = Vec::from_iter(
            self.excluded
                .map(|id| (EXCLUDED_TAG.to_owned(), id.to_string())),
        );
        if event.is_none() && self.name != UNNAMED {
            tags.extend(long_tag::split(NAME_TAG, &self.name));
        }
        let content_type = match is_json(self.data.as_bytes()) {
            true => ContentType::JSON,
            false => ContentType::TEXT,
        };
        Ok(Meta {
            content_type: content_type.parse()?,
            event,
            tags: Tags::new(tags)?,
        })
    }
}

fn is_reserved(name: &str) -> bool {
    name.starts_with("pusher:") || name.starts_with("pusher_internal:")
}

#[cfg(test)]
mod tests;
