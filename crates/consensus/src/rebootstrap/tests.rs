//! Tests recreating a group from its surviving replica after it has lost its majority.

use std::sync::Arc;

use fanfare_core::id::{ReplicaId, Term};

use super::*;
use crate::testing::{Cluster, Counter, GROUP, Numbers};

const FIRST: Term = Term(0);
const FRESH: ReplicaId = ReplicaId(70);

/// Permanently stops two of three replicas, and returns the survivor and its term.
async fn survivor(cluster: &mut Cluster) -> (ReplicaId, Term) {
    let (leader, term) = cluster.leader(FIRST).await;
    for number in 1..=5 {
        cluster.members[&leader].propose(number).await;
    }
    let left = ReplicaId(leader.0 % 3 + 1);
    cluster.members[&left].holds(&[1, 2, 3, 4, 5]).await;
    for other in [leader, ReplicaId(left.0 % 3 + 1)] {
        cluster.stop(other).await;
    }
    (left, term)
}

async fn refounded(
    cluster: &Cluster,
    from: ReplicaId,
    at: u64,
) -> Result<Rebootstrapped, RebootstrapError> {
    let found = move |counter: &mut Counter, place: LogPosition| {
        counter.apply(place, Some(&at));
        Ok(FRESH)
    };
    let (deps, codec) = (cluster.deps(from), Arc::new(Numbers));
    rebootstrap(&deps, GROUP, from, Counter::default(), codec, found).await
}

#[tokio::test]
async fn a_new_group_has_all_data_of_the_copy_and_grows_again() {
    let mut cluster = Cluster::of(3).await;
    let (left, term) = survivor(&mut cluster).await;
    cluster.member(left.0).group.stop().await;
    let rebootstrapped = refounded(&cluster, left, 99).await.unwrap();
    assert_eq!(rebootstrapped.replica, FRESH);
    assert!(rebootstrapped.at.term > term);

    cluster.run(left, FRESH).await;
    let role = cluster.member(FRESH.0).until(|role| role.serves).await;
    assert!(role.term > rebootstrapped.at.term, "{role:?}");
    let first = cluster.member(FRESH.0);
    first.holds(&[1, 2, 3, 4, 5, 99]).await;
    assert_eq!(first.group.status().voters, [FRESH]);
    assert_eq!(first.propose(6).await, 7);

    // The new group survives a restart.
    cluster.member(FRESH.0).group.stop().await;
    cluster.run(left, FRESH).await;
    cluster.member(FRESH.0).until(|role| role.serves).await;
    let first = cluster.member(FRESH.0);
    first.holds(&[1, 2, 3, 4, 5, 99, 6]).await;
}

#[tokio::test]
async fn uncommitted_entries_are_carried_over_too() {
    let mut cluster = Cluster::of(3).await;
    let (leader, term) = cluster.leader(FIRST).await;
    cluster.members[&leader].propose(1).await;
    for other in (1..=3).map(ReplicaId).filter(|id| *id != leader) {
        cluster.stop(other).await;
    }
    let group = cluster.members[&leader].group.clone();
    // Only this replica has the entry, but it cannot rule out that the entry was acknowledged.
    let before = group.last_entry().unwrap().index;
    let proposal = group.submit(term, 2).await.unwrap();
    cluster.logged(leader, before + 1).await;
    group.stop().await;
    drop(proposal);
    refounded(&cluster, leader, 99).await.unwrap();
    cluster.run(leader, FRESH).await;
    cluster.member(FRESH.0).holds(&[1, 2, 99]).await;
}

#[tokio::test]
async fn a_running_or_empty_replica_cannot_seed_a_new_group() {
    let cluster = Cluster::of(1).await;
    cluster.leader(FIRST).await;
    let running = refounded(&cluster, ReplicaId(1), 9).await;
    assert!(matches!(
        running,
        Err(RebootstrapError::Running(ReplicaId(1)))
    ));
    let deps = cluster.deps(ReplicaId(1));
    let found = |_: &mut Counter, _: LogPosition| Ok(FRESH);
    let from = ReplicaId(8);
    let nothing = rebootstrap(
        &deps,
        GROUP,
        from,
        Counter::default(),
        Arc::new(Numbers),
        found,
    )
    .await;
    assert!(matches!(
        nothing,
        Err(RebootstrapError::Nothing(ReplicaId(8)))
    ));
}
