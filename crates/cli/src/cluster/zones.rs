//! Formats the zones in the cluster status, and what the loss of each would stop.

use std::collections::{BTreeMap, BTreeSet};

use fanfare_client::{Survey, ZoneOverview};
use fanfare_core::id::NodeId;
use serde_json::{Value, json};

use crate::node::{name_of, storage_nodes};

/// With fewer zones, one of them holds a majority of each shard.
const MIN_ZONES: usize = 3;

/// Formats a line for each zone that is silent or holds the majority of a shard or of the metadata,
/// for names that look misspelled, and for the storage nodes that lack a zone while others have one.
pub(super) fn zones_text(survey: &Survey) -> String {
    let overview = &survey.overview;
    let advice = if survey.zones.len() < MIN_ZONES {
        "To survive that, run storage nodes in three zones"
    } else {
        "Replicas move to the other zones while those have running nodes with room"
    };
    let mut text = silent_zones_text(survey);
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
    text.push_str(&similar_names_text(survey));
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

fn silent_zones_text(survey: &Survey) -> String {
    let mut text = String::new();
    for zone in &survey.zones {
        let mut nodes = storage_nodes(&survey.overview);
        if !nodes.any(|node| node.alive && zone.nodes.contains(&node.id)) {
            text.push_str(&format!("all nodes of zone {} are silent\n", zone.name));
        }
    }
    text
}

/// A misspelled name counts as one more zone, which can hide that the real one holds a majority.
fn similar_names_text(survey: &Survey) -> String {
    let mut spellings: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for zone in &survey.zones {
        let plain = zone.name.to_lowercase().replace(['-', '_', '.'], "");
        spellings.entry(plain).or_default().push(&zone.name);
    }
    let mut text = String::new();
    for names in spellings.values().filter(|names| names.len() > 1) {
        text.push_str(&format!(
            "{} count as different zones. If they are one, correct `zone` on their nodes and \
             restart them\n",
            names.join(" and ")
        ));
    }
    text
}

/// Returns a warning if `leaver` is the last node of its zone, and too few zones remain without it.
pub(super) fn removal_warning(survey: &Survey, leaver: NodeId) -> Option<String> {
    let zone = survey.zone_of(leaver)?;
    let (mut named, mut unnamed) = (BTreeSet::new(), 0_usize);
    for node in storage_nodes(&survey.overview) {
        if node.id == leaver || node.departing {
            continue;
        }
        if let Some(name) = survey.zone_of(node.id) {
            named.insert(name);
        } else {
            // A node without a zone counts as a zone of its own.
            unnamed += 1;
        }
    }
    if named.contains(zone) || named.len() + unnamed >= MIN_ZONES {
        return None;
    }
    Some(format!(
        "warning: {} is the last node of zone {zone}. With fewer than three zones, the loss of \
         one can stop shards and the metadata. To survive that, add a node to zone {zone}",
        name_of(&survey.overview, leaver)
    ))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::overview;

    /// Returns a survey of the nodes 1 to 4, with these zones and their nodes.
    fn survey_of(zones: &[(&str, &[u64])]) -> Survey {
        let mut survey = Survey::default();
        survey.overview = overview(&[1, 2, 3, 4], &[]);
        for (name, nodes) in zones {
            let mut zone = ZoneOverview::default();
            zone.name = (*name).to_owned();
            zone.nodes = nodes.iter().copied().map(NodeId).collect();
            survey.zones.push(zone);
        }
        survey
    }

    #[test]
    fn names_that_differ_only_in_case_or_punctuation_are_reported() {
        for slip in ["eu-B", "eu_b", "eu.b", "eub"] {
            let survey = survey_of(&[("eu-a", &[1, 2]), ("eu-b", &[3]), (slip, &[4])]);
            let text = zones_text(&survey);
            let line = format!("eu-b and {slip} count as different zones.");
            assert!(text.starts_with(&line), "{text}");
        }
        let survey = survey_of(&[("eu-a", &[1, 2]), ("eu-b", &[3]), ("eu-c", &[4])]);
        assert_eq!(zones_text(&survey), "");
    }

    #[test]
    fn a_zone_is_reported_once_all_its_nodes_are_silent() {
        let mut survey = survey_of(&[("a", &[1, 2]), ("b", &[3]), ("c", &[4])]);
        survey.overview.nodes[0].alive = false;
        assert_eq!(zones_text(&survey), "");
        survey.overview.nodes[1].alive = false;
        assert_eq!(zones_text(&survey), "all nodes of zone a are silent\n");
    }

    #[test]
    fn removing_the_last_node_of_a_zone_is_a_warning_unless_three_zones_remain() {
        let mut survey = survey_of(&[("a", &[1, 2]), ("b", &[3]), ("c", &[4])]);
        let warning = removal_warning(&survey, NodeId(4)).unwrap();
        assert!(
            warning.contains("n4 is the last node of zone c"),
            "{warning}"
        );
        assert_eq!(removal_warning(&survey, NodeId(1)), None);
        survey.overview.nodes[1].departing = true;
        assert!(removal_warning(&survey, NodeId(1)).is_some());

        let four = survey_of(&[("a", &[1]), ("b", &[2]), ("c", &[3]), ("d", &[4])]);
        assert_eq!(removal_warning(&four, NodeId(4)), None);
        assert_eq!(removal_warning(&survey_of(&[("d", &[4])]), NodeId(4)), None);
        assert_eq!(removal_warning(&survey_of(&[]), NodeId(4)), None);
    }
}
