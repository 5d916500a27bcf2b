//! Tests of the readiness of a node whose replicas are behind.

use super::super::catch_up::{COPY_GRACE, QUIET_TIME};
use super::*;

const CURRENT: OwnLag = OwnLag {
    is_behind: false,
    is_copying: false,
    is_unknown: false,
    has_stand_in: true,
};
const BEHIND: OwnLag = OwnLag {
    is_behind: true,
    ..CURRENT
};
const COPYING: OwnLag = OwnLag {
    is_copying: true,
    ..BEHIND
};
const CATCHING_UP: Option<Reason> = Some(Reason::CatchingUp);

fn with(lag: OwnLag) -> ReadinessInput {
    ReadinessInput {
        lag,
        ..facts(reach(16))
    }
}

#[test]
fn a_node_that_returns_behind_is_ready_only_once_it_has_caught_up() {
    let mut node = Node::starting();
    assert_eq!(node.run_for(3_600, &with(BEHIND)).0, CATCHING_UP);
    assert_eq!(node.evaluate(&with(CURRENT)), None);
    // The same holds after a partition.
    assert_eq!(node.run_for(9, &shared(0)).0, Some(Reason::NoLeader));
    assert_eq!(node.run_for(60, &with(BEHIND)).0, CATCHING_UP);
    assert_eq!(node.run_for(9, &with(CURRENT)).0, None);
}

#[test]
fn lag_under_a_flood_leaves_a_serving_node_ready() {
    assert_eq!(Node::ready().run_for(3_600, &with(BEHIND)), (None, None));
}

#[test]
fn a_serving_node_that_has_to_copy_the_history_is_unready_but_does_not_flap() {
    let mut node = Node::ready();
    let out = (CATCHING_UP, Some(COPY_GRACE));
    assert_eq!(node.run_for(3_600, &with(COPYING)), out);
    assert_eq!(node.run_for(9, &with(CURRENT)).0, None);
    let quiet = QUIET_TIME.as_secs() - 10;
    assert_eq!(node.run_for(quiet, &with(COPYING)), (None, None));
    assert_eq!(node.run_for(9, &with(COPYING)).0, CATCHING_UP);
}

#[test]
fn a_node_that_is_behind_serves_while_no_other_does() {
    let alone = with(OwnLag {
        has_stand_in: false,
        ..COPYING
    });
    assert_eq!(Node::ready().run_for(3_600, &alone), (None, None));
    // All nodes start together, and the others may be ready in a moment.
    let mut node = Node::starting();
    let waited = (None, Some(Readiness::NO_LEADER_GRACE));
    assert_eq!(node.run_for(60, &alone), waited);
    assert_eq!(node.evaluate(&with(BEHIND)), CATCHING_UP);
}

#[test]
fn a_shard_without_a_leader_holds_a_starting_node_only_for_an_election() {
    let unknown = OwnLag {
        is_unknown: true,
        ..CURRENT
    };
    let mut node = Node::starting();
    node.run_for(60, &with(BEHIND));
    let waited = (None, Some(Readiness::NO_LEADER_GRACE));
    assert_eq!(node.run_for(60, &with(unknown)), waited);
    let single = OwnLag {
        has_stand_in: false,
        ..unknown
    };
    assert_eq!(Node::starting().evaluate(&with(single)), None);
}
