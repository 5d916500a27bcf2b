//! Formats the zones in the cluster status, and what the loss of each would stop.

use fanfare_client::{Survey, ZoneOverview};
use serde_json::{Value, json};

use crate::node::{name_of, storage_nodes};

/// Formats a line for each zone that holds the majority of a shard or of the metadata, and one for
/// the storage nodes that lack a zone while others have one.
pub(super) fn zones_text(survey: &Survey) -> String {
    let overview = &survey.overview;
    let advice = if survey.zones.len() < 3 {
        "To survive that, run storage nodes in three zones"
    } else {
        "Replicas move to the other zones while those have running nodes with room"
    };
    let mut text = String::new();
    for zone in &survey.zones {
        let (exposed, all) = (zone.majority_of_shards.len(), overview.shards.len());
        let groups = match (exposed, zone.majority_of_metadata) {
            (0, false) => continue,
            (0, true) => "the metadata".to_owned(),
            (_, false) => format!("{exposed} of {all} shards"),
            (_, true) => format!("{exposed} of {all} shards and of the metadata"),
        };
        text.push_str(&format!(
            "zone {} holds a majority of {groups}, which would stop with it. {advice}\n",
            zone.name
        ));
    }
    let without = storage_nodes(overview).filter(|node| survey.zone_of(node.id).is_none());
    let without: Vec<String> = without.map(|node| name_of(overview, node.id)).collect();
    if !survey.zones.is_empty() && !without.is_empty() {
        text.push_str(&format!(
            "`zone` is not set on {}. A node without it counts as a zone of its own\n",
            without.join(", ")
        ));
    }
    text
}

pub(super) fn zones_json(survey: &Survey) -> Value {
    let zone = |zone: &ZoneOverview| {
        let nodes: Vec<u64> = zone.nodes.iter().map(|id| id.0).collect();
        let shards: Vec<u32> = zone.majority_of_shards.iter().map(|id| id.0).collect();
        json!({
            "name": zone.name,
            "nodes": nodes,
            "majority_of_shards": shards,
            "majority_of_metadata": zone.majority_of_metadata,
        })
    };
    survey.zones.iter().map(zone).collect()
}
