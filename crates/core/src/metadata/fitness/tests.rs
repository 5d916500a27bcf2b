//! Stories of clusters whose nodes compare themselves with each other four times a second.

mod cluster;

use cluster::{Cluster, secs};

use super::*;

fn broken(from: u64, to: u64) -> Fault {
    let (from, to) = (NodeId(from), NodeId(to));
    Fault::BrokenLink { from, to }
}

#[test]
fn two_nodes_that_miss_each_other_leave_their_shards_to_the_third_until_the_repair() {
    let mut cluster = Cluster::of(3);
    cluster.block(&[(1, 2), (2, 1)]);
    cluster.run(secs(5));
    assert_eq!(cluster.leaders(), [3, 3, 3]);
    for node in 1..=3 {
        assert_eq!(cluster.faults(node), [broken(1, 2), broken(2, 1)]);
    }
    cluster.run(secs(600));
    cluster.block(&[]);
    cluster.run(secs(25));
    assert_eq!(
        (cluster.leaders(), cluster.faults(3)),
        (vec![3, 3, 3], vec![])
    );
    cluster.run(secs(10));
    assert_eq!((cluster.leaders(), cluster.moves()), (vec![1, 2, 3], 4));
}

#[test]
fn a_node_that_nobody_can_call_gives_up_its_shards_and_the_others_keep_theirs() {
    let mut cluster = Cluster::of(3);
    cluster.block(&[(2, 1), (3, 1)]);
    cluster.run(secs(60));
    assert_eq!((cluster.leaders(), cluster.moves()), (vec![2, 2, 3], 1));
    for node in 1..=3 {
        assert_eq!(cluster.faults(node), [broken(2, 1), broken(3, 1)]);
    }
}

#[test]
fn a_node_that_the_others_have_never_been_able_to_call_gives_up_its_shards() {
    let mut cluster = Cluster::of(3);
    cluster.block_from_start(&[(2, 1), (3, 1)]);
    cluster.run(secs(10));
    assert_eq!((cluster.leaders(), cluster.moves()), (vec![2, 2, 3], 1));
}

#[test]
fn a_node_that_calls_nobody_is_the_only_one_that_should_not_lead() {
    let mut cluster = Cluster::of(5);
    cluster.block(&[(5, 1), (5, 2), (5, 3), (5, 4)]);
    cluster.run(secs(10));
    assert_eq!(cluster.unfit(1), [(5, Unfit::BrokenLink)]);
}

#[test]
fn a_link_is_broken_while_its_heartbeats_work_but_new_connections_fail() {
    let mut cluster = Cluster::of(3);
    cluster.refuse_new_connections((2, 1));
    cluster.run(secs(6));
    assert_eq!(
        (cluster.leaders(), cluster.faults(1)),
        (vec![3, 3, 3], vec![broken(2, 1)])
    );
}

#[test]
fn a_link_that_fails_again_is_still_a_fault_while_it_works() {
    let mut cluster = Cluster::of(3);
    let faults = [5, 15, 25].map(|up| {
        cluster.block(&[(1, 2)]);
        cluster.run(secs(5));
        cluster.block(&[]);
        cluster.run(secs(up));
        cluster.faults(3)
    });
    assert_eq!(faults, [vec![], vec![broken(1, 2)], vec![]]);
}

/// Tries every combination of the six directions.
#[test]
fn no_move_makes_a_shard_unreachable_for_a_node_and_a_pair_that_exchanges_calls_serves_all() {
    let directions = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
    for combination in 0..64 {
        let is_blocked = |(at, _): &(usize, (u64, u64))| combination >> at & 1 == 1;
        let blocked = directions.into_iter().enumerate().filter(is_blocked);
        let blocked: Vec<(u64, u64)> = blocked.map(|(_, direction)| direction).collect();
        let calls = |from, to| !blocked.contains(&(from, to));
        let mut cluster = Cluster::of(3);
        cluster.block(&blocked);
        cluster.run(secs(60));
        for (before, now) in (1..).zip(cluster.leaders()) {
            let is_kept = |node| !calls(node, before) || calls(node, now);
            assert!((1..=3).all(is_kept), "{blocked:?}: {before} to {now}");
            // A leader that calls nobody is replaced by an election, which this model lacks.
            let has_majority = (1..=3).any(|node| node != before && calls(before, node));
            for (a, b) in directions {
                let must_serve = has_majority && calls(a, b) && calls(b, a);
                assert!(
                    !must_serve || calls(a, now),
                    "{blocked:?}: {a} misses {now}"
                );
            }
        }
        assert!(cluster.moves() <= 3, "{blocked:?}");
    }
}

#[test]
fn a_node_that_dies_pauses_or_returns_moves_no_other_leader_and_is_no_broken_link() {
    for down_ms in (1_000..8_000).step_by(250) {
        let mut cluster = Cluster::of(3);
        cluster.block(&[(1, 3), (3, 1), (2, 3), (3, 2)]);
        for _ in 0..down_ms / 250 {
            cluster.run(Duration::from_millis(250));
            assert_eq!(cluster.faults(1), []);
        }
        // One link reconnects three seconds after the other.
        cluster.block(&[(1, 3), (3, 1)]);
        cluster.run(secs(3));
        cluster.block(&[]);
        cluster.run(secs(10));
        assert_eq!(cluster.leaders()[..2], [1, 2], "after {down_ms} ms");
    }
}

#[test]
fn a_link_that_keeps_failing_moves_each_leader_once() {
    for (down, up) in [(5, 2), (5, 20), (6, 6), (10, 3)] {
        let mut cluster = Cluster::of(3);
        for _ in 0..600 / (down + up) {
            cluster.block(&[(1, 2), (2, 1)]);
            cluster.run(secs(down));
            cluster.block(&[]);
            cluster.run(secs(up));
        }
        assert_eq!((cluster.leaders(), cluster.moves()), (vec![3, 3, 3], 2));
    }
}

#[test]
fn brief_failures_prolong_a_recovery_and_each_relapse_doubles_it() {
    let mut cluster = Cluster::of(3);
    let mut fail = |times: &[(u64, u64)]| {
        for &(down, up) in times {
            cluster.block(&[(1, 2), (2, 1)]);
            cluster.run(secs(down));
            cluster.block(&[]);
            cluster.run(secs(up));
        }
        let moves = cluster.moves();
        let returned = (1..).find(|_| {
            cluster.run(secs(10));
            cluster.leaders() == [1, 2, 3]
        });
        (moves, returned.unwrap() * 10)
    };
    assert_eq!(fail(&[(6, 20), (2, 20), (2, 20), (2, 1)]), (2, 30));
    assert_eq!(fail(&[(6, 1)]), (6, 60));
    assert_eq!(fail(&[(6, 1)]), (10, 120));
}

#[test]
fn one_hung_disk_moves_its_leaders_but_a_stall_of_all_disks_moves_none() {
    let mut cluster = Cluster::of(3);
    cluster.hang(&[1, 2, 3]);
    cluster.run(secs(20));
    assert_eq!(cluster.faults(1).len(), 3);
    // The disks do not return at the same moment.
    cluster.hang(&[1]);
    cluster.run(secs(2));
    cluster.hang(&[]);
    cluster.run(secs(10));
    assert_eq!(cluster.moves(), 0);

    cluster.hang(&[2]);
    cluster.run(secs(4));
    assert_eq!(cluster.leaders(), [1, 1, 3]);
    assert_eq!(cluster.unfit(3), [(2, Unfit::HungDisk)]);
}

#[test]
fn disks_that_stall_in_turn_do_not_chase_the_leaders_around() {
    let mut cluster = Cluster::of(3);
    for node in (1..=3).cycle().take(60) {
        cluster.hang(&[node]);
        cluster.run(secs(4));
        cluster.hang(&[]);
        cluster.run(secs(6));
    }
    assert!(cluster.moves() <= 3, "{} moves", cluster.moves());
}

#[test]
fn a_distant_node_is_a_fault_unless_it_only_votes_or_all_are_distant() {
    let mut cluster = Cluster::of(3);
    cluster.far = vec![2];
    cluster.run(secs(15));
    assert_eq!(cluster.leaders(), [1, 1, 3]);
    let (node, round_trip) = (NodeId(2), cluster::FAR);
    assert_eq!(cluster.faults(1), [Fault::Distant { node, round_trip }]);
    cluster.votes_only = vec![2];
    cluster.run(secs(1));
    assert_eq!(
        (cluster.faults(1), cluster.unfit(1)),
        (vec![], vec![(2, Unfit::VotesOnly)])
    );

    let mut cluster = Cluster::of(3);
    cluster.far = vec![1, 2, 3];
    cluster.run(secs(120));
    assert_eq!((cluster.moves(), cluster.faults(1)), (0, vec![]));
}

#[test]
fn a_node_that_only_votes_leads_while_it_alone_is_reachable_for_all() {
    let mut cluster = Cluster::of(3);
    cluster.votes_only = vec![3];
    cluster.run(secs(5));
    assert_eq!(cluster.leaders(), [1, 2, 1]);
    cluster.block(&[(1, 2), (2, 1)]);
    cluster.run(secs(5));
    assert_eq!(cluster.leaders(), [3, 3, 3]);
    cluster.block(&[]);
    cluster.run(secs(15));
    assert!(!cluster.leaders().contains(&3));
}

#[test]
fn a_node_that_an_edge_node_cannot_call_gives_up_its_shards() {
    let mut cluster = Cluster::of(3);
    let fault = EdgeFault {
        target: NodeId(1),
        edge: NodeId(77),
        edge_name: "e1".to_owned(),
    };
    cluster.edge_faults = vec![fault.clone()];
    cluster.run(secs(3));
    assert_eq!(cluster.leaders(), [2, 2, 3]);
    assert_eq!(cluster.faults(1), [Fault::BrokenEdgeLink(fault)]);
}

#[test]
fn a_node_of_an_earlier_release_is_not_taken_for_one_without_broken_links() {
    let mut cluster = Cluster::of(3);
    cluster.old = vec![2];
    cluster.block(&[(1, 3), (3, 1), (2, 3), (3, 2)]);
    cluster.run(secs(60));
    assert_eq!(cluster.moves(), 0);
    cluster.block(&[]);
    cluster.run(secs(10));
    cluster.hang(&[1]);
    cluster.run(secs(4));
    assert_eq!(cluster.leaders()[0], 2);
}

#[test]
fn a_successor_needs_a_majority_without_the_hung_leader() {
    let mut cluster = Cluster::of(5);
    cluster.block(&[(2, 3)]);
    cluster.hang(&[1]);
    cluster.run(secs(12));
    let successors = &cluster.verdict(1).successors;
    let may = |voters: [u64; 3]| successors.should_take_over(NodeId(2), &voters.map(NodeId));
    assert!(may([2, 4, 5]) && may([1, 2, 4]) && !may([1, 2, 3]));
}
