//! Tests of what a node does when its old cluster calls it.

use super::*;
use crate::level::KNOWN;
use crate::testing::cluster_at;

const NOW_MS: u64 = 1_790_000_000_000;
const RANDOM: u128 = 0x1234_5678_9abc_def0_1234_5678_9abc_def0;

fn claim() -> Claim {
    Claim {
        cluster: new_cluster_id(u128::MAX, NOW_MS - 1),
        has_own_name: true,
        has_majority: true,
    }
}

/// Returns a cluster of `nodes` that has just been created.
fn created_now(nodes: u64) -> View {
    View {
        cluster: new_cluster_id(RANDOM, NOW_MS),
        ..cluster_at(KNOWN, nodes, 1)
    }
}

#[test]
fn only_the_later_of_two_clusters_stops() {
    let own = created_now(1);
    let prevails =
        |cluster, own: &View| Claim { cluster, ..claim() }.prevails(Standing::Member(own), NOW_MS);
    assert!(prevails(claim().cluster, &own));
    assert!(!prevails(new_cluster_id(0, NOW_MS + 1), &own));
    // A cluster of an older release counts as the earlier one.
    let cluster = ClusterId(RANDOM);
    assert!(prevails(cluster, &own));
    assert!(!prevails(claim().cluster, &View { cluster, ..own }));
}

#[test]
fn a_member_of_a_larger_or_a_restored_cluster_never_stops() {
    let restored = View {
        lineage: Some(claim().cluster),
        ..created_now(1)
    };
    for own in [created_now(2), restored] {
        assert!(!claim().prevails(Standing::Member(&own), NOW_MS));
    }
}

#[test]
fn a_cluster_without_a_majority_stops_neither_an_established_node_nor_a_waiting_one() {
    let (own, later) = (created_now(1), NOW_MS + YOUNG_MS);
    let minority = Claim {
        has_majority: false,
        ..claim()
    };
    assert!(minority.prevails(Standing::Founding, NOW_MS));
    assert!(minority.prevails(Standing::Member(&own), NOW_MS));
    for standing in [Standing::Member(&own), Standing::Waiting] {
        assert!(!minority.prevails(standing, later));
        assert!(claim().prevails(standing, later));
    }
}

#[test]
fn a_node_with_another_name_is_only_kept_from_creating_a_cluster() {
    let stranger = Claim {
        has_own_name: false,
        ..claim()
    };
    assert!(stranger.prevails(Standing::Founding, NOW_MS));
    assert!(!stranger.prevails(Standing::Waiting, NOW_MS));
    assert!(!stranger.prevails(Standing::Member(&created_now(1)), NOW_MS));
}

#[test]
fn a_call_counts_only_for_a_member_that_has_run_at_this_address() {
    let (mut view, called) = (created_now(3), NodeId(1));
    let address = view.nodes[&called].addresses.peer.clone();
    view.nodes.get_mut(&called).unwrap().generation = Generation(0);
    assert!(member_at(&view, called, &address).is_none());
    view.nodes.get_mut(&called).unwrap().generation = Generation(1);
    assert!(member_at(&view, called, &address).is_some());
    assert!(member_at(&view, called, "elsewhere:7070").is_none());
}
