use std::collections::BTreeSet;

use fanfare_core::testing::{CLUSTER, cluster, done, node, started_with};

use super::*;

fn record_start(view: &mut View, generation: u64, peer: &str) {
    let mut node = node(2);
    node.addresses.peer = peer.to_owned();
    done(view, &started_with(generation, node));
}

fn replica_2_address(routes: &Routes) -> String {
    routes.replica(ReplicaId(2)).unwrap().address
}

#[test]
fn replicas_of_all_groups_are_found_on_their_nodes() {
    let routes = Routes::default();
    assert_eq!(routes.replica(ReplicaId(2)), None);
    routes.update(&cluster(2, 1));
    assert_eq!(replica_2_address(&routes), "n2:7070");
    let shards: BTreeSet<NodeId> = [3, 4]
        .map(|id| routes.replica(ReplicaId(id)).unwrap().node)
        .into();
    assert_eq!(shards, BTreeSet::from([NodeId(1), NodeId(2)]));
    assert_eq!(routes.replica(ReplicaId(5)), None);
}

#[test]
fn old_views_from_a_replayed_log_do_not_revert_routes() {
    let routes = Routes::default();
    let old = cluster(2, 1);
    let mut new = old.clone();
    record_start(&mut new, 1, "moved:1");
    routes.update(&new);
    routes.update(&old);
    routes.update(&View::empty());
    assert_eq!(replica_2_address(&routes), "moved:1");
}

#[test]
fn a_newer_generation_overrides_the_address_until_the_view_catches_up() {
    let routes = Routes::default();
    let mut view = cluster(2, 1);
    record_start(&mut view, 1, "n2:1");
    routes.update(&view);
    let seed_target = |node: u64, generation, peer: &str| Target {
        cluster: CLUSTER,
        node: NodeId(node),
        generation: Generation(generation),
        address: peer.to_owned(),
    };
    routes.record_seed_address(seed_target(2, 1, "same:1"));
    assert_eq!(replica_2_address(&routes), "n2:1", "not later");
    routes.record_seed_address(Target {
        cluster: ClusterId(8),
        ..seed_target(2, 9, "other:1")
    });
    assert_eq!(replica_2_address(&routes), "n2:1", "another cluster's");
    routes.record_seed_address(seed_target(2, 2, "moved:1"));
    assert_eq!(replica_2_address(&routes), "moved:1");
    routes.record_seed_address(seed_target(9, 2, "stranger:1"));
    assert_eq!(routes.node(NodeId(9)), None, "not of this cluster");
    record_start(&mut view, 2, "again:1");
    routes.update(&view);
    assert_eq!(replica_2_address(&routes), "again:1");
}
