//! Display names and states of nodes.

use fanfare_client::{Admin, AdminError, NodeOverview, Overview, Survey};
use fanfare_core::id::NodeId;
use fanfare_core::readiness::Reason;
use fanfare_core::view::{NodeState, StoreState};

/// Returns the nodes that have not been removed.
pub fn current_nodes(overview: &Overview) -> impl Iterator<Item = &NodeOverview> {
    let nodes = overview.nodes.iter();
    nodes.filter(|node| node.state != Some(NodeState::Gone))
}

/// Returns the storage nodes that have not been removed.
pub fn storage_nodes(overview: &Overview) -> impl Iterator<Item = &NodeOverview> {
    current_nodes(overview).filter(|node| !node.is_edge())
}

/// Returns the nodes that may have clients, and notes the edge nodes that will be skipped.
pub async fn nodes_with_clients(admin: &Admin) -> Result<Overview, AdminError> {
    let overview = admin.overview_with_edges().await?;
    for node in overview
        .nodes
        .iter()
        .filter(|node| node.is_edge() && !node.alive)
    {
        let name = crate::table::sanitize(&node.name, 64);
        crate::output::note(&format!(
            "skipping the edge node {name}: no storage node reaches it"
        ));
    }
    Ok(overview)
}

/// Returns the node's role, as in its configuration.
pub fn role(node: &NodeOverview) -> &'static str {
    match node.is_edge() {
        true => "edge",
        false => "storage",
    }
}

/// Returns the node's name, or its ID if it has none.
pub fn name_of(overview: &Overview, id: NodeId) -> String {
    let node = overview.nodes.iter().find(|node| node.id == id);
    match node.map(|node| node.name.as_str()) {
        Some(name) if !name.is_empty() => name.to_owned(),
        Some(_) | None => id.to_string(),
    }
}

/// Returns the node's state as a single word.
pub fn state(node: &NodeOverview) -> &'static str {
    match node.state {
        Some(NodeState::Gone) => "gone",
        _ if node.store == Some(StoreState::DataLoss) || node.data_gone => "data_loss",
        _ if node.departing => "departing",
        // This includes a node that was shut down cleanly and has not restarted.
        Some(NodeState::Active | NodeState::Draining) if !node.alive => "silent",
        Some(NodeState::Active) if node.full => "full",
        Some(NodeState::Active) if node.slow_disk => "slow_disk",
        Some(NodeState::Active) => "active",
        Some(NodeState::Draining) => "draining",
        None => "other",
    }
}

/// Returns true if the node itself reports that it is draining. After a cancelled removal it still
/// does, although the view lists it as active.
pub fn reports_draining(survey: &Survey, node: &NodeOverview) -> bool {
    let why = survey.readiness.get(&node.id).and_then(Option::as_ref);
    why.is_some_and(|why| *why == Reason::Draining.to_string())
}
