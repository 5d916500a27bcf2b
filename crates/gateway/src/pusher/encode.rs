//! Encodes the server's events as whole WebSocket frames.

use std::collections::BTreeMap;

use bytes::Bytes;
use fanfare_core::gap::Gap;
use fanfare_core::position::Position;
use fanfare_core::presence::{Member, MemberId};
use fanfare_core::receipt::Refusal;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::channel::Channel;
use super::errors::{close_code, status};
use super::event::Event;
use super::socket_id::SocketId;
use super::user_id::{IdFormat, UserId};
use crate::cluster::Members;
use crate::encoded::gap_record;
use crate::socket::{put_close, put_text};

/// The seconds of silence after which a client sends `pusher:ping`.
const ACTIVITY_TIMEOUT: u32 = 30;

/// `data` is a string, except in errors, where the Swift SDK requires an object.
#[derive(Serialize)]
struct Frame<'a, D> {
    event: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    channel: Option<&'a str>,
    data: D,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_id: Option<UserId<'a>>,
}

impl<D: Serialize> Frame<'_, D> {
    fn put(&self, out: &mut Vec<u8>) {
        put_text(out, |out| {
            serde_json::to_writer(out, self).expect("all keys are strings")
        });
    }
}

fn frame(event: &str, channel: Option<&str>, data: impl Serialize) -> Bytes {
    let (mut out, user_id) = (Vec::with_capacity(128), None);
    Frame {
        event,
        channel,
        data,
        user_id,
    }
    .put(&mut out);
    out.into()
}

/// Returns a frame whose `data` is a string of JSON.
fn notice(event: &str, channel: Option<&Channel>, data: impl Serialize) -> Bytes {
    let data = serde_json::to_string(&data).expect("all keys are strings");
    frame(event, channel.map(Channel::name).as_deref(), data)
}

/// Appends an application's event. `user_id` is the member that sent it.
pub(super) fn put_event(
    out: &mut Vec<u8>,
    channel: &str,
    event: &Event<'_>,
    user_id: Option<UserId<'_>>,
) {
    let frame = Frame {
        event: &event.name,
        channel: Some(channel),
        data: &event.data,
        user_id,
    };
    frame.put(out);
}

pub(super) fn established(socket: SocketId) -> Bytes {
    let data = json!({"socket_id": socket.to_string(), "activity_timeout": ACTIVITY_TIMEOUT});
    notice("pusher:connection_established", None, data)
}

pub(super) fn pong() -> Bytes {
    notice("pusher:pong", None, json!({}))
}

pub(super) fn error(code: Option<u16>, message: &str) -> Bytes {
    frame(
        "pusher:error",
        None,
        json!({"message": message, "code": code}),
    )
}

/// Returns an error and a Close frame, both with `code`.
pub(super) fn rejection(code: u16, message: &str) -> Vec<u8> {
    let mut out = error(Some(code), message).into();
    put_close(&mut out, code, message);
    out
}

pub(super) fn put_refusal(out: &mut Vec<u8>, why: &Refusal) {
    out.extend(rejection(close_code(why.code), &why.detail));
}

pub(super) fn subscription_error(channel: &str, why: &Refusal) -> Bytes {
    let data = json!({"type": "AuthError", "error": why.detail, "status": status(why).as_u16()});
    frame("pusher:subscription_error", Some(channel), data)
}

pub(super) fn succeeded(channel: &Channel, members: Option<&Members>, format: IdFormat) -> Bytes {
    #[derive(Serialize)]
    struct Presence<'a> {
        count: u64,
        ids: Vec<UserId<'a>>,
        hash: BTreeMap<&'a str, Option<&'a RawValue>>,
    }
    let presence = members.map(|Members { members, count, .. }| {
        let hash = BTreeMap::from_iter(members.iter().map(|one| (one.id.as_str(), info(one))));
        let (count, ids) = (
            *count,
            hash.keys().copied().map(|id| format.apply(id)).collect(),
        );
        ("presence", Presence { count, ids, hash })
    });
    notice(
        "pusher_internal:subscription_succeeded",
        Some(channel),
        BTreeMap::from_iter(presence),
    )
}

pub(super) fn member_changes(
    channel: &Channel,
    joined: &[Member],
    left: &[Member],
    format: IdFormat,
) -> Bytes {
    #[derive(Serialize)]
    struct Added<'a> {
        user_id: UserId<'a>,
        user_info: Option<&'a RawValue>,
    }
    let removed = left.iter().map(|member| {
        let data = json!({"user_id": format.apply(member.id.as_str())});
        notice("pusher_internal:member_removed", Some(channel), data)
    });
    let added = joined.iter().map(|member| {
        let data = Added {
            user_id: format.apply(member.id.as_str()),
            user_info: info(member),
        };
        notice("pusher_internal:member_added", Some(channel), data)
    });
    Vec::from_iter(removed.chain(added)).concat().into()
}

fn info(member: &Member) -> Option<&RawValue> {
    serde_json::from_str(member.data.as_ref()?.as_str()).ok()
}

pub(super) fn subscription_count(channel: &Channel, count: u64) -> Bytes {
    let data = json!({"subscription_count": count});
    notice("pusher_internal:subscription_count", Some(channel), data)
}

pub(super) fn cache_miss(channel: &Channel) -> Bytes {
    notice("pusher:cache_miss", Some(channel), json!({}))
}

pub(super) fn position(channel: &Channel, at: Position) -> Bytes {
    let data = json!({"position": at.to_string()});
    notice("pusher_internal:position", Some(channel), data)
}

pub(super) fn gap(channel: &Channel, gap: &Gap) -> Bytes {
    let record = gap_record(channel.topic(), &channel.name(), gap);
    notice("pusher:gap", Some(channel), record)
}

pub(super) fn signed_in(user_data: &str) -> Bytes {
    notice(
        "pusher:signin_success",
        None,
        json!({"user_data": user_data}),
    )
}

/// Reports whether each of these users is online.
pub(super) fn watchlist(users: &[(&MemberId, bool)]) -> Bytes {
    let event = |(name, state)| {
        let matching = users.iter().filter(|(_, is_online)| *is_online == state);
        let ids = Vec::from_iter(matching.map(|(id, _)| id.as_str()));
        (!ids.is_empty()).then(|| json!({"name": name, "user_ids": ids}))
    };
    let events = [("online", true), ("offline", false)]
        .into_iter()
        .filter_map(event);
    let data = json!({"events": Vec::from_iter(events)});
    notice("pusher_internal:watchlist_events", None, data)
}
