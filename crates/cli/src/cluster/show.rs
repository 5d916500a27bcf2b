//! Formats the cluster status as tables and as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_client::{NodeOverview, Overview, ReplicaOverview, ShardOverview, Survey};
use fanfare_core::checksums::DIVERGED_LAG;
use fanfare_core::clocks;
use fanfare_core::view::NodeState;
use serde_json::{Value, json};

use super::conditions::{add_condition_json, conditions_text, faults_json, round_trips_text};
use super::resume::hold_text;
use super::storage::{level, snapshot_age, usage_json, usage_text};
use super::upgrade::unfinished_text;
use super::zones::{zones_json, zones_text};
use crate::node::{name_of, reports_draining, role, state};
use crate::table::{age, or_dash, table};

/// Returns true if a node runs, even if the node that gave the view cannot call it.
fn is_running(survey: &Survey, node: &NodeOverview) -> bool {
    node.alive || survey.faults.iter().any(|fault| fault.involves(node.id))
}

/// Returns true if the other nodes reach a node that gave the survey neither a report nor an error.
fn is_late(survey: &Survey, node: &NodeOverview) -> bool {
    let is_accounted_for = survey.views.contains_key(&node.id)
        || survey.readiness.contains_key(&node.id)
        || survey.remarks.contains_key(&node.id);
    node.alive && node.state != Some(NodeState::Gone) && !is_accounted_for
}

/// Returns the node's state, taking the faults and its own readiness report into account.
fn state_in(survey: &Survey, node: &NodeOverview) -> &'static str {
    let alive = is_running(survey, node);
    match state(&NodeOverview {
        alive,
        ..node.clone()
    }) {
        "active" if reports_draining(survey, node) => "draining",
        word => word,
    }
}

/// Formats the status as text. With `all`, removed nodes are included.
pub(super) fn status_text(survey: &Survey, all: bool) -> String {
    let overview = &survey.overview;
    let (nodes, shards) = (&overview.nodes, &overview.shards);
    let mut rows = Vec::new();
    let shown = |node: &&NodeOverview| all || node.state != Some(NodeState::Gone);
    for node in nodes.iter().filter(shown).filter(|node| !node.is_edge()) {
        let at = &node.addresses;
        rows.push([
            node.id.to_string(),
            node.name.clone(),
            node.generation.to_string(),
            state_in(survey, node).to_owned(),
            at.edge.clone(),
            at.grpc.clone(),
            at.peer.clone(),
            node.version.clone(),
            match survey.zone_of(node.id) {
                Some(zone) => zone.to_owned(),
                None if survey.zones.is_empty() => String::new(),
                None => "-".to_owned(),
            },
        ]);
    }
    // The column is last, and empty without zones, so that scripts find the others in their places.
    let zone = if survey.zones.is_empty() { "" } else { "ZONE" };
    let head = format!("NODE|NAME|GEN|STATE|EDGE|GRPC|PEER|VERSION|{zone}");
    let mut text = table(&head, &rows).join("\n");
    text.push_str(&edges_text(survey));
    text.push_str(&round_trips_text(survey));
    text.push_str(&usage_text(survey));
    let led = shards.iter().filter(|shard| shard.leader.is_some()).count();
    text.push_str("\n\n");
    text.extend(survey.hold.as_ref().map(hold_text));
    text.push_str(&conditions_text(survey));
    for (node, why) in &survey.readiness {
        if let Some(why) = why {
            let name = name_of(overview, *node);
            text.push_str(&format!("{name} is not ready: {why}\n"));
        }
    }
    for (remark, whose) in nodes_by_remark(survey) {
        text.push_str(&format!("{whose}: {remark}\n"));
    }
    for node in nodes.iter().filter(shown) {
        let name = name_of(overview, node.id);
        if is_late(survey, node) {
            let address = &node.addresses.grpc;
            text.push_str(&format!(
                "{name} did not respond in time, so its warnings are missing. It may be \
                 overloaded, or {address} may be unreachable from here. To wait longer for the \
                 node, give --grpc only its URL\n"
            ));
        }
        if node.state == Some(NodeState::Draining) && !is_running(survey, node) && !node.is_edge() {
            text.push_str(&format!("{name} was stopped and has not come back\n"));
        }
        if let Some(ahead) = node
            .clock_ahead_ms
            .filter(|ms| ms.unsigned_abs() >= clocks::MAX_SKEW_MS)
        {
            let off = age(Duration::from_millis(ahead.unsigned_abs()));
            let side = if ahead > 0 { "ahead of" } else { "behind" };
            text.push_str(&format!(
                "the clock of {name} is {off} {side} the others: is NTP running there?\n"
            ));
        }
    }
    if let Some(time) = snapshot_age(survey) {
        text.push_str(&format!("the last snapshot started {} ago\n", age(time)));
    }
    text.extend(few_shards_remark(overview).map(|remark| remark + "\n"));
    text.extend(unfinished_text(survey));
    text.push_str(&zones_text(survey));
    text.push_str(&format!(
        "metadata version {}, {led} of {} shards have a leader\n",
        overview.version,
        shards.len()
    ));
    text.push_str(&shards_text(overview, |_| true));
    text
}

/// Returns a remark if some storage nodes can never lead. No node reports it, because it is no fault.
fn few_shards_remark(overview: &Overview) -> Option<String> {
    let stays = |node: &&NodeOverview| {
        !node.is_edge() && !node.departing && node.state != Some(NodeState::Gone)
    };
    let nodes = overview.nodes.iter().filter(stays).count();
    let shards = overview.shards.len();
    (shards > 0 && nodes > shards).then(|| {
        format!(
            "there are more storage nodes ({nodes}) than shards ({shards}), so some lead none; \
             that is safe, but only a new cluster can have more shards"
        )
    })
}

/// Formats a table of the edge nodes after an empty line, or nothing if there are none.
fn edges_text(survey: &Survey) -> String {
    let row = |node: &NodeOverview| {
        let at = &node.addresses;
        let state = state_in(survey, node).to_owned();
        [
            node.name.clone(),
            state,
            at.edge.clone(),
            at.grpc.clone(),
            node.version.clone(),
        ]
    };
    let edges = survey.overview.nodes.iter().filter(|node| node.is_edge());
    let rows: Vec<_> = edges.map(row).collect();
    match rows.is_empty() {
        true => String::new(),
        false => format!(
            "\n\n{}",
            table("EDGE NODE|STATE|EDGE|GRPC|VERSION", &rows).join("\n")
        ),
    }
}

/// Maximum number of nodes named for one remark. The rest are only counted.
const MAX_NAMED_NODES: usize = 3;

/// Maps each distinct remark to the nodes that report it.
fn nodes_by_remark(survey: &Survey) -> BTreeMap<&str, String> {
    let mut nodes_by_remark: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (node, remarks) in &survey.remarks {
        for remark in remarks {
            let whose = nodes_by_remark.entry(remark).or_default();
            whose.push(name_of(&survey.overview, *node));
        }
    }
    let named = |(remark, mut names): (_, Vec<String>)| {
        let more = names.len().saturating_sub(MAX_NAMED_NODES);
        names.truncate(MAX_NAMED_NODES);
        let names = names.join(", ");
        let whose = match more {
            0 => names,
            more => format!("{names} and {more} more"),
        };
        (remark, whose)
    };
    nodes_by_remark.into_iter().map(named).collect()
}

/// Formats a table of the shards for which `wanted` returns true.
pub(super) fn shards_text(overview: &Overview, wanted: impl Fn(&ShardOverview) -> bool) -> String {
    let mut rows = Vec::new();
    for (at, shard) in overview.shards.iter().enumerate() {
        if !wanted(shard) {
            continue;
        }
        let leader = or_dash(shard.leader.map(|id| name_of(overview, id)));
        let replica = |replica: &ReplicaOverview| {
            let name = name_of(overview, replica.node);
            match replica.behind {
                None | Some(0) => name,
                Some(DIVERGED_LAG) => format!("{name} (differs)"),
                Some(behind) => format!("{name} ({behind})"),
            }
        };
        let replica = |r: &ReplicaOverview| match r.votes {
            Some(false) => format!("{} (no vote)", replica(r)),
            Some(true) | None => replica(r),
        };
        let goes = |r: &ReplicaOverview| format!("-{}", name_of(overview, r.node));
        let leaving = shard.leaving.iter().map(goes);
        let replicas = shard.replicas.iter().map(replica).chain(leaving);
        let replicas = replicas.collect::<Vec<_>>().join(" ");
        rows.push([at.to_string(), leader, shard.term.to_string(), replicas]);
    }
    table("SHARD|LEADER|TERM|REPLICAS (entries behind)", &rows).join("\n")
}

pub(super) fn status_json(survey: &Survey) -> Value {
    let overview = &survey.overview;
    let node = |node: &NodeOverview| {
        let at = &node.addresses;
        // The readiness of a node that does not respond is unknown.
        let reported = survey.readiness.get(&node.id);
        let mut json = json!({
            "id": node.id.0,
            "name": node.name,
            "role": role(node),
            "zone": survey.zone_of(node.id),
            "generation": node.generation.0,
            "state": state_in(survey, node),
            "alive": node.alive,
            "full": node.full,
            "slow_disk": node.slow_disk,
            "data_gone": node.data_gone,
            "version": Some(&node.version).filter(|version| !version.is_empty()),
            "level": Some(node.level).filter(|level| *level > 0),
            "clock_ahead_ms": node.clock_ahead_ms,
            "ready": reported.map(Option::is_none),
            "not_ready": reported.cloned().flatten(),
            "remarks": survey.remarks.get(&node.id).cloned().unwrap_or_default(),
            "history": survey.storage.get(&node.id).and_then(usage_json),
            "meta_voter": node.meta_voter,
            "heir": node.heir.map(|id| id.0),
            "addresses": { "peer": at.peer, "edge": at.edge, "grpc": at.grpc, "ops": at.ops },
        });
        add_condition_json(&mut json, survey.conditions.get(&node.id));
        json
    };
    json!({
        "version": overview.version,
        "faults": faults_json(survey),
        "feature_level": level(survey),
        "held": survey.hold.is_some(),
        "nodes": overview.nodes.iter().map(node).collect::<Vec<_>>(),
        "remarks": Vec::from_iter(few_shards_remark(overview)),
        "snapshot_age_ms": snapshot_age(survey).map(fanfare_core::millis),
        "shards": shards_json(overview, |_| true),
        "zones": zones_json(survey),
    })
}

/// Returns the shards for which `wanted` returns true, as JSON.
pub(super) fn shards_json(overview: &Overview, wanted: impl Fn(&ShardOverview) -> bool) -> Value {
    let replicas = |replicas: &[ReplicaOverview]| -> Vec<Value> {
        let one = |r: &ReplicaOverview| {
            let differs = r.behind == Some(DIVERGED_LAG);
            let behind = r.behind.filter(|_| !differs);
            json!({
                "id": r.id.0,
                "node": r.node.0,
                "behind": behind,
                "differs": differs,
                "votes": r.votes,
            })
        };
        replicas.iter().map(one).collect()
    };
    let shard = |(at, shard): (usize, &ShardOverview)| {
        json!({
            "id": at,
            "leader": shard.leader.map(|id| id.0),
            "term": shard.term.0,
            "replicas": replicas(&shard.replicas),
            "leaving": replicas(&shard.leaving),
        })
    };
    let rows = overview.shards.iter().enumerate();
    rows.filter(|(_, row)| wanted(row)).map(shard).collect()
}

#[cfg(test)]
mod tests {
    use fanfare_client::ZoneOverview;
    use fanfare_core::id::{Generation, ReplicaId, ShardId, Term};

    use fanfare_core::id::NodeId;
    use fanfare_core::readiness::Reason;
    use fanfare_core::view::{Addresses, StoreState};

    use super::*;

    fn overview() -> Overview {
        let node = |id, name: &str| NodeOverview {
            name: name.to_owned(),
            generation: Generation(3),
            addresses: Addresses {
                edge: format!("h{id}:8080"),
                grpc: format!("h{id}:9090"),
                peer: format!("h{id}:7070"),
                ops: String::new(),
            },
            version: "0.1.0".to_owned(),
            ..crate::testing::node(id)
        };
        let replica = |id, node, behind| ReplicaOverview {
            id: ReplicaId(id),
            node: NodeId(node),
            behind,
            votes: Some(behind.is_some()),
        };
        Overview {
            version: 12,
            nodes: vec![node(1, "alpha"), node(2, "")],
            shards: vec![
                ShardOverview {
                    leader: Some(NodeId(1)),
                    term: Term(4),
                    replicas: vec![replica(10, 1, Some(0)), replica(11, 2, Some(7))],
                    leaving: vec![replica(9, 3, None)],
                },
                ShardOverview::default(),
            ],
        }
    }

    fn survey<const N: usize>(readiness: [(NodeId, Option<String>); N]) -> Survey {
        let mut survey = Survey::default();
        (survey.overview, survey.readiness) = (overview(), readiness.into());
        survey.views = [(NodeId(1), 12), (NodeId(2), 12)].into();
        survey
    }

    #[test]
    fn a_running_node_that_did_not_respond_in_time_is_named() {
        let mut survey = survey([]);
        survey.views.remove(&NodeId(1));
        let text = status_text(&survey, false);
        assert!(text.contains("\nalpha did not respond in time"), "{text}");
        assert!(text.contains("h1:9090 may be unreachable"), "{text}");
        survey.overview.nodes[0].alive = false;
        assert!(!status_text(&survey, false).contains("in time"));
    }

    #[test]
    fn a_cluster_is_shown_as_two_tables() {
        let text = "\
NODE  NAME   GEN  STATE   EDGE     GRPC     PEER     VERSION
1     alpha  3    active  h1:8080  h1:9090  h1:7070  0.1.0
2            3    active  h2:8080  h2:9090  h2:7070  0.1.0

metadata version 12, 1 of 2 shards have a leader
SHARD  LEADER  TERM  REPLICAS (entries behind)
0      alpha   4     alpha 2 (7) -3
1      -       0";
        assert_eq!(status_text(&survey([]), false), text);
        let lost = Some("no majority".to_owned());
        let reported = status_text(&survey([(NodeId(1), lost), (NodeId(2), None)]), false);
        let line = "\nalpha is not ready: no majority\nmetadata version 12,";
        assert_eq!(reported, text.replace("\nmetadata version 12,", line));
    }

    #[test]
    fn warnings_are_listed_below_the_nodes() {
        let mut survey = survey([(NodeId(1), Some(Reason::Draining.to_string()))]);
        let nodes = &mut survey.overview.nodes;
        nodes[0].clock_ahead_ms = Some(-259_200_000);
        nodes[1].state = Some(NodeState::Draining);
        nodes[1].alive = false;
        let gone = NodeOverview {
            id: NodeId(9),
            name: "old".to_owned(),
            state: Some(NodeState::Gone),
            ..NodeOverview::default()
        };
        nodes.push(gone);
        let late = "the node at h9:7070 has no valid certificate".to_owned();
        for id in 1..=5 {
            survey.remarks.insert(NodeId(id), vec![late.clone()]);
        }
        let text = status_text(&survey, false);
        for line in [
            "alpha, 2, 3 and 2 more: the node at h9:7070 has no valid certificate\n",
            "1     alpha  3    draining",
            "2            3    silent",
            "2 was stopped and has not come back\n",
            "the clock of alpha is 3d behind the others",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        assert!(!text.contains("old"), "{text}");
        assert!(status_text(&survey, true).contains("old"));
    }

    #[test]
    fn more_storage_nodes_than_shards_are_remarked_on() {
        let mut survey = survey([]);
        assert_eq!(status_json(&survey)["remarks"], json!([]));
        survey.overview.shards.pop();
        let remark = "there are more storage nodes (2) than shards (1)";
        assert!(status_text(&survey, false).contains(remark));
        assert!(status_json(&survey)["remarks"].to_string().contains(remark));
        survey.overview.nodes[1].departing = true;
        assert!(!status_text(&survey, false).contains("than shards"));
    }

    #[test]
    fn zones_are_shown_with_what_would_stop_with_them() {
        let mut zone = ZoneOverview::default();
        (zone.name, zone.nodes) = ("east".to_owned(), vec![NodeId(1)]);
        (zone.majority_of_shards, zone.majority_of_metadata) = (vec![ShardId(1)], true);
        let mut survey = survey([]);
        survey.zones.push(zone);
        let text = status_text(&survey, false);
        for line in [
            "VERSION  ZONE\n",
            "h1:7070  0.1.0    east\n",
            "h2:7070  0.1.0    -\n",
            "\nzone east holds a majority of 1 of 2 shards and of the metadata, which would stop",
            "\n`zone` is not set on 2.",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        let json = status_json(&survey);
        assert_eq!(json["nodes"][0]["zone"], "east");
        assert_eq!(json["nodes"][1]["zone"], Value::Null);
        assert_eq!(json["zones"][0]["majority_of_shards"], json!([1]));
    }

    #[test]
    fn json_has_the_same_information() {
        let full = Some("the disk is full".to_owned());
        let json = status_json(&survey([(NodeId(1), full)]));
        let reported = |node: usize| {
            (
                &json["nodes"][node]["ready"],
                &json["nodes"][node]["not_ready"],
            )
        };
        assert_eq!(reported(0), (&json!(false), &json!("the disk is full")));
        assert_eq!(
            reported(1),
            (&Value::Null, &Value::Null),
            "it did not respond"
        );
        assert_eq!(json["nodes"][0]["name"], "alpha");
        assert_eq!(json["shards"][0]["replicas"][1]["behind"], 7);
        assert_eq!(json["shards"][0]["leaving"][0]["id"], 9);
        assert_eq!(json["shards"][1]["leader"], Value::Null);
    }

    #[test]
    fn a_node_is_shown_with_its_most_important_state() {
        let node = overview().nodes.remove(0);
        let word = |change: &dyn Fn(&mut NodeOverview)| {
            let mut node = node.clone();
            change(&mut node);
            state(&node)
        };
        assert_eq!(word(&|_| {}), "active");
        assert_eq!(word(&|n| n.alive = false), "silent");
        assert_eq!(word(&|n| n.full = true), "full");
        let drained = |n: &mut NodeOverview| n.state = Some(NodeState::Draining);
        assert_eq!(word(&drained), "draining");
        let stopped =
            |n: &mut NodeOverview| (n.state, n.alive) = (Some(NodeState::Draining), false);
        assert_eq!(word(&stopped), "silent");
        assert_eq!(word(&|n| n.data_gone = true), "data_loss");
        assert_eq!(word(&|n| n.slow_disk = true), "slow_disk");
        assert_eq!(
            word(&|n| (n.alive, n.departing) = (false, true)),
            "departing"
        );
        assert_eq!(word(&|n| n.store = Some(StoreState::DataLoss)), "data_loss");
        assert_eq!(word(&|n| n.state = Some(NodeState::Gone)), "gone");
    }
}
