//! Tests for the conditions that make a cluster unhealthy.

use fanfare_client::{Backlog, Fault, Metadata, ShouldNotLead};
use fanfare_core::id::{NodeId, ShardId};

use super::*;
use crate::testing;

/// Returns a healthy survey of three nodes that serve one shard.
fn healthy() -> Survey {
    let mut shard = testing::shard(Some(1), &[1, 2, 3], &[]);
    for replica in &mut shard.replicas {
        replica.behind = (replica.node != NodeId(1)).then_some(9);
        replica.votes = Some(true);
    }
    let mut survey = Survey::default();
    survey.overview = testing::overview(&[1, 2, 3], &[shard]);
    survey.views = [1, 2, 3].map(|id| (NodeId(id), 7)).into();
    survey.readiness = [1, 2, 3].map(|id| (NodeId(id), None)).into();
    survey.metadata = Some(Metadata {
        leader: Some(NodeId(2)),
        voters: [1, 2, 3].map(NodeId).to_vec(),
    });
    survey
}

/// Returns the problem that is reported after `change` is applied to a healthy cluster.
fn problem_after(change: impl FnOnce(&mut Survey)) -> String {
    let mut survey = healthy();
    change(&mut survey);
    first_problem(&survey).unwrap_or_default()
}

fn shard(survey: &mut Survey) -> &mut ShardOverview {
    &mut survey.overview.shards[0]
}

fn n3(survey: &mut Survey) -> &mut NodeOverview {
    &mut survey.overview.nodes[2]
}

#[test]
fn a_cluster_that_can_lose_any_node_is_healthy() {
    assert_eq!(first_problem(&healthy()), None);
}

#[test]
fn older_nodes_that_report_less_can_be_healthy() {
    let why = problem_after(|survey| {
        survey.metadata = None;
        for replica in &mut shard(survey).replicas {
            replica.votes = None;
        }
    });
    assert_eq!(why, "");
}

#[test]
fn a_healthy_shard_has_three_caught_up_voters() {
    let why = problem_after(|survey| shard(survey).leader = None);
    assert_eq!(why, "shard 0 has no leader");
    let why = problem_after(|survey| shard(survey).replicas[1].behind = Some(5_000));
    assert_eq!(why, "shard 0 on n2 is 5000 entries behind");
    let why = problem_after(|survey| shard(survey).replicas[2].behind = None);
    assert_eq!(why, "shard 0 on n3 does not report");
    let why = problem_after(|survey| shard(survey).replicas[2].votes = Some(false));
    assert_eq!(why, "shard 0 on n3 cannot vote yet");
    let why = problem_after(|survey| shard(survey).replicas.truncate(2));
    assert_eq!(why, "shard 0 has 2 of 3 replicas");
    let why = problem_after(|survey| n3(survey).state = Some(NodeState::Gone));
    assert_eq!(why, "shard 0 has 3 of 2 replicas");
}

#[test]
fn damage_is_waited_for_until_it_is_healed() {
    let why = problem_after(|survey| {
        let storage = survey.storage.entry(NodeId(2)).or_default();
        storage.damage = vec![(ShardId(0), "7.msgs is missing".to_owned())];
    });
    assert_eq!(why, "shard 0 on n2 is damaged: 7.msgs is missing");
}

#[test]
fn a_node_that_could_not_take_over_is_waited_for() {
    let why = problem_after(|survey| n3(survey).state = Some(NodeState::Draining));
    assert!(why.starts_with("n3 is draining"), "{why}");
    let why = problem_after(|survey| {
        n3(survey).state = Some(NodeState::Draining);
        n3(survey).alive = false;
    });
    assert!(why.starts_with("n3 is down"), "{why}");
    let why = problem_after(|survey| n3(survey).full = true);
    assert_eq!(why, "n3 has a full disk");
    let why = problem_after(|survey| n3(survey).departing = true);
    assert_eq!(why, "n3 is leaving");
    let why = problem_after(|survey| survey.views.retain(|node, _| *node != NodeId(3)));
    assert!(why.starts_with("n3 does not respond at "), "{why}");
    let why = problem_after(|survey| survey.views.extend([(NodeId(3), 6)]));
    assert_eq!(why, "n3 has not received the latest cluster state");
    let not_ready = |why: &str| {
        let why = Some(why.to_owned());
        problem_after(|survey| drop(survey.readiness.insert(NodeId(3), why)))
    };
    assert_eq!(not_ready("cut off"), "n3 is not ready: cut off");
    // This node's removal was cancelled.
    let why = not_ready("draining");
    assert_eq!(why, "n3 takes no clients until it is restarted");
}

#[test]
fn the_metadata_must_also_survive_the_loss_of_a_node() {
    fn metadata(survey: &mut Survey) -> &mut Metadata {
        survey.metadata.as_mut().unwrap()
    }
    let why = problem_after(|survey| metadata(survey).leader = None);
    assert_eq!(why, "the metadata has no leader");
    let why = problem_after(|survey| metadata(survey).voters.truncate(1));
    assert_eq!(why, "1 of 3 nodes vote in the metadata");
    let why = problem_after(|survey| metadata(survey).voters.clear());
    assert_eq!(why, "the replicas of the metadata are changing");
}

#[test]
fn a_node_that_lacks_few_entries_but_many_bytes_is_waited_for() {
    let why = problem_after(|survey| {
        let backlog = Backlog {
            replicas: 1,
            copies: 0,
            bytes: 27 << 20,
        };
        survey.conditions.entry(NodeId(3)).or_default().backlog = Some(backlog);
    });
    assert_eq!(
        why,
        "n3 is catching up: 1 replica is behind by about 27 MiB"
    );
}

#[test]
fn a_broken_link_is_named_instead_of_the_node_that_seems_down() {
    let why = problem_after(|survey| {
        n3(survey).alive = false;
        let link = |from| {
            let detail = format!("n{from} cannot call n3");
            Fault::new(Fault::BROKEN_LINK, NodeId(3), Some(NodeId(from)), detail)
        };
        survey.faults = vec![link(1), link(2)];
    });
    assert_eq!(why, "n1 cannot call n3; n2 cannot call n3");
}

#[test]
fn a_node_that_should_not_lead_is_no_fault() {
    let why = problem_after(|survey| {
        let n3 = survey.conditions.entry(NodeId(3)).or_default();
        (n3.votes_only, n3.should_not_lead) = (true, Some(ShouldNotLead::default()));
    });
    assert_eq!(why, "");
}
