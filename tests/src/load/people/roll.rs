//! Converts member lists, changes and query responses from the wire format for the checker.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_checker::{Event, Named, Roll};
use serde_json::Value;

use super::connection::Refused;
use crate::load::subscriber::checked;
use crate::wire::grpc::pb::presence_client::PresenceClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;
use crate::wire::seen::{Message, text};
use crate::wire::session::Node;

/// The maximum number of members in a response.
const LIMIT: u32 = 1_000;

/// The transport of a member query.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Way {
    Http,
    Grpc,
}

/// The members of a topic.
pub(crate) struct Answer {
    pub(super) roll: Roll,
    pub(super) more: bool,
}

impl Answer {
    pub(crate) fn ids(&self) -> BTreeSet<String> {
        self.roll.members.iter().map(|one| one.id.clone()).collect()
    }
}

/// Queries a node for the members of a topic.
pub(crate) async fn ask(way: Way, node: &Node, topic: &str) -> Result<Answer> {
    if matches!(way, Way::Grpc) {
        return ask_grpc(node, topic).await;
    }
    let url = format!("/v1/members?topic={topic}&limit={LIMIT}");
    let answer = http::get(&node.edge, &url).await?;
    let json = answer.json()?;
    ensure!(answer.status.is_success(), Refused::of_json(&json));
    Ok(Answer {
        roll: read(&json)?,
        more: json["more"] == true,
    })
}

async fn ask_grpc(node: &Node, topic: &str) -> Result<Answer> {
    let request = pb::ListMembersRequest {
        topic: topic.to_owned(),
        limit: Some(LIMIT),
        ..pb::ListMembersRequest::default()
    };
    let mut client = PresenceClient::new(grpc::channel(&node.grpc).await?);
    let answer = client.list(request).await;
    let answer = answer.map_err(Refused::of_status)?.into_inner();
    let named = |member: pb::Member| Named {
        id: member.id,
        data: Some(member.data).filter(|data| !data.is_empty()),
    };
    let roll = Roll {
        count: answer.count,
        guests: answer.guests.unwrap_or(0),
        partial: answer.partial,
        members: answer.members.into_iter().map(named).collect(),
        ..Roll::default()
    };
    Ok(Answer {
        roll,
        more: answer.more,
    })
}

/// Converts a message of `$members.T` into an event for the checker.
pub(crate) fn observation(session: &str, message: &Message) -> Result<Event> {
    let roll = read(&serde_json::from_slice(&message.payload)?)?;
    let (session, topic) = (session.to_owned(), message.topic.clone());
    let (position, time) = (checked(message.position), message.time);
    Ok(match message.event.as_deref() {
        Some("$members") => Event::Members {
            session,
            topic,
            position,
            time,
            roll,
        },
        Some("$change") => Event::Change {
            session,
            topic,
            position,
            time,
            roll,
        },
        other => bail!("neither a list nor a change: {other:?}"),
    })
}

fn read(json: &Value) -> Result<Roll> {
    let rows = |name: &str| json[name].as_array().into_iter().flatten();
    let named = |name: &str| {
        let one = |member: &Value| {
            let data = member.get("data").map(Value::to_string);
            text(member, "id").map(|id| Named { id, data })
        };
        rows(name).map(one).collect::<Result<Vec<_>>>()
    };
    let left = rows("left").map(|id| id.as_str().map(str::to_owned));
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
        left: left.collect::<Option<_>>().context("`left` has no ids")?,
    })
}
