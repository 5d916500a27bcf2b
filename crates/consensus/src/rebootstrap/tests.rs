//! Tests recreating a group from its surviving replica after it has lost its majority.

use super::*;
use crate::testing::{Cluster, Counter, GROUP, Numbers};

const FRESH: ReplicaId = ReplicaId(70);

/// Permanently stops two of three replicas, and returns the survivor and its term.
async fn survivor() -> (Cluster, ReplicaId, Term) {
    let (mut cluster, leader, term) = Cluster::of(3).await;
    cluster[leader].propose_each(1..=5).await;
    let left = ReplicaId(leader.0 % 3 + 1);
    cluster[left].holds(&[1, 2, 3, 4, 5]).await;
    for other in [leader, ReplicaId(left.0 % 3 + 1)] {
        cluster.stop(other).await;
    }
    (cluster, left, term)
}

/// Recreates the group on `node` from replica `from`, and adds the number 99 to its state.
async fn rebootstrap_on(
    cluster: &Cluster,
    node: ReplicaId,
    from: ReplicaId,
) -> Result<Rebootstrapped, RebootstrapError> {
    let found = |counter: &mut Counter, place: LogPosition| {
        counter.apply(place, Some(&99));
        Ok(FRESH)
    };
    let (deps, codec) = (cluster.deps(node), Arc::new(Numbers));
    rebootstrap(&deps, GROUP, from, Counter::default(), codec, found).await
}

#[tokio::test(start_paused = true)]
async fn a_new_group_has_all_data_of_the_copy_and_grows_again() {
    let (mut cluster, left, term) = survivor().await;
    cluster[left].group.stop().await;
    let rebootstrapped = rebootstrap_on(&cluster, left, left).await.unwrap();
    assert_eq!(rebootstrapped.replica, FRESH);
    assert!(rebootstrapped.at.term > term);

    cluster.run(left, FRESH).await;
    let role = cluster[FRESH].until(|role| role.serves).await;
    assert!(role.term > rebootstrapped.at.term, "{role:?}");
    let first = &cluster[FRESH];
    first.holds(&[1, 2, 3, 4, 5, 99]).await;
    assert_eq!(first.group.status().voters, [FRESH]);
    assert_eq!(first.propose(6).await, 7);

    // The new group survives a restart.
    cluster[FRESH].group.stop().await;
    cluster.run(left, FRESH).await;
    cluster[FRESH].until(|role| role.serves).await;
    let first = &cluster[FRESH];
    first.holds(&[1, 2, 3, 4, 5, 99, 6]).await;
}

#[tokio::test(start_paused = true)]
async fn uncommitted_entries_are_carried_over_too() {
    let (mut cluster, leader, term) = Cluster::of(3).await;
    cluster[leader].propose(1).await;
    for other in (1..=3).map(ReplicaId).filter(|id| *id != leader) {
        cluster.stop(other).await;
    }
    let group = cluster[leader].group.clone();
    // Only this replica has the entry, but it cannot rule out that the entry was acknowledged.
    let before = group.last_entry().unwrap().index;
    let proposal = group.submit(term, 2).await.unwrap();
    cluster.logged(leader, before + 1).await;
    group.stop().await;
    drop(proposal);
    rebootstrap_on(&cluster, leader, leader).await.unwrap();
    cluster.run(leader, FRESH).await;
    cluster[FRESH].holds(&[1, 2, 99]).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_or_empty_replica_cannot_seed_a_new_group() {
    let (cluster, id, _) = Cluster::of(1).await;
    let running = rebootstrap_on(&cluster, id, id).await;
    assert!(matches!(running, Err(RebootstrapError::Running(of)) if of == id));
    let nothing = rebootstrap_on(&cluster, id, ReplicaId(8)).await;
    assert!(matches!(
        nothing,
        Err(RebootstrapError::Nothing(ReplicaId(8)))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_from_a_checkpoint_in_a_later_term_and_only_once() {
    let (mut cluster, id, term) = Cluster::of(1).await;
    cluster[id].propose_each(1..=3).await;
    let group = cluster[id].group.clone();
    group.snapshot(crate::Due::Flush).await.unwrap();
    let checkpoint = group.checkpoint().await.unwrap();
    cluster[id].propose(4).await;
    group.stop().await;
    let deps = cluster.deps(id);
    let bootstrap = || {
        let origin = Origin {
            checkpoint: Some(checkpoint.clone()),
            term_steps: 0,
        };
        bootstrap_from(&deps, GROUP, FRESH, origin, Counter::default(), Vec::new)
    };
    bootstrap().await.unwrap();
    let again = bootstrap().await.unwrap_err();
    assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);

    cluster.run(id, FRESH).await;
    let role = cluster[FRESH].until(|role| role.serves).await;
    assert!(role.term.0 > term.0 + TERM_STEP, "{role:?}");
    cluster[FRESH].holds(&[1, 2, 3]).await;
}
