//! Converts between clients and the members of a topic.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::presence::Member;
use fanfare_core::receipt::Refusal;
use fanfare_protocol::json::is_json;
use fanfare_protocol::presence::member_info;

use super::codec::Format;
use super::errors::malformed;
use super::info::{self, Visibility};
use super::reply::{ClientInfo, MemberChange, Presence, PresenceStats, PushEvent, Reply};
use crate::cluster::{Changes, MAX_MEMBERS, Members};
use crate::problem::invalid;

/// Begins the id of a member that is a connection. No user's id can, so a native client cannot
/// pose as another user through its member data.
const CONNECTION_PREFIX: char = '$';

/// Returns the member for a client.
pub(super) fn member(
    mut client: ClientInfo,
    member_is_user: bool,
    visibility: Visibility,
) -> Result<Member, Refusal> {
    let connection = std::mem::take(&mut client.client);
    let (id, data) = match member_is_user {
        true => (std::mem::take(&mut client.user), user_data(client)),
        false => (
            format!("{CONNECTION_PREFIX}{connection}"),
            Some(info::store_member(client, visibility)),
        ),
    };
    let too_large = |why: Refusal| {
        invalid(format!(
            "shorten the tokens' `info` for presence: {}",
            why.detail
        ))
    };
    Ok(Member {
        id: id
            .parse()
            .map_err(|why| invalid(malformed("the user", why)))?,
        data: data
            .as_deref()
            .map(member_info)
            .transpose()
            .map_err(too_large)?,
    })
}

/// Native clients share this member, so its data is the plain `conn_info` if that says everything.
fn user_data(client: ClientInfo) -> Option<String> {
    match is_plain(&client) {
        true => (!client.conn_info.is_empty())
            .then(|| String::from_utf8_lossy(&client.conn_info).into()),
        false => Some(info::store(client)),
    }
}

fn is_plain(client: &ClientInfo) -> bool {
    client.chan_info.is_empty() && (client.conn_info.is_empty() || is_json(&client.conn_info))
}

pub(super) fn client_of(member: &Member) -> ClientInfo {
    let (id, data) = (
        member.id.as_str(),
        member.data.as_ref().map_or("", |data| data.as_str()),
    );
    let stored = info::load(data).unwrap_or_default();
    if let Some(connection) = id.strip_prefix(CONNECTION_PREFIX) {
        return ClientInfo {
            client: connection.to_owned(),
            ..stored
        };
    }
    let mut client = ClientInfo {
        user: id.to_owned(),
        client: id.to_owned(),
        ..stored
    };
    if is_plain(&client) {
        client.conn_info = data.to_owned().into();
    }
    client
}

/// Only the data of a connection counts, because a native client can choose its own.
fn visibility(member: &Member) -> Visibility {
    let is_connection = member.id.as_str().starts_with(CONNECTION_PREFIX);
    let data = member.data.as_ref().filter(|_| is_connection);
    data.and_then(|data| serde_json::from_str(data.as_str()).ok())
        .unwrap_or_default()
}

/// The members of a channel.
pub(super) struct Room {
    clients: BTreeMap<String, ClientInfo>,
    /// The members of a very large channel that were not read.
    unlisted: usize,
}

impl Room {
    /// `own` is the caller's member, whose join may not have reached the leader yet.
    pub(super) fn new(list: &Members, own: Option<&Member>) -> Self {
        let members = own.into_iter().chain(&list.members);
        let clients = members
            .filter(|one| !visibility(one).unlisted)
            .map(client_of);
        let clients = BTreeMap::from_iter(clients.map(|one| (one.client.clone(), one)));
        // In a shorter list, the count differs only if members have joined between its pages.
        let unlisted = match list.members.len() as u64 >= MAX_MEMBERS {
            true => (list.count as usize).saturating_sub(clients.len()),
            false => 0,
        };
        Self { clients, unlisted }
    }

    /// Returns all members, if they fit into `max_bytes`.
    pub(super) fn list(self, format: Format, max_bytes: usize) -> Result<Presence, Refusal> {
        let list = Presence {
            presence: self.clients,
        };
        if self.unlisted > 0 || format.size(&list) > max_bytes {
            let why = "this channel has too many members for one reply: use `presence_stats`, or \
                       the pages of /v1/members";
            return Err(Refusal::new(Code::LimitExceeded, why));
        }
        Ok(list)
    }

    pub(super) fn stats(&self) -> PresenceStats {
        let users = BTreeSet::from_iter(self.clients.values().map(|client| &client.user));
        let total = |listed| u32::try_from(listed + self.unlisted).unwrap_or(u32::MAX);
        PresenceStats {
            num_clients: total(self.clients.len()),
            num_users: total(users.len()),
        }
    }
}

/// Returns the `leave` and `join` pushes, which all subscribers of one format share.
pub(super) fn pushes(changes: &Changes, channel: &str, format: Format) -> Bytes {
    let change = |member| MemberChange {
        info: Some(client_of(member)),
    };
    let frames = changes.encoded(format.name(), || {
        let is_announced = |member: &&Member| !visibility(member).unannounced;
        let left = changes.left.iter().filter(is_announced).map(change);
        let joined = changes.joined.iter().filter(is_announced).map(change);
        let mut out = Vec::new();
        for event in left
            .map(PushEvent::Leave)
            .chain(joined.map(PushEvent::Join))
        {
            format.put_frame(&mut out, &Reply::push(channel, event));
        }
        Bytes::from(out)
    });
    Bytes::clone(&frames)
}

#[cfg(test)]
mod tests;
