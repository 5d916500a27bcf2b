//! Conversions for the repair of a group that has lost its majority.

use fanfare_types::id::{NodeId, ReplicaId, ShardId, Term};
use fanfare_types::replica::{At, Copy, Findings, Verdict};

use super::wire::wire;
use super::{Malformed, required};
#[cfg(feature = "node")]
use crate::pb::peer;
use crate::pb::v1 as pb;
use crate::public::{Repair, RepairRequest};

/// The maximum number of nodes that may be named as lost, which is more than any cluster has.
const MAX_LOST: usize = 1_000;

#[cfg(feature = "node")]
wire! {
    Copy = peer::Copy { shard, replica, last, voters, serves }
    At = peer::LogPosition { term, index }
}

/// Validates a repair request for one shard, or for the metadata group if `shard` is `None`.
pub(crate) fn repair_request(
    shard: Option<u32>,
    accept_data_loss: bool,
    lost: Vec<String>,
) -> Result<RepairRequest, Malformed> {
    if lost.len() > MAX_LOST {
        return Err(Malformed::new(
            "lost",
            format!("can have at most {MAX_LOST} nodes"),
        ));
    }
    Ok(RepairRequest {
        shard: shard.map(ShardId),
        accept_data_loss,
        lost,
    })
}

impl From<Repair> for pb::RepairResponse {
    fn from(Repair { findings, done }: Repair) -> Self {
        let Findings {
            copies,
            voters,
            silent,
            verdict,
        } = findings;
        let copy = |(node, copy): (NodeId, Copy)| pb::GroupCopy {
            node: node.0,
            replica: copy.replica.0,
            term: copy.last.map_or(0, |at| at.term.0),
            index: copy.last.map_or(0, |at| at.index),
        };
        let ready = |replica| Self {
            replica,
            ..Default::default()
        };
        let (verdict, node, rest) = match verdict {
            Verdict::Serves { node } => (pb::RepairVerdict::Serves, Some(node), ready(0)),
            Verdict::Majority { .. } => (pb::RepairVerdict::Majority, None, ready(0)),
            Verdict::MayComeBack => (pb::RepairVerdict::MayComeBack, None, ready(0)),
            Verdict::NoCopy => (pb::RepairVerdict::NoCopy, None, ready(0)),
            Verdict::Ready { node, replica } => {
                (pb::RepairVerdict::Ready, Some(node), ready(replica.0))
            }
        };
        Self {
            copies: copies.into_iter().map(copy).collect(),
            voters: u32::try_from(voters).unwrap_or(u32::MAX),
            silent: silent.into_iter().map(|id| id.0).collect(),
            verdict: verdict.into(),
            node: node.map(|id| id.0),
            done,
            ..rest
        }
    }
}

/// Decodes the response to a repair request for this group.
pub(crate) fn repair(raw: pb::RepairResponse, shard: Option<ShardId>) -> Result<Repair, Malformed> {
    let kind = raw.verdict();
    let pb::RepairResponse {
        copies,
        voters,
        silent,
        verdict: _,
        node,
        replica,
        done,
    } = raw;
    let node = || required(node.map(NodeId), "node");
    let verdict = match kind {
        pb::RepairVerdict::Unspecified => return Err(Malformed::unknown("verdict")),
        pb::RepairVerdict::Serves => Verdict::Serves { node: node()? },
        pb::RepairVerdict::Majority => Verdict::Majority {
            reachable: copies.len(),
        },
        pb::RepairVerdict::MayComeBack => Verdict::MayComeBack,
        pb::RepairVerdict::NoCopy => Verdict::NoCopy,
        pb::RepairVerdict::Ready => Verdict::Ready {
            node: node()?,
            replica: ReplicaId(replica),
        },
    };
    let copy = |copy: pb::GroupCopy| {
        let pb::GroupCopy {
            node,
            replica,
            term,
            index,
        } = copy;
        let term = Term(term);
        let copy = Copy {
            shard,
            replica: ReplicaId(replica),
            last: Some(At { term, index }),
            voters: Vec::new(),
            serves: false,
        };
        (NodeId(node), copy)
    };
    let findings = Findings {
        copies: copies.into_iter().map(copy).collect(),
        voters: usize::try_from(voters).unwrap_or(usize::MAX),
        silent: silent.into_iter().map(NodeId).collect(),
        verdict,
    };
    Ok(Repair { findings, done })
}
