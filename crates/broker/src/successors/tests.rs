use fanfare_core::testing::{node, shard_row};
use fanfare_core::view::Node;

use super::*;

fn view(states: &[(u64, NodeState)]) -> View {
    let node = |&(id, state): &(u64, NodeState)| (NodeId(id), Node { state, ..node(id) });
    View {
        nodes: states.iter().map(node).collect(),
        ..View::empty()
    }
}

fn row(preferred: u64) -> ShardRow {
    ShardRow {
        preferred: Some(NodeId(preferred)),
        ..shard_row(0, [(11, 1), (12, 2), (13, 3)])
    }
}

use NodeState::{Active, Draining};

#[test]
fn leadership_goes_to_the_preferred_node_or_is_spread_evenly() {
    let view = view(&[(1, Draining), (2, Active), (3, Active)]);
    let mut successors = Successors::default();
    let mut successor = |preferred| successors.choose(&view, &row(preferred), NodeId(1), |_| true);
    assert_eq!(successor(3), Some(ReplicaId(13)));
    assert_eq!(successor(3), Some(ReplicaId(13)));
    for _ in 0..2 {
        assert_eq!(successor(1), Some(ReplicaId(12)));
    }
    assert_eq!(successor(1), Some(ReplicaId(12)), "ties go to the first");
    assert_eq!(successor(1), Some(ReplicaId(13)));
}

#[test]
fn leaving_or_lagging_replicas_do_not_take_over() {
    let all_leave = view(&[(1, Draining), (2, Draining), (3, Draining)]);
    let mut successors = Successors::default();
    assert_eq!(
        successors.choose(&all_leave, &row(2), NodeId(1), |_| true),
        None
    );
    let view = view(&[(1, Draining), (2, Active), (3, Active)]);
    let near = |id| id == ReplicaId(13);
    assert_eq!(
        successors.choose(&view, &row(2), NodeId(1), near),
        Some(ReplicaId(13))
    );
    assert_eq!(
        successors.choose(&view, &row(2), NodeId(1), |_| false),
        None
    );
}
