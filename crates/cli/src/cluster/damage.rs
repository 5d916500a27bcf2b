//! The part of `fanfare cluster repair` for shards that serve, but have damaged history files.

use fanfare_client::{Admin, NodeOverview, ReplicaOverview, Survey};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::view::StoreState;
use serde_json::{Value, json};

use crate::ask;
use crate::failure::Failure;
use crate::node::{name_of, storage_nodes};

/// What the replicas of a shard report about their files.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) shard: ShardId,
    leader: NodeId,
    /// The damaged replicas, each with a text that names the file.
    damaged: Vec<(NodeId, String)>,
    /// The replicas that may have a sound copy, because they report no damage or do not respond.
    others: Vec<NodeId>,
    /// The number of topics that lost messages, once the loss has been accepted.
    pub(super) topics: Option<u64>,
}

/// Returns true for a new replica that has not caught up. The lag does not show whether it is empty,
/// so the leader checks that before it gives anything up.
fn awaits_copy(replica: &ReplicaOverview) -> bool {
    replica.votes == Some(false) && replica.behind != Some(0)
}

/// Returns the shards that have a leader and at least one damaged replica.
pub(super) fn find(survey: &Survey) -> Vec<Damage> {
    let has_data = |id: &NodeId| {
        let is_kept = |node: &NodeOverview| node.store != Some(StoreState::DataLoss);
        storage_nodes(&survey.overview).any(|node| node.id == *id && is_kept(node))
    };
    let shards = (0..).map(ShardId).zip(&survey.overview.shards);
    let found = shards.filter_map(|(shard, row)| {
        let (mut damaged, mut others) = (Vec::new(), Vec::new());
        let replicas = || row.replicas.iter().chain(&row.leaving);
        let knows_voters = replicas().any(|replica| replica.votes == Some(true));
        for replica in replicas().filter(|replica| has_data(&replica.node)) {
            let (node, storage) = (replica.node, survey.storage.get(&replica.node));
            let mut reported = storage.into_iter().flat_map(|storage| &storage.damage);
            match reported.find(|(id, _)| *id == shard) {
                Some((_, detail)) => damaged.push((node, detail.clone())),
                None if knows_voters && storage.is_some() && awaits_copy(replica) => {}
                None => others.push(node),
            }
        }
        (!damaged.is_empty()).then_some(Damage {
            shard,
            leader: row.leader?,
            damaged,
            others,
            topics: None,
        })
    });
    found.collect()
}

impl Damage {
    /// Gives up the unreadable messages, unless a replica may have a sound copy.
    pub(super) async fn accept(&mut self, admin: &Admin, survey: &Survey) -> Result<(), Failure> {
        let leader = storage_nodes(&survey.overview).find(|node| node.id == self.leader);
        if let Some(leader) = leader.filter(|_| self.others.is_empty()) {
            self.topics = Some(admin.accept_damage(leader, self.shard).await?);
        }
        Ok(())
    }

    pub(super) fn text(&self, survey: &Survey) -> String {
        let name = |node: &NodeId| name_of(&survey.overview, *node);
        let (shard, damaged) = (self.shard, self.damaged.len());
        let all = damaged + self.others.len();
        let mut lines = vec![format!(
            "shard {shard} has damaged files on {damaged} of {all} replicas"
        )];
        let details = self.damaged.iter();
        lines.extend(details.map(|(node, detail)| format!("  {}: {detail}", name(node))));
        if self.others.is_empty() && self.damaged.iter().any(|(_, why)| why.contains(".rows")) {
            lines.push(
                "Topics whose rows are rebuilt lose their own rules, and messages that were deleted \
                 since the last scrub can reappear: repeat those deletions after the repair."
                    .to_owned(),
            );
        }
        let others: Vec<String> = self.others.iter().map(name).collect();
        lines.push(match (self.topics, others.is_empty()) {
            (Some(topics), _) => format!(
                "The unreadable messages of {} are given up; subscribers get a `data_loss` gap.",
                ask::count(topics, "topic")
            ),
            (None, true) => "Messages that no replica can read can be given up: they are \
                             permanently lost, and subscribers are notified. Values in a damaged \
                             file may be lost or older. To do this: --accept-data-loss"
                .to_owned(),
            (None, false) => format!(
                "There may be a sound copy on {}, from which it is healed. Start the nodes that are \
                 down; `fanfare cluster scrub` makes every replica verify its files.",
                others.join(", ")
            ),
        });
        lines.join("\n")
    }

    pub(super) fn json(&self) -> Value {
        let damage = self.damaged.iter();
        let damage = damage.map(|(node, detail)| json!({ "node": node.0, "detail": detail }));
        json!({
            "shard": self.shard.0,
            "verdict": if self.others.is_empty() { "damaged" } else { "may_heal" },
            "node": self.leader.0,
            "damage": damage.collect::<Vec<_>>(),
            "topics": self.topics,
            "done": self.topics.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use fanfare_client::NodeStorage;

    use super::*;
    use crate::testing::{overview, shard};

    fn damaged_on(nodes: &[u64]) -> Survey {
        let mut storage = NodeStorage::default();
        storage.damage = vec![(ShardId(0), "7.msgs has a bad block".to_owned())];
        let mut survey = Survey::default();
        survey.overview = overview(&[1, 2, 3], &[shard(Some(1), &[1, 2, 3], &[])]);
        let reports = nodes.iter().map(|id| (NodeId(*id), storage.clone()));
        survey.storage = reports.collect();
        survey
    }

    #[test]
    fn data_loss_is_offered_only_if_every_replica_reports_damage() {
        assert_eq!(find(&damaged_on(&[])), []);
        let survey = damaged_on(&[1, 2]);
        let text = find(&survey)[0].text(&survey);
        assert!(text.contains("  n2: 7.msgs has a bad block\n"), "{text}");
        assert!(text.contains("a sound copy on n3"), "{text}");
        assert_eq!(find(&survey)[0].json()["verdict"], "may_heal");
        let survey = damaged_on(&[1, 2, 3]);
        let text = find(&survey)[0].text(&survey);
        assert!(text.ends_with("To do this: --accept-data-loss"), "{text}");
        assert_eq!(find(&survey)[0].json()["verdict"], "damaged");
    }

    #[test]
    fn a_new_replica_may_heal_only_if_it_has_caught_up_or_does_not_respond() {
        let mut survey = damaged_on(&[1]);
        for replica in &mut survey.overview.shards[0].replicas {
            replica.votes = Some(replica.node == NodeId(1));
            replica.behind = Some(40);
        }
        survey.storage.insert(NodeId(2), NodeStorage::default());
        assert_eq!(find(&survey)[0].others, [NodeId(3)]);
        survey.storage.insert(NodeId(3), NodeStorage::default());
        assert_eq!(find(&survey)[0].json()["verdict"], "damaged");
        survey.overview.shards[0].replicas[1].behind = Some(0);
        assert_eq!(find(&survey)[0].others, [NodeId(2)]);
    }
}
