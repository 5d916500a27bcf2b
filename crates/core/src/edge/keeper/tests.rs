//! An owner and one of its keepers, among four storage nodes.

use super::*;

const RUN: u64 = 7;
const NODE: NodeId = NodeId(1);
const START: Duration = Duration::ZERO;

/// Returns an owner of the records 0 and 1, and a keeper that received them at the start.
fn pair() -> (Owner, Keeper) {
    let (mut owner, mut keeper) = (Owner::default(), Keeper::default());
    owner.add("a".into());
    owner.add("b".into());
    assert!(owner.add_keeper(NODE) && !owner.add_keeper(NODE));
    assert!(send(&mut owner, &mut keeper, START).is_new);
    (owner, keeper)
}

fn send(owner: &mut Owner, keeper: &mut Keeper, now: Duration) -> Updated {
    keeper.on_update(owner.next_update(RUN, NODE).unwrap().0, now)
}

/// Tells the keeper that these nodes have not heard from the owner.
fn unheard_by(keeper: &mut Keeper, nodes: &[u64]) -> KeeperAction {
    let responses = nodes.iter().map(|id| (NodeId(*id), false)).collect();
    keeper.on_responses(RUN, &responses, &[1, 2, 3, 4].map(NodeId), SILENCE)
}

fn ends(keeper: &mut Keeper) -> Vec<u64> {
    let KeeperAction::PublishEnds(records) = unheard_by(keeper, &[1, 2, 3]) else {
        panic!("a majority has not heard from the owner");
    };
    records.into_keys().collect()
}

#[test]
fn an_owner_is_vouched_for_during_half_of_the_silence_after_which_it_is_suspected() {
    let (mut owner, mut keeper) = pair();
    assert!(!send(&mut owner, &mut keeper, HEARTBEAT).is_new);
    assert!(keeper.has_heard_from(RUN, SILENCE / 2));
    assert!(!keeper.has_heard_from(RUN, HEARTBEAT + SILENCE / 2));
    let deadline = HEARTBEAT + SILENCE;
    assert_eq!(keeper.check(RUN, SILENCE), KeeperAction::CheckAt(deadline));
    assert_eq!(keeper.check(RUN, deadline), KeeperAction::Ask);
}

#[test]
fn half_of_the_storage_nodes_and_an_edge_node_end_nothing() {
    let step = unheard_by(&mut pair().1, &[1, 2, 9]);
    assert_eq!(step, KeeperAction::CheckAt(SILENCE + RETRY_DELAY));
}

#[test]
fn a_copy_is_dropped_if_any_node_has_heard_from_its_owner() {
    let (_, mut keeper) = pair();
    let responses = [(NODE, false), (NodeId(9), true)].into();
    assert_eq!(
        keeper.on_responses(RUN, &responses, &[NODE], SILENCE),
        KeeperAction::Stop
    );
    assert!(keeper.is_empty());
}

#[test]
fn the_ends_of_a_dead_owner_are_retried_until_all_are_published() {
    let (_, mut keeper) = pair();
    for (id, left) in [(0, vec![0, 1]), (1, vec![1])] {
        assert_eq!(keeper.check(RUN, SILENCE), KeeperAction::Ask);
        assert_eq!(ends(&mut keeper), left);
        keeper.on_end_published(RUN, id);
    }
    assert_eq!(keeper.check(RUN, SILENCE), KeeperAction::Stop);
    assert!(keeper.is_empty());
}

#[test]
fn a_copy_that_missed_an_update_is_replaced() {
    let (mut owner, mut keeper) = pair();
    owner.remove(0);
    owner.next_update(RUN, NODE);
    assert!(!send(&mut owner, &mut keeper, START).is_accepted);
    owner.restart_keeper(NODE);
    assert!(send(&mut owner, &mut keeper, START).is_accepted);
    assert_eq!(ends(&mut keeper), [1]);
}

#[test]
fn an_owner_that_was_presumed_dead_must_start_again() {
    let (mut owner, mut keeper) = pair();
    ends(&mut keeper);
    assert!(!send(&mut owner, &mut keeper, SILENCE).is_accepted);
}

#[test]
fn updates_stop_after_the_one_that_removes_the_last_record() {
    let (mut owner, mut keeper) = pair();
    owner.remove(0);
    owner.remove(1);
    send(&mut owner, &mut keeper, START);
    assert_eq!(owner.next_update(RUN, NODE), None);
    assert_eq!(keeper.check(RUN, SILENCE), KeeperAction::Stop);
}
