//! Describes cluster changes for the audit log: the action, its target and its impact.

use fanfare_core::view::View;
use fanfare_edge::Operator;
use fanfare_rpc::public::{ClusterChange, Repair, RepairRequest};
use fanfare_rpc::roster::Target;

use super::changes::find_node;

/// Returns the action, target and impact of a change.
pub(super) fn describe_change(
    view: &View,
    change: &ClusterChange,
) -> (&'static str, String, String) {
    let replicas = |name: &str| match find_node(view, name, "node") {
        Ok(node) => {
            let held = view
                .shards
                .iter()
                .filter(|row| row.replica_on(node.id).is_some());
            format!("replicas of {} shards", held.count())
        }
        Err(_) => "not known".to_owned(),
    };
    match change {
        ClusterChange::Drain { node } => ("node drained", node.clone(), replicas(node)),
        ClusterChange::Remove { node } => ("node removed", node.clone(), replicas(node)),
        ClusterChange::RemoveNow { node } => {
            let act = "node removed, with fewer replicas";
            (act, node.clone(), replicas(node))
        }
        ClusterChange::Stay { node } => ("removal cancelled", node.clone(), replicas(node)),
        ClusterChange::Replace { old, new } => {
            ("node replaced", format!("{old} by {new}"), replicas(old))
        }
        ClusterChange::Transfer { shard, node } => {
            let touched = "the leader of 1 shard".to_owned();
            ("shard handed over", format!("{shard} to {node}"), touched)
        }
    }
}

/// Returns the group that a repair recreated and the nodes that it gave up, or `None` if it changed
/// nothing.
pub(super) fn describe_repair(
    request: &RepairRequest,
    repair: &Repair,
) -> Option<(String, String)> {
    let metadata = || "metadata".to_owned();
    let what = request
        .shard
        .map_or_else(metadata, |shard| format!("shard {shard}"));
    let lost = format!("given up as lost: {}", request.lost.join(", "));
    repair.done.then_some((what, lost))
}

/// Logs a disconnect, unless it definitely closed no session.
pub(super) fn log_disconnect(
    operator: &Operator,
    target: &Target,
    closed: u64,
    unresponsive: usize,
) {
    let touched = match (closed, unresponsive) {
        (0, 0) => return,
        (_, 0) => format!("{closed} sessions"),
        _ => format!("{closed} sessions; {unresponsive} nodes did not respond"),
    };
    operator.log_action("disconnected", &describe_target(target), &touched, &Ok(()));
}

fn describe_target(target: &Target) -> String {
    match target {
        Target::Session(session) => format!("session {session}"),
        Target::All(whom) => whom.to_string(),
    }
}
