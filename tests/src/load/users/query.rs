//! Queries the members of a topic over HTTP or gRPC.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use fanfare_checker::{Named, Roll};
use fanfare_workload::members;

use super::connection::Refused;
use crate::wire::grpc::pb::presence_client::PresenceClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;
use crate::wire::session::Node;

/// The maximum number of members in a response.
const LIMIT: u32 = 1_000;

/// The transport of a member query.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QueryTransport {
    Http,
    Grpc,
}

/// The members of a topic.
pub(crate) struct MemberList {
    pub(super) roll: Roll,
    pub(super) more: bool,
}

impl MemberList {
    pub(crate) fn ids(&self) -> BTreeSet<String> {
        self.roll.members.iter().map(|one| one.id.clone()).collect()
    }
}

/// Queries a node for the members of a topic.
pub(crate) async fn query_members(
    way: QueryTransport,
    node: &Node,
    topic: &str,
) -> Result<MemberList> {
    if matches!(way, QueryTransport::Grpc) {
        return query_grpc(node, topic).await;
    }
    let url = format!("/v1/members?topic={topic}&limit={LIMIT}");
    let answer = http::get(&node.edge, &url).await?;
    let json = answer.json()?;
    ensure!(answer.status.is_success(), Refused::of_json(&json));
    Ok(MemberList {
        roll: members::parse(&json)?,
        more: json["more"] == true,
    })
}

async fn query_grpc(node: &Node, topic: &str) -> Result<MemberList> {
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
    Ok(MemberList {
        roll,
        more: answer.more,
    })
}
