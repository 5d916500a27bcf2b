//! Tests of the cluster metadata: which nodes are admitted or refused, and which changes are
//! permanent.

use super::*;
use crate::rule::CreatePolicy;
use crate::testing::{
    CLUSTER, add_node, addresses, begin_all, bootstrap, cluster, done, home_and_away, join, node,
    place_on, refused, retain, running_cluster, started, started_with,
};

#[test]
fn nothing_comes_before_the_bootstrap_and_there_is_no_second_one() {
    let mut view = View::empty();
    assert_eq!(refused(&mut view, &started(1, 1)), Refusal::NotBootstrapped);
    done(&mut view, &Command::Bootstrap(bootstrap(3, 4)));
    assert_eq!(view.cluster, CLUSTER);
    assert_eq!(view.shards.len(), 4);
    let again = refused(&mut view, &Command::Bootstrap(bootstrap(3, 4)));
    assert_eq!(again, Refusal::Bootstrapped { cluster: CLUSTER });
}

#[test]
fn a_bootstrap_that_contradicts_itself_is_refused() {
    let bad = |change: fn(&mut Bootstrap)| {
        let mut bootstrap = bootstrap(3, 4);
        change(&mut bootstrap);
        refused(&mut View::empty(), &Command::Bootstrap(bootstrap))
    };
    let changes: [fn(&mut Bootstrap); 8] = [
        |b| b.shards.clear(),
        |b| b.nodes.clear(),
        |b| b.nodes[1].name = "n1".to_owned(),
        |b| b.nodes[1].id = NodeId(1),
        |b| b.meta[1].id = ReplicaId(1),
        |b| b.meta[1].node = NodeId(9),
        |b| b.shards[0].nodes = vec![NodeId(1), NodeId(1)],
        |b| b.shards.swap(0, 1),
    ];
    for change in changes {
        assert_eq!(bad(change), Refusal::BadBootstrap);
    }
}

#[test]
fn replica_ids_of_shards_come_after_those_of_the_metadata_group_and_are_distinct() {
    let view = cluster(3, 4);
    let ids: Vec<u64> = view
        .meta
        .iter()
        .chain(view.shards.iter().flat_map(|row| &row.replicas))
        .map(|replica| replica.id.0)
        .collect();
    assert_eq!(ids, (1..=15).collect::<Vec<_>>());
    assert_eq!(view.next_replica, 16);
    assert_eq!(
        view.node_of(ReplicaId(4)),
        Some(view.shards[0].replicas[0].node)
    );
}

#[test]
fn a_start_is_recorded_once_and_an_older_one_is_refused() {
    let mut view = cluster(3, 4);
    assert_eq!(done(&mut view, &started(2, 1)), 2);
    assert_eq!(
        done(&mut view, &started(2, 1)),
        2,
        "repeating it changes nothing"
    );
    assert_eq!(done(&mut view, &started(2, 5)), 3);
    let old = refused(&mut view, &started(2, 4));
    assert_eq!(
        old,
        Refusal::OldGeneration {
            node: NodeId(2),
            recorded: Generation(5)
        }
    );
    assert_eq!(
        refused(&mut view, &started(9, 1)),
        Refusal::UnknownNode { node: NodeId(9) }
    );
}

#[test]
fn a_start_on_another_disk_or_the_same_start_of_another_machine_is_refused() {
    let mut view = cluster(3, 4);
    let (mut swapped, mut copied) = (node(2), node(2));
    (swapped.disk, copied.addresses) = (DiskId(3), addresses("elsewhere"));
    let (node, recorded) = (NodeId(2), DiskId(2));
    let refusal = refused(&mut view, &started_with(1, swapped));
    assert_eq!(refusal, Refusal::WrongDisk { node, recorded });
    let version = done(&mut view, &started(2, 1));
    let refusal = refused(&mut view, &started_with(1, copied));
    assert_eq!(refusal, Refusal::NameTaken { node });
    assert_eq!(done(&mut view, &started(2, 1)), version, "its own is known");
}

#[test]
fn a_node_that_lost_its_data_never_starts_again() {
    let mut view = cluster(3, 4);
    done(&mut view, &started(2, 1));
    let version = done(&mut view, &Command::RecordDataLoss { node: NodeId(2) });
    assert_eq!(
        done(&mut view, &Command::RecordDataLoss { node: NodeId(2) }),
        version
    );
    assert_eq!(
        refused(&mut view, &started(2, 2)),
        Refusal::DataLoss { node: NodeId(2) }
    );
}

#[test]
fn a_lost_replica_gets_a_successor_with_a_new_id() {
    let mut view = cluster(3, 4);
    let row = view.shards[1].clone();
    let old = row.replica_on(NodeId(2)).unwrap();
    let lost = |node| Command::ReplicasLost {
        node: NodeId(node),
        replicas: vec![old, ReplicaId(9_999)],
    };
    let version = view.version;
    assert_eq!(done(&mut view, &lost(2)), version, "it has not begun");
    begin_all(&mut view);
    let version = view.version;
    assert_eq!(done(&mut view, &lost(1)), version, "it is not on that node");
    let next = ReplicaId(view.next_replica);
    assert_eq!(done(&mut view, &lost(2)), version + 1);
    assert_eq!(view.shards[1].replica_on(NodeId(2)), Some(next));
    assert_eq!(view.next_replica, next.0 + 1);
    for node in [1, 3] {
        assert_eq!(
            view.shards[1].replica_on(NodeId(node)),
            row.replica_on(NodeId(node))
        );
    }
    assert_eq!(done(&mut view, &lost(2)), version + 1, "repeated");
    let gone = refused(&mut view, &lost(7));
    assert_eq!(gone, Refusal::UnknownNode { node: NodeId(7) });
}

#[test]
fn a_drain_ends_with_the_next_start_and_a_late_one_is_refused() {
    let mut view = cluster(3, 4);
    done(&mut view, &started(1, 1));
    let drain = Command::Draining {
        node: NodeId(1),
        generation: Generation(1),
    };
    done(&mut view, &drain);
    assert_eq!(view.nodes[&NodeId(1)].state, NodeState::Draining);
    done(&mut view, &started(1, 2));
    assert_eq!(view.nodes[&NodeId(1)].state, NodeState::Active);
    assert!(matches!(
        refused(&mut view, &drain),
        Refusal::OldGeneration { .. }
    ));
}

#[test]
fn ids_are_never_reused() {
    let mut view = running_cluster(4, 4);
    let first = join(&mut view, "n5");
    let again = join(&mut view, "n5");
    assert_eq!(again, first, "the same name and disk is the same node");
    done(&mut view, &Command::RemoveNode { node: first.0 });
    assert_eq!(view.meta_on(first.0), None);
    let second = join(&mut view, "n5");
    assert!(
        second.0 > first.0 && second.1 > first.1,
        "{first:?}, {second:?}"
    );
    let gone = refused(&mut view, &started(first.0.0, 1));
    assert_eq!(gone, Refusal::NodeGone { node: first.0 });
}

#[test]
fn a_name_is_taken_while_its_node_lives() {
    let mut view = cluster(3, 4);
    assert_eq!(
        refused(&mut view, &add_node("n2")),
        Refusal::NameTaken { node: NodeId(2) }
    );
}

#[test]
fn a_leaving_replica_can_be_reinstated_but_gets_a_new_id_once_it_has_left() {
    let mut view = running_cluster(4, 4);
    let shard = ShardId(0);
    let (home, away) = home_and_away(&view);
    let before = view.shards[0].replicas.clone();
    let move_to = |view: &mut View, nodes: &[u64]| done(view, &place_on(view, 0, nodes));
    move_to(&mut view, &away);
    assert_eq!(
        view.shards[0].replicas[..2],
        before[..2],
        "a node that stays keeps its replica"
    );
    let copy = view.shards[0].replicas[2];
    move_to(&mut view, &home);
    assert_eq!(view.shards[0].replicas, before, "its group still has it");
    assert_eq!(view.shards[0].leaving, [copy], "the other one goes instead");
    let left = |replica: Replica| Command::Left {
        shard,
        replicas: vec![replica.id],
    };
    let version = view.version;
    let late = done(&mut view, &left(before[2]));
    assert_eq!(late, version, "a planned replica stays");
    done(&mut view, &left(copy));
    move_to(&mut view, &away);
    done(&mut view, &left(before[2]));
    move_to(&mut view, &home);
    assert!(view.shards[0].replica_on(NodeId(home[2])).unwrap() > before[2].id);
}

#[test]
fn a_plan_from_an_older_view_or_against_the_rules_is_refused() {
    let mut view = cluster(4, 4);
    let (_, moved) = home_and_away(&view);

    let early = place_on(&view, 0, &moved);
    assert_eq!(
        refused(&mut view, &early),
        Refusal::NotBegun { shard: ShardId(0) }
    );
    begin_all(&mut view);
    assert_eq!(
        refused(&mut view, &early),
        Refusal::StalePlan {
            version: view.version
        }
    );
    let bad = Refusal::BadPlacement { shard: ShardId(0) };
    for nodes in [&[1, 1][..], &[][..], &[1, 9][..]] {
        let command = place_on(&view, 0, nodes);
        assert_eq!(refused(&mut view, &command), bad);
    }
    let good = place_on(&view, 0, &moved);
    done(&mut view, &good);
}

#[test]
fn a_node_is_not_removed_if_a_group_would_lose_its_majority() {
    let mut view = cluster(3, 4);
    done(&mut view, &Command::RecordDataLoss { node: NodeId(3) });
    let no = refused(&mut view, &Command::RemoveNode { node: NodeId(1) });
    assert_eq!(no, Refusal::NoMajority { shard: None });
    done(&mut view, &Command::RemoveNode { node: NodeId(3) });
    let no = refused(&mut view, &Command::RemoveNode { node: NodeId(1) });
    assert!(matches!(no, Refusal::NoMajority { .. }));
}

#[test]
fn rules_carry_the_version_of_the_view_that_holds_them() {
    let mut view = cluster(1, 4);
    let pattern: crate::name::TopicPattern = "chat.*".parse().unwrap();
    let put = |count| Command::PutRule {
        pattern: pattern.clone(),
        rules: retain(count),
    };
    assert_eq!(done(&mut view, &put(5)), view.rules.version);
    assert!(matches!(refused(&mut view, &put(0)), Refusal::BadRule(_)));
    let create = CreatePolicy::Explicit;
    done(
        &mut view,
        &Command::SetCreatePolicy {
            create,
            max_topics: 10,
        },
    );
    assert_eq!((view.rules.create, view.rules.max_topics), (create, 10));
    assert_eq!(view.rules.version, 3);
    let delete = Command::DeleteRule { pattern };
    done(&mut view, &delete);
    assert_eq!(view.rules.version, view.version);
    assert_eq!(refused(&mut view, &delete), Refusal::NoSuchRule);
}
