//! Parses member lists, changes and query responses for the checker, without the product's decoder.

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_checker::{Event, Named, Roll};
use fanfare_client::{EventName, Message};
use serde_json::Value;

use crate::event_log::checker_position;

/// The prefix of member topics.
pub const PREFIX: &str = "$members.";

/// Converts a message of `$members.T` into an event. `time` is when the leader wrote it.
pub(crate) fn event(session: &str, topic: &str, message: &Message, time: u64) -> Result<Event> {
    let roll = parse(&serde_json::from_slice(&message.content.payload)?)?;
    let (session, topic) = (session.to_owned(), topic.to_owned());
    let position = checker_position(message.position);
    match message.content.meta.event.as_ref().map(EventName::as_str) {
        Some("$members") => Ok(Event::Members {
            session,
            topic,
            position,
            time,
            roll,
        }),
        Some("$change") => Ok(Event::Change {
            session,
            topic,
            position,
            time,
            roll,
        }),
        other => bail!("neither a list nor a change: {other:?}"),
    }
}

/// Parses the JSON of a list, a change or a query response.
pub fn parse(json: &Value) -> Result<Roll> {
    let rows = |name: &str| json[name].as_array().into_iter().flatten();
    let id = |id: &Value| Ok(id.as_str().context("an id is not a string")?.to_owned());
    let named = |name: &str| {
        let one = |member: &Value| {
            let data = member.get("data").map(Value::to_string);
            id(&member["id"]).map(|id| Named { id, data })
        };
        rows(name).map(one).collect::<Result<Vec<_>>>()
    };
    let count = json["count"].as_u64();
    let settling = json["settling"] == true;
    ensure!(count.is_none() == settling, "`count` or `settling`: {json}");
    Ok(Roll {
        count,
        guests: json["guests"].as_u64().unwrap_or(0),
        partial: json["partial"] == true,
        members: named("members")?,
        joined: named("joined")?,
        updated: named("updated")?,
        left: rows("left").map(id).collect::<Result<_>>()?,
    })
}
