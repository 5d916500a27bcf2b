//! Lists what is wrong with a cluster, each with its effect or remedy.

use fanfare_core::checksums::DIVERGED_LAG;
use fanfare_core::clocks::MAX_SKEW_MS;
use fanfare_core::id::NodeId;
use fanfare_core::readiness::Reason;
use fanfare_core::view::{Node, StoreState};
use fanfare_core::{lost_shard, overload};
use fanfare_rpc::inspect::NodeReport;
use fanfare_rpc::public::{ClusterStatus, Fault, ShardStatus};
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(super) struct Problem {
    /// Whether requests fail because of it.
    outage: bool,
    title: String,
    detail: String,
}

impl Problem {
    fn warning(title: String, detail: &str) -> Self {
        Self {
            outage: false,
            title,
            detail: detail.to_owned(),
        }
    }

    fn outage(title: String, detail: &str) -> Self {
        Self {
            outage: true,
            ..Self::warning(title, detail)
        }
    }
}

/// Returns the problem of a node that knows no cluster yet.
pub(super) fn not_joined(name: &str, why: Option<&str>) -> Problem {
    let title = format!("{name} has not joined a cluster");
    Problem::outage(title, why.unwrap_or("It is starting."))
}

/// Returns all problems, beginning with those of the whole cluster.
pub(super) fn of_cluster(status: &ClusterStatus, reports: &[NodeReport]) -> Vec<Problem> {
    let report = |id: NodeId| reports.iter().find(|report| report.counts.node == id);
    let mut all = of_groups(status);
    all.extend(status.faults.iter().map(of_fault));
    for node in status.view.member_nodes() {
        all.extend(of_storage(status, node));
        if status.alive.contains(&node.id) {
            let ahead = status.ahead.get(&node.id).copied();
            all.extend(of_running(&node.name, ahead, report(node.id)));
        }
    }
    for edge in &status.edges {
        let name = &edge.node.name;
        match edge.alive {
            true => all.extend(of_running(name, edge.clock_ahead_ms, report(edge.node.id))),
            false => all.push(Problem::warning(
                format!("{name} is down or unreachable"),
                "An edge node stores nothing. Its clients resume on other nodes.",
            )),
        }
    }
    all
}

fn of_groups(status: &ClusterStatus) -> Vec<Problem> {
    let mut all = Vec::new();
    if status.view.is_held() {
        all.push(Problem::outage(
            "The cluster is held after a restore".to_owned(),
            "It serves only administrators. Clients, hooks, push and the outbox wait until you run \
             `fanfare cluster resume`.",
        ));
    }
    let count = |is: fn(&ShardStatus) -> bool| status.shards.iter().filter(|row| is(row)).count();
    let total = status.view.shards.len();
    let leaderless = total.saturating_sub(count(|shard| shard.leader.is_some()));
    if let Some(warning) = lost_shard::warning(&status.view) {
        let title = format!("No leader for {leaderless} of {total} shards");
        all.push(Problem::outage(
            title,
            &format!("Their topics are unavailable, and {warning}."),
        ));
    } else if leaderless > 0 {
        all.push(Problem::outage(
            format!("No leader for {leaderless} of {total} shards"),
            "Their topics are unavailable until a majority of their replicas elects one. If the disks are \
             lost, run `fanfare cluster repair all`.",
        ));
    }
    if status.metadata.leader.is_none() {
        all.push(Problem::warning(
            "The cluster's metadata has no leader".to_owned(),
            "Rules, credentials and nodes cannot be changed until a majority is reachable.",
        ));
    }
    let diverged = count(|shard| shard.behind.iter().any(|(_, lag)| *lag == DIVERGED_LAG));
    if diverged > 0 {
        all.push(Problem::warning(
            format!("Replicas differ in {diverged} of {total} shards"),
            "`fanfare cluster status` shows which ones.",
        ));
    }
    all
}

fn of_fault(fault: &Fault) -> Problem {
    let remedy = match fault.kind.as_str() {
        Fault::BROKEN_LINK => "Check the firewalls and routes between these nodes.",
        Fault::HUNG_DISK => "Check its volume.",
        Fault::DISTANT => "Check its network, or set `votes_only` if it is meant to be far away.",
        _ => "See `fanfare cluster status`.",
    };
    Problem::warning(
        fault.detail.clone(),
        &format!("{remedy} Until then, stop no other node."),
    )
}

/// Returns true if a storage node runs, even if this node cannot call it.
pub(super) fn is_running(status: &ClusterStatus, node: NodeId) -> bool {
    status.alive.contains(&node) || status.faults.iter().any(|fault| fault.involves(node))
}

/// Returns the most serious problem that other nodes can see in a storage node.
fn of_storage(status: &ClusterStatus, node: &Node) -> Option<Problem> {
    let id = &node.id;
    let (what, detail) = if !status.view.may_have_data(*id) {
        (
            "has lost its data",
            "It was given up, and cannot rejoin. Replace or remove the node.",
        )
    } else if node.store == StoreState::DataLoss || status.data_gone.contains(id) {
        let detail = "Check that its data directory is mounted, or replace the node.";
        ("has lost its data", detail)
    } else if !is_running(status, *id) {
        let detail = "Its shards have one replica fewer. Start it before you stop another node.";
        ("is down or unreachable", detail)
    } else if status.full.contains(id) {
        ("has a full disk", "Free some space, or enlarge its volume.")
    } else if status.slow.contains(id) {
        ("has a slow disk", "Other nodes take over as leaders.")
    } else if status.view.departing.contains_key(id) {
        ("is being removed", "Its replicas move to other nodes.")
    } else {
        let backlog = status
            .conditions
            .iter()
            .find(|one| one.node == *id)?
            .backlog?;
        let detail = format!("{backlog}. Until it has caught up, stop no other node.");
        return Some(Problem::warning(
            format!("{} is catching up", node.name),
            &detail,
        ));
    };
    Some(Problem::warning(format!("{} {what}", node.name), detail))
}

/// Returns the problems of a running node of either role.
fn of_running(name: &str, ahead_ms: Option<i64>, report: Option<&NodeReport>) -> Vec<Problem> {
    let warning = |what: &str, detail: &str| Problem::warning(format!("{name} {what}"), detail);
    let Some(report) = report else {
        let detail = "It is overloaded, has just failed, or runs an older release.";
        return vec![warning("did not report its state", detail)];
    };
    let mut all = Vec::new();
    // `of_storage` reports a node that is catching up, whether it is ready or not.
    let catching_up = Reason::CatchingUp.to_string();
    if let Some(why) = report
        .not_ready
        .as_ref()
        .filter(|why| !why.starts_with(&format!("{catching_up};")))
    {
        all.push(warning("is not ready", why));
    }
    let skew_ms = ahead_ms.unwrap_or_default().unsigned_abs();
    if skew_ms >= MAX_SKEW_MS {
        let detail = format!("It is off by {} s. Check NTP there.", skew_ms / 1_000);
        all.push(warning("has a wrong clock", &detail));
    }
    for remark in &report.remarks {
        all.push(match remark.strip_prefix(overload::REMARK_PREFIX) {
            Some(detail) => warning("is overloaded", detail),
            None => warning("has a warning", remark),
        });
    }
    all
}

#[cfg(test)]
mod tests;
