//! Decodes the bodies of `/events` and `/batch_events`. One invalid event refuses the whole request.

use fanfare_core::message::Content;
use fanfare_core::receipt::Refusal;
use fanfare_protocol::json::strip_bom;
use serde::Deserialize;

use super::channels::Attributes;
use crate::problem::invalid;
use crate::pusher::channel::Channel;
use crate::pusher::event::Event;
use crate::pusher::json::{Text, object};
use crate::pusher::socket_id::SocketId;

/// The limit of an event's channels, and of a batch's events.
const MAX_TRIGGERS: usize = 100;

/// One event for one channel.
pub(in crate::pusher) struct Trigger {
    pub(in crate::pusher) channel: Channel,
    pub(in crate::pusher) content: Content,
    pub(super) info: Option<Attributes>,
}

#[derive(Deserialize)]
struct Fields {
    name: String,
    data: Text,
    channel: Option<String>,
    channels: Option<Vec<String>>,
    socket_id: Option<String>,
    info: Option<String>,
}

pub(in crate::pusher) fn decode(app_id: &str, body: &[u8]) -> Result<Vec<Trigger>, Refusal> {
    object::<Fields>(strip_bom(body), "the body")?.into_triggers(app_id)
}

pub(in crate::pusher) fn decode_batch(app_id: &str, body: &[u8]) -> Result<Vec<Trigger>, Refusal> {
    #[derive(Deserialize)]
    struct Batch {
        batch: Vec<Fields>,
    }
    let Batch { batch } = object(strip_bom(body), "the body")?;
    if batch.len() > MAX_TRIGGERS {
        return Err(invalid(format!(
            "a batch can have at most {MAX_TRIGGERS} events"
        )));
    }
    let decode = |(index, fields): (usize, Fields)| {
        let only = |triggers| match <[Trigger; 1]>::try_from(triggers) {
            Ok([trigger]) => Ok(trigger),
            Err(_) => Err(invalid("an event in a batch must have one `channel`")),
        };
        let trigger = fields.into_triggers(app_id).and_then(only);
        trigger.map_err(|why| Refusal::new(why.code, format!("batch[{index}]: {}", why.detail)))
    };
    batch.into_iter().enumerate().map(decode).collect()
}

impl Fields {
    fn into_triggers(self, app_id: &str) -> Result<Vec<Trigger>, Refusal> {
        let mut names = self.channels.unwrap_or_default();
        names.extend(self.channel);
        if !(1..=MAX_TRIGGERS).contains(&names.len()) {
            return Err(invalid(format!(
                "an event needs `channel`, or 1 to {MAX_TRIGGERS} `channels`"
            )));
        }
        names.sort_unstable();
        names.dedup();
        let socket = self.socket_id.unwrap_or_default();
        if !socket.is_empty() && !SocketId::is_well_formed(&socket) {
            return Err(invalid("`socket_id` must be two numbers, such as 123.456"));
        }
        let event = Event {
            name: self.name.into(),
            data: self.data.0.into(),
            excluded: SocketId::parse(&socket),
        };
        let content = event.into_content()?;
        let info = self
            .info
            .as_deref()
            .filter(|info| !info.is_empty())
            .map(Attributes::parse);
        let trigger = |name: &String| {
            let (channel, content) = (Channel::parse(app_id, name)?, content.clone());
            Ok(Trigger {
                channel,
                content,
                info,
            })
        };
        names.iter().map(trigger).collect()
    }
}
