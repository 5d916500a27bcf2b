//! Tests elections, replication, leader failure and restarts in a group of three, and the behaviour
//! of an isolated leader.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_core::id::{ReplicaId, Term};

use crate::testing::{Cluster, PANIC, WAIT, soon};
use crate::wal::ReadPurpose;
use crate::{ConfirmError, Due, ProposeError};

#[tokio::test(start_paused = true)]
async fn every_replica_applies_what_the_leader_commits() {
    let (cluster, leader, term) = Cluster::of(3).await;
    let leader = &cluster[leader];
    let mut last = None;
    for number in 1..=20 {
        let placed = leader.group.propose(term, number, WAIT).await;
        let (at, count) = placed.unwrap();
        assert_eq!((at.term, count as u64), (term, number));
        assert!(last < Some(at));
        last = Some(at);
    }
    let all: Vec<u64> = (1..=20).collect();
    for member in cluster.members.values() {
        member.holds(&all).await;
    }
    soon("contact with a quorum", || {
        leader.group.has_quorum_contact()
    })
    .await;
    assert!(!leader.group.is_empty());
    let status = leader.group.status();
    assert_eq!(status.voters, [1, 2, 3].map(ReplicaId));
    assert_eq!(Some(status.applied), last.map(|at| at.index));
}

#[tokio::test(start_paused = true)]
async fn a_follower_and_a_wrong_term_refuse_definitely() {
    let (cluster, id, term) = Cluster::of(3).await;
    let follower = &cluster[ReplicaId(id.0 % 3 + 1)];
    follower.until(|role| role.leader == Some(id)).await;
    let refused = follower.group.propose(term, 1, WAIT).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(id) }));
    let refused = follower.group.confirm(WAIT).await;
    assert_eq!(refused, Err(ConfirmError::NotLeader { leader: Some(id) }));
    assert!(!follower.group.has_quorum_contact());
    let leader = &cluster[id];
    let refused = leader.group.propose(Term(term.0 + 1), 1, WAIT).await;
    assert!(
        matches!(refused, Err(ProposeError::NotLeader { .. })),
        "{refused:?}"
    );
    assert_eq!(leader.propose(7).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_refuses_connections_is_retried_with_backoff() {
    let (cluster, id, _) = Cluster::with_stable_leader(3).await;
    let leader = &cluster[id];
    leader.propose(1).await;
    let mut others = cluster.members.keys().filter(|other| **other != id);
    cluster.cut(*others.next().unwrap());
    leader.propose(2).await;
    let before = cluster.streams();
    // Count the connection attempts during one idle second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let tries = cluster.streams() - before;
    assert!(tries <= 12, "{tries} tries in a second");
}

#[tokio::test(start_paused = true)]
async fn a_single_entry_takes_one_call_per_follower() {
    let (cluster, id, _) = Cluster::of(3).await;
    let leader = &cluster[id];
    leader.propose(0).await;
    let before = cluster.appends();
    leader.propose_each(1..=100).await;
    let calls = cluster.appends() - before;
    // The slack is for the commit notifications that go out separately.
    assert!(
        calls < 300,
        "{calls} calls to two followers for 100 entries"
    );
    for member in cluster.members.values() {
        member.holds(&(0..=100).collect::<Vec<_>>()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_leader_is_succeeded_by_an_up_to_date_replica() {
    let (mut cluster, old, term) = Cluster::of(3).await;
    cluster[old].propose_each(1..=3).await;
    let stopped = cluster[old].group.clone();
    cluster.stop(old).await;
    assert_eq!(
        stopped.propose(term, 9, WAIT).await,
        Err(ProposeError::Stopped)
    );
    let (new, _) = cluster.leader(term).await;
    assert_eq!(cluster[new].propose(4).await, 4);
    cluster.start(old).await;
    cluster[old].holds(&[1, 2, 3, 4]).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_recovers_from_its_disks_after_a_full_stop() {
    let (mut cluster, leader, term) = Cluster::of(3).await;
    cluster[leader].propose_each(1..=50).await;
    for id in [1, 2, 3].map(ReplicaId) {
        cluster.stop(id).await;
    }
    for id in [1, 2, 3].map(ReplicaId) {
        cluster.start(id).await;
        assert!(!cluster[id].group.is_empty());
    }
    let (leader, _) = cluster.leader(term).await;
    assert_eq!(cluster[leader].propose(51).await, 51);
    for member in cluster.members.values() {
        member.holds(&(1..=51).collect::<Vec<_>>()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_reports_unknown_outcomes_and_then_refuses() {
    let (cluster, id, term) = Cluster::of(3).await;
    let leader = &cluster[id];
    leader.propose(1).await;
    cluster.cut(id);
    let brief = Duration::from_millis(100);
    assert_eq!(
        leader.group.propose(term, 2, brief).await,
        Err(ProposeError::Unknown)
    );
    let refused = async {
        loop {
            match leader.group.propose(term, 3, brief).await {
                Err(ProposeError::Unknown) => {}
                other => break other,
            }
        }
    };
    let refused = tokio::time::timeout(WAIT, refused).await.unwrap();
    assert_eq!(refused, Err(ProposeError::NoQuorum));
    assert!(!leader.group.has_quorum_contact());
    assert_eq!(
        leader.group.confirm(brief).await,
        Err(ConfirmError::NoQuorum)
    );
    // The others continue, and their entries replace the isolated leader's uncommitted ones.
    let others = cluster.members.iter().filter(|(other, _)| **other != id);
    let others: Vec<_> = others.map(|(_, other)| other).collect();
    let serving = others
        .iter()
        .map(|other| Box::pin(other.until(|role| role.serves)));
    let (_, nth, _) = futures_util::future::select_all(serving).await;
    let new = others[nth];
    assert_eq!(new.propose(10).await, 2);
    cluster.heal();
    leader.until(|role| !role.leads && role.term > term).await;
    leader.holds(&[1, 10]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_isolated_detects_it_regardless_of_its_wall_clock() {
    let (cluster, id, _) = Cluster::of(3).await;
    let leader = &cluster[id];
    leader.propose(1).await;
    soon("contact with a quorum", || {
        leader.group.has_quorum_contact()
    })
    .await;
    assert!(leader.group.role().borrow().leads);
    cluster.cut(id);
    cluster.clock(id).turn_back(Duration::from_secs(3_600));
    soon("the loss of contact", || !leader.group.has_quorum_contact()).await;
    let still_leads = leader.group.role().borrow().leads;
    assert!(still_leads, "it noticed only when it fell silent");
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_leader_has_applied_all_earlier_entries() {
    let (cluster, id, term) = Cluster::of(3).await;
    let leader = &cluster[id];
    let (placed, _) = leader.group.propose(term, 5, WAIT).await.unwrap();
    assert!(leader.group.confirm(WAIT).await.unwrap() >= placed);
    assert_eq!(leader.counter.numbers(), [5]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_serves_nothing_before_it_knows_what_was_committed() {
    let (mut cluster, old, term) = Cluster::of(3).await;
    cluster[old].propose(1).await;
    // The next leader has that entry, but cannot know that it is committed.
    cluster.mute(true);
    cluster.stop(old).await;
    let elected = cluster
        .members
        .values()
        .map(|member| Box::pin(member.until(|role| role.leads && role.term > term)));
    let (role, nth, _) = futures_util::future::select_all(elected).await;
    assert!(!role.serves, "{role:?}");
    let new = cluster.members.values().nth(nth).unwrap();
    let confirmed = new.group.confirm(Duration::from_millis(100)).await;
    assert!(confirmed.is_err(), "{confirmed:?}");
    cluster.mute(false);
    let (new, _) = cluster.leader(term).await;
    let new = &cluster[new];
    new.group.confirm(WAIT).await.unwrap();
    assert_eq!(new.counter.numbers(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_catches_up_becomes_a_voter_and_replaces_another() {
    let (mut cluster, id, term) = Cluster::of(3).await;
    cluster[id].propose(1).await;
    cluster.start(ReplicaId(4)).await;
    assert!(cluster[ReplicaId(4)].group.is_empty());
    let leader = &cluster[id];
    leader.group.add_learner(ReplicaId(4)).await.unwrap();
    cluster[ReplicaId(4)].holds(&[1]).await;
    assert_eq!(leader.group.status().learners, [ReplicaId(4)]);
    let out = ReplicaId(id.0 % 3 + 1);
    let voters: BTreeSet<ReplicaId> = (1..=4)
        .map(ReplicaId)
        .filter(|replica| *replica != out)
        .collect();
    leader.group.change_voters(voters.clone()).await.unwrap();
    let status = leader.group.status();
    assert_eq!(status.voters, voters.into_iter().collect::<Vec<_>>());
    cluster.stop(out).await;
    let leader = &cluster[id];
    let placed = leader.group.propose(term, 2, WAIT).await;
    assert_eq!(placed.unwrap().1, 2);
    cluster[ReplicaId(4)].holds(&[1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_no_longer_a_member_steps_down() {
    let (cluster, id, term) = Cluster::of(3).await;
    cluster[id].propose(1).await;
    let others = (1..=3).map(ReplicaId).filter(|replica| *replica != id);
    cluster[id]
        .group
        .change_voters(others.collect())
        .await
        .unwrap();
    assert_ne!(cluster.leader(term).await.0, id);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_takes_the_place_of_the_log_it_covers() {
    let (mut cluster, id, term) = Cluster::of(1).await;
    let all: Vec<u64> = (1..=1500).collect();
    let leader = &cluster[id];
    assert!(leader.propose_all(1..1501).await.into_iter().eq(1..=1500));
    let index = leader.group.snapshot(Due::Grown(0)).await.unwrap();
    assert_eq!(leader.group.status().snapshot, index);
    leader.propose(7).await;
    cluster.stop(id).await;
    cluster.start(id).await;
    cluster.leader(term).await;
    let member = &cluster[id];
    assert!(member.group.status().snapshot >= 1500);
    member.holds(&[all, vec![7]].concat()).await;
    assert_eq!(member.propose(8).await, 1502);
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_leaves_nothing_on_the_disk() {
    let (mut cluster, id, _) = Cluster::of(3).await;
    cluster[id].propose(1).await;
    let out = cluster.members.remove(&id).unwrap();
    out.group.stop().await;
    let group = out.group.group();
    assert_eq!(out.store.replicas().unwrap(), [(group, id)]);
    out.store.remove(group, id).await.unwrap();
    assert_eq!(out.store.replicas().unwrap(), []);
    out.store.close().await;
    cluster.start(id).await;
    assert!(cluster[id].group.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lost_acknowledged_entries_is_reported_and_the_leader_continues() {
    for empty in [false, true] {
        let (mut cluster, leader, term) = Cluster::with_stable_leader(3).await;
        let away = ReplicaId(leader.0 % 3 + 1);
        cluster[leader].propose(1).await;
        cluster[away].holds(&[1]).await;
        cluster.stop(away).await;
        let image = cluster.image(away);
        cluster.start(away).await;
        cluster[leader].propose(2).await;
        cluster[away].holds(&[1, 2]).await;
        // The follower may have every entry before the leader has received its acknowledgement.
        let group = &cluster[leader].group;
        soon("the acknowledgement", || group.could_take_over(away, 1)).await;
        cluster.stop(away).await;
        let forgot = match empty {
            true => fanfare_host::MemDisk::new(),
            false => image,
        };
        cluster.put_disk(away, forgot);
        cluster.start(away).await;
        let group = &cluster[leader].group;
        soon("the report", || group.regressed() == [away]).await;
        let (at, count) = group.propose(term, 3, WAIT).await.unwrap();
        assert_eq!((at.term, count), (term, 3), "the same leadership");
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_releases_a_command_once_it_is_applied() {
    let (cluster, leader, _) = Cluster::of(3).await;
    let all = cluster[leader].propose_each(1..=20).await;
    for (id, member) in &cluster.members {
        member.holds(&all).await;
        let log = member.store.log();
        let entries = log.read(id.0, 0, u64::MAX, usize::MAX, ReadPurpose::Apply);
        let entries = entries.await.unwrap();
        assert!(entries.len() > all.len());
        assert!(entries.iter().all(|entry| entry.parsed.is_none()), "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_log_index_triggers_a_snapshot() {
    const BOUND: usize = 64 << 10;
    let (cluster, id, _) = Cluster::sized(1, |options| {
        options.snapshot_after = u64::MAX;
        options.index_bytes = BOUND;
    })
    .await;
    let group = &cluster[id].group;
    let log = cluster[id].store.log();
    while log.index_bytes() <= BOUND {
        assert_eq!(group.due(), None);
        cluster[id].propose_all(0..100).await;
    }
    assert_eq!(group.due(), Some(Due::Full));
    group.snapshot(Due::Full).await.unwrap();
    soon("the purge", || group.due().is_none()).await;
    assert!(log.index_bytes() < BOUND / 2);
}

#[tokio::test(start_paused = true)]
async fn a_replica_stops_when_its_state_machine_panics_without_further_commands() {
    let (cluster, id, term) = Cluster::of(1).await;
    let group = &cluster[id].group;
    let outcome = group.propose(term, PANIC, WAIT).await;
    assert_eq!(outcome, Err(ProposeError::Unknown));
    let ended = tokio::time::timeout(WAIT, group.ended()).await;
    assert!(ended.is_ok(), "it is still reported as running");
}
