//! Tests of nodes that leave permanently, and of replicas that leave their groups.

use super::*;
use crate::testing::{
    cluster, depart, done, finish_moves, home_and_away, join, place_on, refused, running_cluster,
    started,
};

/// Moves the replicas of node `from` to node `to`, for the shards that have none there yet.
fn move_all(view: &mut View, from: u64, to: u64) {
    for row in view.shards.clone() {
        let swap = |r: &Replica| if r.node.0 == from { to } else { r.node.0 };
        let nodes: Vec<u64> = row.replicas.iter().map(swap).collect();
        if row.replica_on(NodeId(to)).is_none() {
            done(view, &place_on(view, row.id.0, &nodes));
        }
    }
}

#[test]
fn a_moved_replica_is_reachable_until_its_group_has_removed_it() {
    let mut view = running_cluster(4, 4);
    let row = view.shards[0].clone();
    let from = row.replicas[2];
    let place = place_on(&view, 0, &home_and_away(&view).1);
    done(&mut view, &place);
    assert_eq!(view.shard(row.id).unwrap().leaving, [from]);
    assert_eq!(view.node_of(from.id), Some(from.node), "it may lead");
    assert!(view.holds_replicas(from.node));
    assert!(!view.has_left(row.id, from.id));
    let others = Command::Left {
        shard: row.id,
        replicas: vec![row.replicas[1].id],
    };
    let before = view.clone();
    done(&mut view, &others);
    assert_eq!(view, before, "a planned replica does not leave");
    let left = Command::Left {
        shard: row.id,
        replicas: vec![from.id],
    };
    let version = done(&mut view, &left);
    assert_eq!(done(&mut view, &left), version, "repeated");
    assert!(view.has_left(row.id, from.id));
    assert_eq!(view.node_of(from.id), None);
    let never = ReplicaId(view.next_replica);
    assert!(!view.has_left(row.id, never), "the id was never assigned");
}

#[test]
fn a_node_departs_and_is_removed_when_it_holds_nothing() {
    let mut view = running_cluster(4, 4);
    let version = done(&mut view, &depart(1, Some(4)));
    assert_eq!(done(&mut view, &depart(1, Some(4))), version, "repeated");
    assert_eq!(view.departing.get(&NodeId(1)), Some(&Some(NodeId(4))));
    done(&mut view, &started(1, 1));
    assert!(
        view.departing.contains_key(&NodeId(1)),
        "a restart does not cancel a removal"
    );
    for to in [4, 2, 3] {
        move_all(&mut view, 1, to);
        finish_moves(&mut view);
    }
    assert!(!view.holds_replicas(NodeId(1)));
    done(&mut view, &Command::RemoveNode { node: NodeId(1) });
    assert!(view.departing.is_empty());
    let gone = Refusal::NodeGone { node: NodeId(1) };
    assert_eq!(refused(&mut view, &depart(1, None)), gone);
    assert_eq!(refused(&mut view, &Command::Stay { node: NodeId(1) }), gone);
}

#[test]
fn a_departure_can_be_cancelled() {
    let mut view = cluster(4, 4);
    done(&mut view, &depart(2, None));
    let version = done(&mut view, &Command::Stay { node: NodeId(2) });
    assert!(view.departing.is_empty());
    assert_eq!(done(&mut view, &Command::Stay { node: NodeId(2) }), version);
}

#[test]
fn a_departure_is_refused_if_the_others_cannot_hold_all_replicas() {
    let mut view = cluster(3, 4);
    let few = refused(&mut view, &depart(1, None));
    assert_eq!(
        few,
        Refusal::TooFewNodes {
            shard: ShardId(0),
            replicas: 3,
            nodes: 2
        }
    );
    let mut view = cluster(4, 4);
    done(&mut view, &depart(1, None));
    let second = refused(&mut view, &depart(2, None));
    assert!(
        matches!(second, Refusal::TooFewNodes { nodes: 2, .. }),
        "{second:?}"
    );
}

#[test]
fn a_successor_is_another_node_that_stays_and_has_its_data() {
    let mut view = cluster(5, 4);
    let bad = |node| Refusal::BadSuccessor { node: NodeId(node) };
    assert_eq!(refused(&mut view, &depart(1, Some(1))), bad(1));
    done(&mut view, &Command::RecordDataLoss { node: NodeId(2) });
    assert_eq!(refused(&mut view, &depart(1, Some(2))), bad(2));
    let unknown = Refusal::UnknownNode { node: NodeId(9) };
    assert_eq!(refused(&mut view, &depart(1, Some(9))), unknown);
    done(&mut view, &depart(1, Some(5)));
    assert_eq!(refused(&mut view, &depart(2, Some(1))), bad(1));
}

#[test]
fn a_lost_node_is_replaced_only_while_the_others_are_a_majority() {
    let mut view = cluster(4, 4);
    done(&mut view, &Command::RecordDataLoss { node: NodeId(1) });
    let mut two = view.clone();
    done(&mut view, &depart(1, Some(4)));
    done(&mut two, &Command::RecordDataLoss { node: NodeId(2) });
    for name in ["n5", "n6", "n7"] {
        join(&mut two, name);
    }
    let closed = refused(&mut two, &depart(1, None));
    assert!(
        matches!(closed, Refusal::NoMajority { shard: Some(_) }),
        "{closed:?}"
    );
}
