//! Formats the faults of a cluster, and the round trips and conditions of its storage nodes.

use fanfare_client::{Fault, NodeCondition, Survey};
use serde_json::{Value, json};

use crate::node::name_of;
use crate::table::table;

/// Formats a table of the round trips after an empty line, or nothing if none is known.
pub(super) fn round_trips_text(survey: &Survey) -> String {
    let name = |id| name_of(&survey.overview, id);
    let row = |condition: &NodeCondition| {
        let times = condition.round_trips.iter();
        let times = times
            .map(|(other, time)| format!("{} {:.1}ms", name(*other), time.as_secs_f64() * 1e3));
        [name(condition.node), times.collect::<Vec<_>>().join(", ")]
    };
    let known = survey
        .conditions
        .values()
        .filter(|one| !one.round_trips.is_empty());
    let rows: Vec<_> = known.map(row).collect();
    match rows.is_empty() {
        true => String::new(),
        false => format!("\n\n{}", table("FROM|ROUND TRIPS", &rows).join("\n")),
    }
}

/// Formats a line for each fault, each node that is behind, and each that should not lead.
pub(super) fn conditions_text(survey: &Survey) -> String {
    let faults = survey.faults.iter();
    let mut lines: Vec<_> = faults
        .map(|fault| format!("fault: {}\n", fault.detail))
        .collect();
    for condition in survey.conditions.values() {
        let name = name_of(&survey.overview, condition.node);
        let backlog = condition.backlog;
        lines.extend(backlog.map(|backlog| format!("{name} is catching up: {backlog}\n")));
        let unfit = condition.should_not_lead.as_ref();
        lines.extend(unfit.map(|why| format!("{name} should not lead: {}\n", why.detail)));
    }
    lines.concat()
}

pub(super) fn faults_json(survey: &Survey) -> Value {
    let one = |fault: &Fault| {
        json!({
            "kind": fault.kind,
            "node": fault.node.0,
            "caller": fault.caller.map(|id| id.0),
            "detail": fault.detail,
        })
    };
    survey.faults.iter().map(one).collect()
}

/// Adds a node's condition to its JSON. The members are null if the condition is unknown.
pub(super) fn add_condition_json(node: &mut Value, condition: Option<&NodeCondition>) {
    let round_trips = condition.map(|known| {
        let times = known.round_trips.iter();
        let times = times
            .map(|(other, time)| json!({ "node": other.0, "ms": time.as_micros() as f64 / 1e3 }));
        times.collect::<Value>()
    });
    let unfit = condition.and_then(|known| known.should_not_lead.as_ref());
    let backlog = condition.and_then(|known| known.backlog);
    node["round_trips"] = round_trips.into();
    node["votes_only"] = condition.map(|known| known.votes_only).into();
    node["should_not_lead"] = unfit.map(|why| why.reason.as_str()).into();
    node["backlog"] = backlog
        .map(|of| json!({ "replicas": of.replicas, "copies": of.copies, "bytes": of.bytes }))
        .into();
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fanfare_client::{Backlog, ShouldNotLead};
    use fanfare_core::id::NodeId;

    use super::*;

    fn survey() -> Survey {
        let (mut survey, mut n1) = (Survey::default(), NodeCondition::default());
        survey.overview = crate::testing::overview(&[1, 2], &[]);
        n1.node = NodeId(1);
        n1.round_trips = [(NodeId(2), Duration::from_micros(80_400))].into();
        n1.backlog = Some(Backlog {
            replicas: 2,
            copies: 0,
            bytes: 3 << 20,
        });
        n1.should_not_lead = Some(ShouldNotLead {
            reason: "full_disk".to_owned(),
            detail: "its disk is full".to_owned(),
        });
        survey.conditions.insert(n1.node, n1);
        let detail = "n2 cannot call n1".to_owned();
        survey.faults = vec![Fault::new(
            Fault::BROKEN_LINK,
            NodeId(1),
            Some(NodeId(2)),
            detail,
        )];
        survey
    }

    #[test]
    fn faults_and_conditions_are_shown_as_text() {
        assert_eq!(
            round_trips_text(&survey()),
            "\n\nFROM  ROUND TRIPS\nn1    n2 80.4ms"
        );
        let lines = "\
fault: n2 cannot call n1
n1 is catching up: 2 replicas are behind by about 3 MiB
n1 should not lead: its disk is full
";
        assert_eq!(conditions_text(&survey()), lines);
    }

    #[test]
    fn json_has_the_same_information() {
        let (survey, mut node) = (survey(), json!({}));
        let fault =
            json!({ "kind": "broken_link", "node": 1, "caller": 2, "detail": "n2 cannot call n1" });
        assert_eq!(faults_json(&survey), json!([fault]));
        add_condition_json(&mut node, survey.conditions.get(&NodeId(1)));
        let expected = json!({
            "round_trips": [{ "node": 2, "ms": 80.4 }],
            "votes_only": false,
            "should_not_lead": "full_disk",
            "backlog": { "replicas": 2, "copies": 0, "bytes": 3 << 20 },
        });
        assert_eq!(node, expected);
    }
}
