//! `GET /console/api/overview`: the cluster's problems, its nodes and their metrics. Like
//! `/metrics`, it names no topics or users, and needs no admin credential.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use fanfare_core::id::NodeId;
use fanfare_core::view::NodeState;
use fanfare_core::zone::{self, Zone};
use fanfare_rpc::inspect::NodeReport;
use fanfare_rpc::public::ClusterStatus;
use serde::Serialize;

use super::ConsoleState;
use super::problems::{self, Problem};
use crate::conditions::name;
use crate::config::Role;

/// The metrics that the page shows, in addition to [`HISTOGRAMS`] and [`TRANSPORTS`].
const METRICS: [&str; 10] = [
    "connections",
    "delivered",
    "history_buffer_bytes",
    "history_disk_budget_bytes",
    "history_disk_bytes",
    "log_bytes",
    "published",
    "sessions",
    "shards_led",
    "topics_led",
];
const HISTOGRAMS: [&str; 2] = ["edge_ack_us_", "delivery_us_"];
const TRANSPORTS: &str = "transport_sessions_";

#[derive(Serialize)]
pub(super) struct Overview {
    cluster: String,
    /// The node that serves the console.
    node: String,
    /// Whether the node runs without authentication.
    open: bool,
    shards: usize,
    problems: Vec<Problem>,
    nodes: Vec<NodeRow>,
    zones: Vec<ZoneRow>,
    /// The time since the newest finished snapshot started, if there is one.
    snapshot_age_ms: Option<u128>,
}

/// A zone, and how much would stop with it. That is no problem of the cluster's health, because it
/// cannot be avoided with fewer than three zones.
#[derive(Serialize)]
struct ZoneRow {
    name: String,
    majority_of_shards: usize,
    majority_of_metadata: bool,
}

#[derive(Default, Serialize)]
struct NodeRow {
    name: String,
    role: &'static str,
    zone: Option<String>,
    state: &'static str,
    address: String,
    version: String,
    /// The round trip to each storage node that responds to this one, by name.
    round_trips_us: BTreeMap<String, u128>,
    votes_only: bool,
    /// Why the node should not lead, in words.
    should_not_lead: Option<String>,
    /// The node's running time when it read its metrics, or `None` if it did not report.
    at_ms: Option<u128>,
    metrics: BTreeMap<String, u64>,
}

pub(super) async fn get(State(console): State<Arc<ConsoleState>>) -> Json<Overview> {
    let mut cluster = None;
    if let Some(admin) = console.admin.get() {
        let (status, reports) = tokio::join!(admin.status(), admin.survey());
        cluster = status.view.is_bootstrapped().then_some((status, reports));
    }
    let zones = cluster.as_ref().map(|(status, _)| zone_rows(status));
    let now_ms = console.clock.wall_ms();
    let snapshot_age = (cluster.as_ref()).and_then(|(status, _)| status.view.snapshot_age(now_ms));
    let (shards, problems, nodes) = match cluster {
        Some((status, reports)) => (
            status.view.shards.len(),
            problems::of_cluster(&status, &reports),
            node_rows(&status, &reports),
        ),
        None => {
            let why = console.health.explain().err();
            let problem = problems::not_joined(&console.config.name, why.as_deref());
            (0, vec![problem], vec![own_row(&console)])
        }
    };
    Json(Overview {
        cluster: console.config.cluster.clone(),
        node: console.config.name.clone(),
        open: (console.admin.get()).map_or(console.config.insecure_open, |admin| {
            admin.edge.access().is_open()
        }),
        shards,
        problems,
        nodes,
        zones: zones.unwrap_or_default(),
        snapshot_age_ms: snapshot_age.map(|age| age.as_millis()),
    })
}

fn zone_rows(status: &ClusterStatus) -> Vec<ZoneRow> {
    let row = |zone: Zone| ZoneRow {
        name: zone.name,
        majority_of_shards: zone.majority_of_shards.len(),
        majority_of_metadata: zone.majority_of_metadata,
    };
    let zones = zone::all(&status.view, &status.metadata.voters);
    zones.into_iter().map(row).collect()
}

fn node_rows(status: &ClusterStatus, reports: &[NodeReport]) -> Vec<NodeRow> {
    let reported = |id: NodeId, alive: bool, draining: bool| {
        let report = reports.iter().find(|report| report.counts.node == id);
        let counts = report.map(|report| &report.counts);
        NodeRow {
            state: match report {
                _ if !alive => "down",
                _ if draining => "draining",
                None => "no report",
                Some(report) if report.not_ready.is_some() => "not ready",
                Some(_) => "ready",
            },
            at_ms: counts.map(|counts| counts.at.as_millis()),
            metrics: shown(counts.into_iter().flat_map(|counts| counts.values.clone())),
            ..NodeRow::default()
        }
    };
    let storage = status.view.member_nodes().map(|node| {
        let alive = problems::is_running(status, node.id);
        let condition = status.conditions.iter().find(|one| one.node == node.id);
        let condition = condition.cloned().unwrap_or_default();
        let round_trips = condition.round_trips.iter();
        NodeRow {
            round_trips_us: round_trips
                .map(|(other, time)| (name(&status.view, *other), time.as_micros()))
                .collect(),
            votes_only: condition.votes_only,
            should_not_lead: condition.should_not_lead.map(|why| why.detail),
            name: node.name.clone(),
            role: "storage",
            zone: node.zone.clone(),
            address: node.addresses.edge.clone(),
            version: status.versions.get(&node.id).cloned().unwrap_or_default(),
            ..reported(node.id, alive, node.state == NodeState::Draining)
        }
    });
    let edges = status.edges.iter().map(|edge| NodeRow {
        name: edge.node.name.clone(),
        role: "edge",
        address: edge.node.addresses.edge.clone(),
        version: edge.node.version.clone(),
        ..reported(edge.node.id, edge.alive, edge.draining)
    });
    storage.chain(edges).collect()
}

/// Describes this node while it knows no cluster.
fn own_row(console: &ConsoleState) -> NodeRow {
    NodeRow {
        name: console.config.name.clone(),
        role: match console.config.role {
            Role::Storage => "storage",
            Role::Edge => "edge",
        },
        state: "not ready",
        address: console.config.edge.listen.to_string(),
        version: crate::VERSION.to_owned(),
        at_ms: Some(console.clock.now().as_millis()),
        metrics: shown(console.metrics.numbers()),
        ..NodeRow::default()
    }
}

fn shown(metrics: impl IntoIterator<Item = (String, u64)>) -> BTreeMap<String, u64> {
    let is_shown = |(name, _): &(String, u64)| {
        METRICS.contains(&name.as_str())
            || name.starts_with(TRANSPORTS)
            || HISTOGRAMS.iter().any(|start| name.starts_with(start))
    };
    metrics.into_iter().filter(is_shown).collect()
}

#[test]
fn every_metric_of_the_page_exists() {
    let found = shown(crate::metrics::Metrics::default().numbers());
    let last_buckets = HISTOGRAMS.map(|start| format!("{start}more"));
    for name in METRICS.map(str::to_owned).iter().chain(&last_buckets) {
        assert!(found.contains_key(name), "{name}");
    }
}
