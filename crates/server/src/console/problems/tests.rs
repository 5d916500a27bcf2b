//! What the overview reports for a cluster of three nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::testing::running_cluster;
use fanfare_rpc::public::{Metadata, NodeCondition};
use fanfare_rpc::roster::NodeCounts;

use super::*;

fn healthy() -> (ClusterStatus, Vec<NodeReport>) {
    let nodes = [1, 2, 3].map(NodeId);
    let leader = Some(nodes[0]);
    let shard = ShardStatus {
        leader,
        ..ShardStatus::default()
    };
    let status = ClusterStatus {
        view: Arc::new(running_cluster(3, 2)),
        shards: vec![shard; 2],
        alive: nodes.into(),
        full: BTreeSet::new(),
        slow: BTreeSet::new(),
        node: nodes[0],
        not_ready: None,
        data_gone: BTreeSet::new(),
        versions: BTreeMap::new(),
        ahead: BTreeMap::new(),
        metadata: Metadata {
            leader,
            voters: nodes.into(),
        },
        remarks: Vec::new(),
        edges: Vec::new(),
        storage: None,
        faults: Vec::new(),
        conditions: Vec::new(),
    };
    let report = |node| NodeReport {
        counts: NodeCounts {
            node,
            at: Duration::ZERO,
            values: BTreeMap::new(),
        },
        not_ready: None,
        remarks: Vec::new(),
    };
    (status, nodes.map(report).into())
}

fn titles(status: &ClusterStatus, reports: &[NodeReport]) -> Vec<String> {
    let problems = of_cluster(status, reports).into_iter();
    problems.map(|problem| problem.title).collect()
}

#[test]
fn a_failed_node_is_an_outage_only_if_a_shard_has_no_leader() {
    let (mut status, mut reports) = healthy();
    assert!(titles(&status, &reports).is_empty());

    reports.pop();
    assert_eq!(titles(&status, &reports), ["n3 did not report its state"]);
    status.alive.remove(&NodeId(3));
    assert_eq!(titles(&status, &reports), ["n3 is down or unreachable"]);
    assert!(!of_cluster(&status, &reports)[0].outage);

    status.shards[1].leader = None;
    assert_eq!(titles(&status, &reports)[0], "No leader for 1 of 2 shards");
    assert!(of_cluster(&status, &reports)[0].outage);
}

#[test]
fn the_problems_of_every_node_are_listed() {
    let (mut status, mut reports) = healthy();
    status.full.insert(NodeId(1));
    status.ahead.insert(NodeId(2), -600_000);
    reports[2].not_ready = Some("draining".to_owned());
    reports[2].remarks.push("a certificate expires".to_owned());
    let expected = [
        "n1 has a full disk",
        "n2 has a wrong clock",
        "n3 is not ready",
        "n3 has a warning",
    ];
    assert_eq!(titles(&status, &reports), expected);
}

#[test]
fn an_overload_has_its_own_title_and_is_no_outage() {
    let (status, mut reports) = healthy();
    reports[1].remarks = vec![format!("{}Publishes wait", overload::REMARK_PREFIX)];
    assert_eq!(titles(&status, &reports), ["n2 is overloaded"]);
    let problems = of_cluster(&status, &reports);
    assert_eq!(problems[0].detail, "Publishes wait");
    assert!(!problems[0].outage);
}

#[test]
fn a_hold_is_an_outage() {
    let (mut status, reports) = healthy();
    Arc::make_mut(&mut status.view).begin_hold(500, None);
    let title = "The cluster is held after a restore";
    assert_eq!(titles(&status, &reports), [title]);
    assert!(of_cluster(&status, &reports)[0].outage);
}

#[test]
fn a_node_behind_a_broken_link_is_not_called_down() {
    let (mut status, mut reports) = healthy();
    status.alive.remove(&NodeId(3));
    reports.pop();
    let detail = "n1 cannot call n3".to_owned();
    status.faults = vec![Fault::new(
        Fault::BROKEN_LINK,
        NodeId(3),
        Some(NodeId(1)),
        detail,
    )];
    assert_eq!(titles(&status, &reports), ["n1 cannot call n3"]);
}

#[test]
fn a_backlog_is_one_problem_and_only_voting_is_none() {
    let (mut status, mut reports) = healthy();
    let mut condition = NodeCondition::default();
    (condition.node, condition.votes_only) = (NodeId(2), true);
    status.conditions.push(condition);
    assert!(titles(&status, &reports).is_empty());
    status.conditions[0].backlog = Some(Default::default());
    reports[1].not_ready = Some(format!("{}; 1 replica is behind", Reason::CatchingUp));
    assert_eq!(titles(&status, &reports), ["n2 is catching up"]);
}
