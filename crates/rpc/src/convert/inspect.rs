//! Conversions for the requests that one node passes to all others for an operator.

use fanfare_core::activity::TracePage;
use fanfare_core::id::ShardId;

use super::wire::{Required, Wire, wire, wire_oneof};
use super::{Malformed, required};
use crate::inspect::{
    AdapterRequest, AppliedRules, InspectResponse, KnownNode, NodeReport, NodeRequest,
    NodeResponse, ShardCommit,
};
use crate::outbox::OutboxReport;
use crate::pb::peer as pb;
use crate::pb::peer::node_request::{self, Request};
use crate::pb::peer::node_response;

wire! {
    InspectResponse = pb::InspectResponse { response in Required, edges }
    KnownNode = pb::inspect_response::Edge { id, name, alive }
    TracePage = node_response::Trace { events, since_ms, next }
    NodeReport = node_response::Report { counts in Required, not_ready, remarks }
    OutboxReport = node_response::Outbox { term, status in Required }
    AppliedRules = node_response::Rules { shards }
    ShardCommit = node_response::Commit { index, voters }
    NodeResponse as response = pb::NodeResponse { response in Required }
}

wire_oneof! {
    NodeResponse = node_response::Response {
        values {
            Sessions = Sessions, Disconnected = Disconnected, Trace = Trace, Report = Report, Outbox = Outbox, Rules = Rules, Adapter = Adapter, Failed = Failed,
            Commit = Commit, Pinned = Pinned, Chunk = Chunk, PinFailed = PinFailed, Load = Load
        }
        flags { Done }
    }
}

impl Wire<Option<pb::NodeRequest>> for NodeRequest {
    fn to_wire(&self) -> Option<pb::NodeRequest> {
        let request = Some(match self.clone() {
            Self::Sessions(query) => Request::Sessions(query.into()),
            Self::Disconnect(target) => Request::Disconnect(target.into()),
            Self::Trace { subject, after } => {
                Request::Trace(node_request::Trace { subject, after })
            }
            Self::AwaitRules(version) => Request::AwaitRules(version),
            Self::AwaitView(version) => Request::AwaitView(version),
            Self::EraseTrace(subject) => Request::EraseTrace(subject),
            Self::Report => Request::Report(true),
            Self::Outbox => Request::Outbox(true),
            Self::ClaimOutbox {
                held_at,
                from_any_owner,
            } => Request::ClaimOutbox(node_request::ClaimOutbox {
                held_at,
                from_any_owner,
            }),
            Self::ConfirmShard(shard) => Request::ConfirmShard(shard.0),
            Self::Pin(pin) => Request::Pin(pin.into()),
            Self::ReadPin(read) => Request::ReadPin(read.into()),
            Self::ReleasePin(release) => Request::ReleasePin(release.into()),
            Self::Load(load) => Request::Load(load.into()),
            Self::Adapters(requests) => {
                let encode = |AdapterRequest { service, body }| node_request::Adapter {
                    service,
                    body: body.to_string(),
                };
                let requests = requests.into_iter().map(encode).collect();
                Request::Adapters(node_request::Adapters { requests })
            }
        });
        Some(pb::NodeRequest { request })
    }

    fn from_wire(raw: Option<pb::NodeRequest>) -> Result<Self, Malformed> {
        Ok(
            match required(raw.and_then(|raw| raw.request), "request")? {
                Request::Sessions(query) => Self::Sessions(query.try_into()?),
                Request::Disconnect(target) => Self::Disconnect(target.try_into()?),
                Request::Trace(node_request::Trace { subject, after }) => {
                    Self::Trace { subject, after }
                }
                Request::AwaitRules(version) => Self::AwaitRules(version),
                Request::AwaitView(version) => Self::AwaitView(version),
                Request::EraseTrace(subject) => Self::EraseTrace(subject),
                Request::Report(_) => Self::Report,
                Request::Outbox(_) => Self::Outbox,
                Request::ClaimOutbox(node_request::ClaimOutbox {
                    held_at,
                    from_any_owner,
                }) => Self::ClaimOutbox {
                    held_at,
                    from_any_owner,
                },
                Request::ConfirmShard(shard) => Self::ConfirmShard(ShardId(shard)),
                Request::Pin(pin) => Self::Pin(pin.try_into()?),
                Request::ReadPin(read) => Self::ReadPin(read.try_into()?),
                Request::ReleasePin(release) => Self::ReleasePin(release.try_into()?),
                Request::Load(load) => Self::Load(load.try_into()?),
                Request::Adapters(node_request::Adapters { requests }) => {
                    let decode = |node_request::Adapter { service, body }| AdapterRequest {
                        service,
                        body: body.into(),
                    };
                    Self::Adapters(requests.into_iter().map(decode).collect())
                }
            },
        )
    }
}
