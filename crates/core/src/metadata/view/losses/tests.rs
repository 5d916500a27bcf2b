use super::*;
use crate::id::ShardId;
use crate::testing::{cluster, done, refused, running_cluster, started};
use crate::view::Command;

fn lost(node: u64, replica: Option<ReplicaId>) -> Command {
    Command::ReplicasLost {
        node: NodeId(node),
        replicas: Vec::from_iter(replica),
    }
}

#[test]
fn a_missing_disk_is_accepted_again_but_an_abandoned_one_is_not() {
    let mut view = cluster(3, 4);
    done(&mut view, &started(2, 1));
    let missed = Command::MissDisk { node: NodeId(2) };
    let version = done(&mut view, &missed);
    assert_eq!(done(&mut view, &missed), version, "repeated");
    assert_eq!(view.nodes[&NodeId(2)].store, StoreState::DataLoss);
    // A node that kept running reports the generation that is already recorded.
    done(&mut view, &started(2, 1));
    assert_eq!(view.nodes[&NodeId(2)].store, StoreState::ReadWrite);
    done(&mut view, &missed);
    done(&mut view, &started(2, 2));
    assert_eq!(view.nodes[&NodeId(2)].store, StoreState::ReadWrite);
    done(&mut view, &missed);
    done(&mut view, &Command::RecordDataLoss { node: NodeId(2) });
    let given_up = Refusal::DataLoss { node: NodeId(2) };
    assert_eq!(refused(&mut view, &started(2, 3)), given_up);
    assert_eq!(done(&mut view, &missed), view.version, "it is worse");
    assert_eq!(refused(&mut view, &started(2, 3)), given_up);
}

#[test]
fn disks_are_marked_missing_only_while_every_group_has_a_majority_without_them() {
    let mut view = running_cluster(5, 4);
    done(&mut view, &Command::MissDisk { node: NodeId(4) });
    let both = |view: &View, a, b| {
        let mut rows = view.shards.iter();
        rows.any(|row| row.replica_on(NodeId(a)).is_some() && row.replica_on(NodeId(b)).is_some())
    };
    assert!(view.holds_replicas(NodeId(4)));
    for node in [1, 2, 3, 5] {
        let mut next = view.clone();
        let second = Command::MissDisk { node: NodeId(node) };
        match both(&view, 4, node) {
            true => {
                let no = refused(&mut next, &second);
                assert!(matches!(no, Refusal::NoMajority { shard: Some(_) }), "{no}");
            }
            false => drop(done(&mut next, &second)),
        }
    }
}

#[test]
fn a_lost_replica_keeps_its_files_until_its_successor_has_its_place() {
    let mut view = running_cluster(3, 4);
    let shard = ShardId(1);
    let lost = |view: &View, node| lost(node, view.shards[1].replica_on(NodeId(node)));
    let old = view.shards[1].replica_on(NodeId(2)).unwrap();
    let first = lost(&view, 2);
    done(&mut view, &first);
    assert!(view.is_given_up(shard, old) && !view.has_left(shard, old));
    // A second loss would stop the shard permanently, since both replicas had entries that the
    // third may lack.
    let second = lost(&view, 3);
    let no = refused(&mut view, &second);
    assert_eq!(no, Refusal::NoMajority { shard: Some(shard) });
    let again = lost(&view, 2);
    done(&mut view, &again);
    let gone: Vec<ReplicaId> = view.given_up[&shard].iter().map(|r| r.id).collect();
    assert_eq!(gone.len(), 2);
    let left = Command::Left {
        shard,
        replicas: gone,
    };
    done(&mut view, &left);
    assert!(view.has_left(shard, old) && view.given_up.is_empty());
    done(&mut view, &second);
}

#[test]
fn a_lost_metadata_replica_gets_a_successor() {
    let mut view = cluster(3, 4);
    let lost = |view: &View, node| lost(node, view.meta_on(NodeId(node)));
    let (old, next) = (lost(&view, 2), ReplicaId(view.next_replica));
    let version = done(&mut view, &old);
    assert_eq!(view.meta_on(NodeId(2)), Some(next));
    assert_eq!(done(&mut view, &old), version, "repeated");
    let mut alone = cluster(1, 4);
    let only = lost(&alone, 1);
    let no = refused(&mut alone, &only);
    assert_eq!(no, Refusal::NoMajority { shard: None });
}
