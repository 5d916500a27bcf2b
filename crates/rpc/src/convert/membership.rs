//! Conversions for the calls between members of a cluster.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{Generation, NodeId};
use fanfare_core::repair::Copies;
use fanfare_core::view::{Command, Outcome, View};

use super::wire::{Required, Wire, wire, wire_inner, wire_oneof};
use super::{Malformed, required};
use crate::members::{
    Adopt, AdoptError, CallError, Envelope, Heartbeat, JoinError, Known, NodeInfo, ProposeError,
    Stage,
};
use crate::pb::peer as pb;
use crate::pb::peer::{
    adopt_answer, call_error, copies_answer, heartbeat_answer, identify_answer, join_answer,
    propose_answer, view_answer,
};
use crate::pb::stored;

wire! {
    Envelope = pb::Envelope { cluster, to, from, generation }
    Known = pb::card::Known { node, generation, disk, store, state, alive, renewals }
    NodeInfo as { name, cluster_name, zone, addresses, level, history_disk, stage: member, you }
        = pb::Card { name, cluster_name, zone, addresses, level, history_disk, member, you }
    Adopt = pb::AdoptRequest { cluster, node, disk, view }
    Copies = pb::Copies { copies, damaged }

    CallError as error = pb::CallError { error in Required }
    Result<NodeInfo, CallError> as result = pb::IdentifyAnswer { result in Required }
    Result<Heartbeat, CallError> as result = pb::HeartbeatAnswer { result in Required }
    Result<Copies, CallError> as result = pb::CopiesAnswer { result in Required }
    Result<Arc<View>, CallError> as result = pb::ViewAnswer { result in Required }
    Result<(), AdoptError> as result = pb::AdoptAnswer { result in Required }
    Result<NodeId, JoinError> as result = pb::JoinAnswer { result in Required }
    Result<Outcome, ProposeError> as result = pb::ProposeAnswer { result in Required }
}

wire_inner! { required: View = stored::View }

wire_oneof! {
    CallError = call_error::Error {
        fields { not_for_me: NotForMe { cluster, node } }
        values { Unreachable = Unreachable }
        rows {
            old_generation: OldGeneration { known } = OldGeneration(known) [known]
            no_answer: NoAnswer {} = NoAnswer(call_error::Empty {}) []
        }
    }
    Result<NodeInfo, CallError> = identify_answer::Result { values { Ok = Card, Err = Error } }
    Result<Heartbeat, CallError> = heartbeat_answer::Result { values { Ok = Beat, Err = Error } }
    Result<Copies, CallError> = copies_answer::Result { values { Ok = Copies, Err = Error } }
    Result<Arc<View>, CallError> = view_answer::Result { values { Ok = View, Err = Error } }
    Result<(), AdoptError> = adopt_answer::Result {
        rows {
            done: Ok(()) = Done(adopt_answer::Done {}) []
            member: Err(AdoptError::Member { cluster, node }) = Member(adopt_answer::Member { cluster, node }) [cluster, node]
            not_in_view: Err(AdoptError::NotInView) = NotInView(adopt_answer::Done {}) []
            disk: Err(AdoptError::Disk(why)) = Disk(why) [why]
            call: Err(AdoptError::Call(error)) = Call(error) [error]
        }
    }
    Result<NodeId, JoinError> = join_answer::Result {
        rows {
            node: Ok(node) = Node(node) [node]
            refused: Err(JoinError::Refused(refusal)) = Refused(refusal) [refusal]
            closed: Err(JoinError::Closed) = Closed(join_answer::Empty {}) []
            later: Err(JoinError::Later(why)) = Later(why) [why]
            call: Err(JoinError::Call(error)) = Call(error) [error]
        }
    }
    Result<Outcome, ProposeError> = propose_answer::Result {
        rows {
            done: Ok(Outcome::Done { version }) = Done(propose_answer::Done { version }) [version]
            added: Ok(Outcome::Added { version, node, replica })
                = Added(propose_answer::Added { version, node, replica }) [version, node, replica]
            refused: Ok(Outcome::Refused(refusal)) = Refused(refusal) [refusal]
            not_leader: Err(ProposeError::NotLeader { leader }) = NotLeader(propose_answer::NotLeader { leader }) [leader]
            no_quorum: Err(ProposeError::NoQuorum) = NoQuorum(propose_answer::Empty {}) []
            not_for_me: Err(ProposeError::NotForMe) = NotForMe(propose_answer::Empty {}) []
            unreachable: Err(ProposeError::Unreachable(why)) = Unreachable(why) [why]
            unknown: Err(ProposeError::Unknown) = Unknown(propose_answer::Empty {}) []
        }
    }
}

impl Wire<stored::View> for Arc<View> {
    fn to_wire(&self) -> stored::View {
        (**self).to_wire()
    }

    fn from_wire(raw: stored::View) -> Result<Self, Malformed> {
        View::from_wire(raw).map(Self::new)
    }
}

/// The node's membership, which is absent for an empty node.
impl Wire<Option<pb::card::Member>> for Stage {
    fn to_wire(&self) -> Option<pb::card::Member> {
        match self {
            Self::Empty => None,
            Self::Member {
                cluster,
                node,
                generation,
                view,
            } => Some(pb::card::Member {
                cluster: cluster.to_wire(),
                node: node.0,
                generation: generation.0,
                view: *view,
            }),
        }
    }

    fn from_wire(raw: Option<pb::card::Member>) -> Result<Self, Malformed> {
        Ok(match raw {
            None => Self::Empty,
            Some(pb::card::Member {
                cluster,
                node,
                generation,
                view,
            }) => Self::Member {
                cluster: Wire::from_field(cluster, "cluster")?,
                node: NodeId(node),
                generation: Generation(generation),
                view,
            },
        })
    }
}

/// Encodes a proposal to the metadata group.
pub(crate) fn propose_to_pb(
    envelope: Envelope,
    command: &Command,
    within: Duration,
) -> pb::ProposeRequest {
    pb::ProposeRequest {
        envelope: Some(envelope.into()),
        command: Some(command.into()),
        within_ms: u32::try_from(within.as_millis()).unwrap_or(u32::MAX),
    }
}

/// Decodes a proposal to the metadata group.
pub(crate) fn propose(raw: pb::ProposeRequest) -> Result<(Envelope, Command, Duration), Malformed> {
    let pb::ProposeRequest {
        envelope,
        command,
        within_ms,
    } = raw;
    Ok((
        Wire::from_field(required(envelope, "envelope")?, "envelope")?,
        required(command, "command")?.try_into()?,
        Duration::from_millis(within_ms.into()),
    ))
}

#[cfg(test)]
mod tests;
