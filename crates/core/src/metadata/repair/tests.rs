use super::*;
use crate::id::Term;
use crate::shard::At;
use crate::testing::{place_on, running_cluster};
use crate::view::Command;

const SHARD: Option<ShardId> = Some(ShardId(0));

fn copy(view: &View, node: u64, term: u64, index: u64) -> (NodeId, Vec<Copy>) {
    let row = &view.shards[0];
    let term = Term(term);
    let copy = Copy {
        shard: SHARD,
        replica: row.replica_on(NodeId(node)).unwrap(),
        last: Some(At { term, index }),
        voters: row.replicas.iter().map(|r| r.id).collect(),
        serves: false,
    };
    (NodeId(node), vec![copy])
}

fn survey(responses: &[(NodeId, Vec<Copy>)]) -> BTreeMap<NodeId, Copies> {
    let sound = |copies| Copies {
        copies,
        damaged: Vec::new(),
    };
    let all = responses.iter().cloned();
    all.map(|(node, copies)| (node, sound(copies))).collect()
}

fn verdict(view: &View, responses: &[(NodeId, Vec<Copy>)], lost: &[u64]) -> Verdict {
    let responses = survey(responses);
    let lost = lost.iter().copied().map(NodeId).collect();
    assess(view, SHARD, &responses, &lost).verdict
}

fn ready(view: &View, node: u64) -> Verdict {
    let node = NodeId(node);
    let replica = view.shards[0].replica_on(node).unwrap();
    Verdict::Ready { node, replica }
}

#[test]
fn two_lost_disks_of_three_allow_a_repair_from_the_third() {
    let mut view = running_cluster(3, 1);
    let left = copy(&view, 1, 4, 90);
    let only = std::slice::from_ref(&left);
    assert_eq!(verdict(&view, only, &[]), Verdict::MayComeBack);
    view.apply(&Command::RecordDataLoss { node: NodeId(2) });
    assert_eq!(verdict(&view, only, &[]), Verdict::MayComeBack, "one may");
    assert_eq!(
        verdict(&view, only, &[3]),
        ready(&view, 1),
        "the operator knows"
    );
    view.apply(&Command::RecordDataLoss { node: NodeId(3) });
    assert_eq!(verdict(&view, only, &[]), ready(&view, 1));
}

#[test]
fn a_node_that_reports_no_copy_is_not_expected_to_return_with_one() {
    let view = running_cluster(3, 1);
    let responses = [
        copy(&view, 1, 4, 90),
        (NodeId(2), vec![]),
        (NodeId(3), vec![]),
    ];
    assert_eq!(verdict(&view, &responses, &[]), ready(&view, 1));
    assert_eq!(verdict(&view, &responses[1..], &[1]), Verdict::NoCopy);
}

#[test]
fn a_group_that_can_recover_by_itself_is_not_repaired() {
    let view = running_cluster(3, 1);
    let mut responses = [copy(&view, 1, 4, 90), copy(&view, 2, 4, 80)];
    let reachable = 2;
    assert_eq!(
        verdict(&view, &responses, &[3]),
        Verdict::Majority { reachable }
    );
    responses[0].1[0].serves = true;
    let serves = Verdict::Serves { node: NodeId(1) };
    assert_eq!(verdict(&view, &responses[..1], &[2, 3]), serves);
}

#[test]
fn damaged_replicas_that_vote_are_a_majority_only_with_a_sound_one() {
    let view = running_cluster(3, 1);
    let mut responses = survey(&[1, 2, 3].map(|node| copy(&view, node, 4, 90)));
    for node in responses.values_mut().skip(1) {
        node.damaged.push(node.copies[0].replica);
    }
    let verdict = |responses: &_| assess(&view, SHARD, responses, &BTreeSet::new()).verdict;
    assert_eq!(verdict(&responses), Verdict::Majority { reachable: 3 });
    let mut first = responses.remove(&NodeId(1)).unwrap();
    assert_eq!(verdict(&responses), Verdict::MayComeBack);
    first.damaged.push(first.copies[0].replica);
    responses.insert(NodeId(1), first);
    assert!(matches!(verdict(&responses), Verdict::Ready { .. }));
}

#[test]
fn stopped_replicas_are_no_majority_and_a_sound_one_is_preferred() {
    let view = running_cluster(3, 1);
    let mut responses = survey(&[1, 2, 3].map(|node| copy(&view, node, 4, 90)));
    for node in responses.values_mut().skip(1) {
        node.damaged.push(node.copies[0].replica);
        node.copies[0].voters.clear();
    }
    let found = assess(&view, SHARD, &responses, &BTreeSet::new());
    assert_eq!(found.verdict, ready(&view, 1));
}

#[test]
fn a_leader_is_not_trusted_if_its_majority_was_not_reached() {
    let view = running_cluster(3, 1);
    let mut responses = [copy(&view, 1, 4, 90), copy(&view, 2, 4, 80)];
    responses[0].1[0].serves = true;
    let verdict_of = |responses: &[(NodeId, Vec<Copy>)]| {
        let responses = survey(responses);
        assess(&view, SHARD, &responses, &BTreeSet::new())
    };
    assert!(verdict_of(&responses[..1]).needs_another_survey());
    assert!(!verdict_of(&responses).needs_another_survey());
    responses[0].1[0].serves = false;
    assert!(
        !verdict_of(&responses[..1]).needs_another_survey(),
        "it does not serve"
    );
}

#[test]
fn the_best_copy_is_that_of_the_highest_term_then_of_the_longest_log() {
    let mut view = running_cluster(5, 1);
    view.apply(&place_on(&view, 0, &[1, 2, 3, 4, 5]));
    let responses = [copy(&view, 1, 4, 90), copy(&view, 2, 5, 70)];
    let lost = [3, 4, 5];
    assert_eq!(verdict(&view, &responses, &lost), ready(&view, 2));
    let responses = [copy(&view, 1, 5, 71), copy(&view, 2, 5, 70)];
    assert_eq!(verdict(&view, &responses, &lost), ready(&view, 1));
}

#[test]
fn an_abandoned_replica_counts_as_a_copy_but_not_as_a_voter() {
    let mut view = running_cluster(3, 1);
    let (mut given_up, mut left) = (copy(&view, 2, 4, 90), copy(&view, 3, 4, 90));
    let lost = Command::ReplicasLost {
        node: NodeId(2),
        replicas: vec![given_up.1[0].replica],
    };
    view.apply(&lost);
    // It is not running, so it cannot report the voters.
    given_up.1[0].voters.clear();
    let responses = [given_up.clone(), left.clone()];
    assert_eq!(verdict(&view, &responses, &[]), Verdict::MayComeBack);
    assert_eq!(verdict(&view, &responses, &[1]), ready(&view, 3));
    // Entries that only it has are not discarded.
    left.1[0].last = Some(At {
        term: Term(4),
        index: 80,
    });
    let best = Verdict::Ready {
        node: NodeId(2),
        replica: given_up.1[0].replica,
    };
    assert_eq!(verdict(&view, &[given_up, left], &[1]), best);
}

#[test]
fn a_learner_does_not_count_among_the_voters() {
    let view = running_cluster(3, 1);
    let mut responses = [1, 2].map(|node| copy(&view, node, 4, 90));
    responses[1].1[0].replica = ReplicaId(99);
    let found = assess(&view, SHARD, &survey(&responses), &BTreeSet::new());
    assert_eq!((found.copies.len(), found.voting_copies()), (2, 1));
}

#[test]
fn copies_from_before_a_repair_are_ignored() {
    let mut view = running_cluster(3, 1);
    let old = copy(&view, 2, 9, 900);
    let from = view.shards[0].replica_on(NodeId(1)).unwrap();
    let repair = Command::RepairShard {
        base: view.version,
        shard: ShardId(0),
        node: NodeId(1),
        from,
    };
    view.apply(&repair);
    assert_eq!(verdict(&view, &[old], &[1]), Verdict::NoCopy);
}
