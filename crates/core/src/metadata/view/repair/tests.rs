use super::*;
use crate::placement;
use crate::testing::{add_node, begin_all, cluster, done, refused};
use crate::view::Command;

fn repair(view: &View, shard: u32, from: ReplicaId) -> Command {
    Command::RepairShard {
        base: view.version,
        shard: ShardId(shard),
        node: NodeId(1),
        from,
    }
}

#[test]
fn a_repaired_shard_has_one_fresh_replica_and_is_filled_by_moves() {
    let mut view = cluster(3, 4);
    let old = view.shards[0].replica_on(NodeId(1)).unwrap();
    let early = repair(&view, 0, old);
    let no = refused(&mut view, &early);
    assert_eq!(no, Refusal::NotBegun { shard: ShardId(0) });
    begin_all(&mut view);
    let stale = repair(&view, 0, old);
    for node in [2, 3] {
        done(&mut view, &Command::RecordDataLoss { node: NodeId(node) });
    }
    assert!(matches!(
        refused(&mut view, &stale),
        Refusal::StalePlan { .. }
    ));
    let fresh = ReplicaId(view.next_replica);
    let now = repair(&view, 0, old);
    done(&mut view, &now);
    let row = &view.shards[0];
    assert_eq!(row.present().map(|r| r.id).collect::<Vec<_>>(), [fresh]);
    assert_eq!(
        row.repaired,
        Some(Repaired {
            from: old,
            to: fresh,
            recreated: None
        })
    );
    assert!(view.has_left(ShardId(0), old));
    // A copy from the previous group cannot start another repair.
    let again = repair(&view, 0, old);
    let no = refused(&mut view, &again);
    assert_eq!(no, Refusal::BadPlacement { shard: ShardId(0) });
    // With new nodes, the planner adds the missing replicas and reuses no old copy.
    for name in ["n4", "n5"] {
        view.apply(&add_node(name));
    }
    let plan = placement::plan(&view, &BTreeSet::new());
    let next = plan.iter().find(|row| row.shard == ShardId(0)).unwrap();
    assert_eq!(next.nodes.len(), 3, "{next:?}");
    assert!(!next.nodes.contains(&NodeId(2)), "{next:?}");
}

#[test]
fn repaired_metadata_reuses_no_id_and_marks_the_lost_nodes() {
    let mut view = cluster(4, 4);
    let (before, lost) = (view.clone(), BTreeSet::from([NodeId(2), NodeId(3)]));
    let first = view.repair_meta(NodeId(1), &lost).unwrap();
    assert!(first.0 > before.next_replica + 1_000_000);
    assert!(view.next_node > before.next_node + 1_000);
    assert!(view.version > before.version + 100_000);
    assert_eq!(view.rules.version, view.version);
    assert_eq!(view.hooks.version, view.version);
    assert_eq!(view.meta_on(NodeId(1)), Some(first));
    assert!(view.meta_on(NodeId(4)) > Some(first));
    assert_eq!(view.meta_on(NodeId(2)), None);
    let store = |id| view.nodes[&NodeId(id)].store;
    assert_eq!(store(2), StoreState::DataLoss);
    assert_eq!(store(4), StoreState::ReadWrite);
    let voters: Vec<_> = placement::meta_voters(&view)
        .iter()
        .map(|r| r.node)
        .collect();
    assert_eq!(voters, [NodeId(1), NodeId(4)]);
    let lost_one = view.repair_meta(NodeId(2), &BTreeSet::new());
    assert_eq!(lost_one, Err(Refusal::DataLoss { node: NodeId(2) }));
}
