//! An update, as a publisher sends it and as it is stored.
//!
//! The stored payload has a `name: value` line for each field, an empty line, and the data. Unlike
//! JSON, this does not enlarge the data, and unlike tags, it has room for many topics.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use fanfare_core::code::Code;
use fanfare_core::message::{Content, Meta};
use fanfare_core::receipt::Refusal;

use super::form::{check_identifier, fields};
use super::log::TOPIC;
use super::{EARLIEST, Version};
use crate::problem::invalid;

/// The type of subscription events in version 1.0.
pub(super) const HUB_EVENT: &str = "mercure";
const MAX_TOPICS: usize = 1_000;

pub(super) static META: LazyLock<Arc<Meta>> = LazyLock::new(|| {
    Arc::new(Meta {
        content_type: "text/x-mercure-update".parse().expect("the type is valid"),
        ..Meta::default()
    })
});

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Update<'a> {
    pub(super) topics: Vec<Cow<'a, str>>,
    pub(super) private: bool,
    pub(super) id: Option<Cow<'a, str>>,
    pub(super) event: Option<Cow<'a, str>>,
    pub(super) retry: Option<Cow<'a, str>>,
    pub(super) data: Cow<'a, str>,
}

impl<'a> Update<'a> {
    pub(super) fn from_form(form: &'a [u8], version: Version) -> Result<Self, Refusal> {
        let (mut update, mut data) = (Self::default(), None);
        for field in fields(form) {
            match &*field.name {
                "topic" if update.topics.len() == MAX_TOPICS => {
                    let why = format!("an update can have at most {MAX_TOPICS} topics");
                    return Err(Refusal::new(Code::PayloadTooLarge, why).field("topic"));
                }
                "topic" => update.topics.push(field.text()?),
                "private" => update.private = true,
                "id" => field.store(&mut update.id)?,
                "type" => field.store(&mut update.event)?,
                "retry" => field.store(&mut update.retry)?,
                "data" => field.store(&mut data)?,
                _ => {}
            }
        }
        update.data = data.unwrap_or_default();
        update.check(version)?;
        if update.event.as_deref() == Some(HUB_EVENT) {
            return Err(invalid("the type `mercure` is reserved for the hub").field("type"));
        }
        Ok(update)
    }

    /// Returns `None` for a message that is not a valid update, such as that of a native publisher.
    pub(super) fn decode(content: &'a Content) -> Option<Self> {
        if content.meta.content_type != META.content_type {
            return None;
        }
        let (head, data) = str::from_utf8(&content.payload).ok()?.split_once("\n\n")?;
        let mut update = Self {
            data: data.into(),
            ..Self::default()
        };
        for line in head.split('\n') {
            match line.split_once(": ")? {
                ("topic", topic) => update.topics.push(topic.into()),
                ("private", _) => update.private = true,
                ("id", id) => update.id = Some(id.into()),
                ("type", event) => update.event = Some(event.into()),
                ("retry", retry) => update.retry = Some(retry.into()),
                _ => {}
            }
        }
        update.check(Version::V0).is_ok().then_some(update)
    }

    /// Returns the stored form, which may have `max` bytes.
    pub(super) fn encode(&self, max: usize) -> Result<Content, Refusal> {
        let lines = self
            .head()
            .flat_map(|(name, value)| [name, ": ", value, "\n"]);
        let payload = Vec::from_iter(lines.chain(["\n", &self.data])).concat();
        let size = payload.len();
        if size > max {
            let why = format!(
                "an update can have at most {max} bytes with all its fields, but this has {size}: \
                 see the rule `max_payload` of {TOPIC}"
            );
            return Err(Refusal::new(Code::PayloadTooLarge, why));
        }
        Ok(Content {
            payload: payload.into(),
            meta: META.clone(),
        })
    }

    /// Returns all fields except the data.
    fn head(&self) -> impl Iterator<Item = (&str, &str)> {
        let optional = [
            ("private", self.private.then_some("on")),
            ("id", self.id.as_deref()),
            ("type", self.event.as_deref()),
            ("retry", self.retry.as_deref()),
        ];
        let present = optional
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        self.topics
            .iter()
            .map(|topic| ("topic", &**topic))
            .chain(present)
    }

    fn check(&self, version: Version) -> Result<(), Refusal> {
        if self.topics.is_empty() {
            let why =
                "the body must be application/x-www-form-urlencoded, with at least one `topic`";
            return Err(invalid(why).field("topic"));
        }
        for (name, value) in self.head() {
            check_identifier(name, value, version)?;
            let why = match name {
                _ if value.is_empty() => "must not be empty",
                "topic" if value == "*" && version == Version::V1 => "must not be `*`",
                "id" if value.trim_ascii().starts_with('#') || value.trim_ascii() == EARLIEST => {
                    "must not begin with `#` or be `earliest`"
                }
                "type" if value.starts_with('$') => "must not begin with `$`",
                "retry" if !value.bytes().all(|byte| byte.is_ascii_digit()) => {
                    "must be a whole number of milliseconds"
                }
                _ => continue,
            };
            return Err(invalid(format!("`{name}` {why}")).field(name));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
