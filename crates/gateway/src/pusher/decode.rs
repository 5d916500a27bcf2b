//! Decodes the frames of clients, and the signed data in them.

use fanfare_core::gap::Since;
use fanfare_core::position::Position;
use fanfare_core::presence::{Member, MemberData, MemberId};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::presence::member_info;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::json::{Text, object};
use super::socket_id::SocketId;
use crate::problem::invalid;

const MAX_PREVIOUS_SOCKETS: usize = 8;

pub(super) enum Request {
    Ping,
    Pong,
    Subscribe(Subscribe),
    Unsubscribe(Unsubscribe),
    SignIn(SignIn),
    ClientEvent(ClientFrame),
}

#[derive(Deserialize)]
pub(super) struct ClientFrame {
    pub(super) event: String,
    pub(super) channel: Option<String>,
    #[serde(default = "Text::empty_object")]
    pub(super) data: Text,
}

#[derive(Deserialize)]
pub(super) struct Subscribe {
    pub(super) channel: String,
    pub(super) auth: Option<String>,
    channel_data: Option<Text>,
    fanfare: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
pub(super) struct Unsubscribe {
    pub(super) channel: String,
}

#[derive(Deserialize)]
pub(super) struct SignIn {
    pub(super) auth: Option<String>,
    #[serde(default = "Text::empty_object")]
    pub(super) user_data: Text,
}

/// What the resume plugin adds to a subscription.
pub(super) struct Resume {
    pub(super) from: Option<Position>,
    pub(super) previous_sockets: Box<[SocketId]>,
}

pub(super) struct UserData {
    pub(super) id: MemberId,
    /// An error here matters only if the user joins a presence channel with this data.
    pub(super) info: Result<Option<MemberData>, Refusal>,
    pub(super) watchlist: Vec<MemberId>,
}

impl Request {
    pub(super) fn decode(message: &[u8]) -> Result<Self, Refusal> {
        let frame: ClientFrame = object(message, "a message")?;
        let data = frame.data.0.as_bytes();
        match frame.event.as_str() {
            "pusher:ping" => Ok(Self::Ping),
            "pusher:pong" => Ok(Self::Pong),
            "pusher:subscribe" => object(data, "`data`").map(Self::Subscribe),
            "pusher:unsubscribe" => object(data, "`data`").map(Self::Unsubscribe),
            "pusher:signin" => object(data, "`data`").map(Self::SignIn),
            _ => Ok(Self::ClientEvent(frame)),
        }
    }
}

impl Subscribe {
    /// Returns the data as it was signed. The server SDKs do not sign empty data.
    pub(super) fn channel_data(&self) -> Option<&str> {
        Some(self.channel_data.as_ref()?.0.as_str()).filter(|data| !data.is_empty())
    }

    pub(super) fn resume(&self) -> Result<Option<Resume>, Refusal> {
        #[derive(Deserialize)]
        struct Fields {
            from: Option<String>,
            was: Option<Vec<String>>,
        }
        let Some(json) = &self.fanfare else {
            return Ok(None);
        };
        let Fields { from, was } = object(json.get().as_bytes(), "`fanfare`")?;
        let position = |text: String| {
            let position = text.parse().ok().and_then(Since::position);
            position.ok_or_else(|| invalid("`fanfare.from` must be a position, such as 7-42"))
        };
        let latest = was.iter().flatten().rev().take(MAX_PREVIOUS_SOCKETS);
        Ok(Some(Resume {
            from: from.map(position).transpose()?,
            previous_sockets: latest.filter_map(|id| SocketId::parse(id)).collect(),
        }))
    }
}

/// Decodes the `channel_data` of a presence channel.
pub(super) fn member(json: &str) -> Result<Member, Refusal> {
    #[derive(Deserialize)]
    struct Fields<'a> {
        #[serde(borrow)]
        user_id: &'a RawValue,
        user_info: Option<&'a RawValue>,
    }
    let fields: Fields<'_> = object(json.as_bytes(), "`channel_data`")?;
    Ok(Member {
        id: user_id(fields.user_id)?,
        data: user_info(fields.user_info)?,
    })
}

pub(super) fn user_data(json: &str) -> Result<UserData, Refusal> {
    #[derive(Deserialize)]
    struct Fields<'a> {
        #[serde(borrow)]
        id: &'a RawValue,
        user_info: Option<&'a RawValue>,
        watchlist: Option<Vec<&'a RawValue>>,
    }
    let fields: Fields<'_> = object(json.as_bytes(), "`user_data`")?;
    let watched = fields.watchlist.into_iter().flatten();
    Ok(UserData {
        id: user_id(fields.id)?,
        info: user_info(fields.user_info),
        // A user with an invalid id can never be online.
        watchlist: watched.filter_map(|id| user_id(id).ok()).collect(),
    })
}

fn user_id(json: &RawValue) -> Result<MemberId, Refusal> {
    let json = json.get();
    let text = match json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        true => Some(json.to_owned()),
        false => serde_json::from_str(json).ok(),
    };
    let why =
        "a user id must be a number, or a string of 1 to 128 bytes without control characters";
    text.and_then(|text| text.parse().ok())
        .ok_or_else(|| invalid(why))
}

fn user_info(json: Option<&RawValue>) -> Result<Option<MemberData>, Refusal> {
    let data = json.map(|json| member_info(json.get())).transpose();
    data.map_err(|why| invalid(format!("`user_info` is not valid: {}", why.detail)))
}

#[cfg(test)]
mod tests;
