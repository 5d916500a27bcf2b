use fanfare_types::id::{ReplicaId, Term};

use super::*;

fn view(leader: u64, term: u64, behind: Option<u64>, votes: Option<bool>) -> Overview {
    Overview {
        shards: vec![ShardOverview {
            leader: Some(NodeId(leader)),
            term: Term(term),
            replicas: vec![ReplicaOverview {
                id: ReplicaId(10),
                node: NodeId(1),
                behind,
                votes,
            }],
            ..ShardOverview::default()
        }],
        ..Overview::default()
    }
}

#[test]
fn the_lag_that_only_leaders_know_is_merged_in() {
    let (base, knows) = (view(1, 1, None, None), view(1, 1, Some(3), None));
    let others = [
        (Some(NodeId(2)), base.clone()),
        (Some(NodeId(3)), knows.clone()),
    ];
    assert_eq!(join(base, &others), knows);
    let own = view(1, 1, Some(1), None);
    assert_eq!(join(own.clone(), &others[1..]), own);
}

#[test]
fn the_view_of_the_latest_leader_wins() {
    let before = view(1, 1, Some(0), Some(false));
    let (old, new) = (
        view(1, 1, Some(5), Some(false)),
        view(2, 2, Some(0), Some(true)),
    );
    let views = [
        (Some(NodeId(1)), old),
        (Some(NodeId(2)), new.clone()),
        (Some(NodeId(3)), view(1, 1, Some(9), None)),
    ];
    assert_eq!(join(before, &views), new);
}

#[test]
fn the_faults_that_any_node_knows_are_listed_once() {
    let knows = |callers: &[u64]| {
        let link = |caller: &u64| {
            Fault::new(
                Fault::BROKEN_LINK,
                NodeId(1),
                Some(NodeId(*caller)),
                String::new(),
            )
        };
        let mut survey = Survey::default();
        survey.faults = callers.iter().map(link).collect();
        survey
    };
    let mut survey = knows(&[3]);
    add_conditions(&mut survey, NodeId(2), &knows(&[2, 3]));
    assert_eq!(survey, knows(&[2, 3]));
}
