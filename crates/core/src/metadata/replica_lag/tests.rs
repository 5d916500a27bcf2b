//! Tests of the lag in one shard, whose replicas 1, 2 and 3 are on the nodes with the same numbers.

use super::*;
use crate::testing::{running_cluster, shard_row};

const TICK: Duration = Duration::from_millis(250);

struct Shard {
    meter: LagMeter,
    now: Duration,
    view: View,
    leader: Option<u64>,
    voters: Vec<ReplicaId>,
    behind: Vec<(ReplicaId, u64)>,
    heard: BTreeSet<NodeId>,
    /// The applied index and the sizes of each replica that runs.
    running: BTreeMap<u64, (u64, Replication)>,
}

impl Shard {
    /// Returns a shard that replica 1 leads, and whose replicas have applied these entries.
    fn at(applied: &[u64]) -> Self {
        let mut view = running_cluster(4, 1);
        view.shards = vec![shard_row(0, [(1, 1), (2, 2), (3, 3)])];
        let running = applied.iter().map(|index| (*index, Replication::default()));
        Self {
            meter: LagMeter::default(),
            now: Duration::ZERO,
            view,
            leader: Some(1),
            voters: [1, 2, 3].map(ReplicaId).into(),
            behind: Vec::new(),
            heard: [1, 2, 3, 4].map(NodeId).into(),
            running: (1..).zip(running).collect(),
        }
    }

    fn replica(&mut self, id: u64) -> &mut (u64, Replication) {
        self.running.entry(id).or_default()
    }

    fn measure(&mut self) -> Lags {
        self.now += TICK;
        let reports = self.running.iter().map(|(id, (applied, sizes))| Report {
            replica: ReplicaId(*id),
            term: Term(1),
            leads: self.leader == Some(*id),
            applied: *applied,
            bytes: *applied << 20,
            voters: &self.voters,
            behind: &self.behind,
            replication: sizes,
        });
        self.meter
            .measure(self.now, &self.view, &self.heard, reports)
    }

    fn backlog(&mut self, node: u64) -> Option<String> {
        let backlog = self.measure().backlog(NodeId(node));
        backlog.map(|backlog| backlog.to_string())
    }

    fn own(&mut self, node: u64) -> OwnLag {
        self.measure().own(NodeId(node), [NodeId(1)].into_iter())
    }
}

#[test]
fn a_follower_that_keeps_up_with_a_flood_is_never_behind() {
    let mut shard = Shard::at(&[0, 0, 0]);
    shard.replica(1).1.lacking = vec![(ReplicaId(3), MAX_BYTES)];
    for tick in 0..100_u64 {
        shard.replica(1).0 = tick * 5_000;
        shard.replica(3).0 = tick.saturating_sub(6) * 5_000;
        assert_eq!(shard.backlog(3), None);
    }
    assert!(shard.meter.marks[&ShardId(0)].len() <= 9);
}

#[test]
fn a_follower_that_receives_nothing_is_behind_by_a_single_entry() {
    let mut shard = Shard::at(&[7, 7, 7]);
    assert_eq!(shard.measure(), Lags::default());
    shard.replica(1).0 = 8;
    shard.replica(2).0 = 8;
    let ticks = (0..20).position(|_| shard.own(3).is_behind);
    assert_eq!(ticks, Some(8));
    assert_eq!(shard.measure().unreliable(), [ReplicaId(3)].into());
    shard.replica(3).0 = 8;
    assert_eq!(shard.measure(), Lags::default());
}

#[test]
fn a_node_that_starts_is_behind_until_it_has_what_the_leader_had_then() {
    let mut shard = Shard::at(&[9, 9]);
    assert_eq!(shard.backlog(3).unwrap(), "1 replica is behind");
    shard.replica(3).0 = 8;
    shard.replica(1).1.lacking = vec![(ReplicaId(3), 2_000)];
    let expected = "1 replica is behind by about 2 KiB";
    assert_eq!(shard.backlog(3).unwrap(), expected);
    (shard.replica(1).0, shard.replica(3).0) = (12, 9);
    assert_eq!(shard.backlog(3), None);
}

#[test]
fn many_missing_bytes_count_at_once() {
    let mut shard = Shard::at(&[7, 7, 7]);
    shard.replica(1).1.lacking = vec![(ReplicaId(3), 40 << 20)];
    assert_eq!(shard.backlog(3), None, "a new leader only assumes this");
    shard.replica(1).0 = 47;
    let expected = "1 replica is behind by about 40 MiB";
    assert_eq!(shard.backlog(3).unwrap(), expected);
}

#[test]
fn a_follower_that_needs_purged_entries_is_behind_however_new_they_are() {
    let mut shard = Shard::at(&[3, 3, 3]);
    assert_eq!(shard.measure(), Lags::default());
    (shard.replica(1).0, shard.replica(1).1.purged) = (30, 29);
    shard.behind = vec![(ReplicaId(2), 0), (ReplicaId(3), 27)];
    // The report of replica 2 is only old.
    assert_eq!(shard.measure().unreliable(), [ReplicaId(3)].into());
}

#[test]
fn a_copy_counts_while_it_waits_and_shows_its_progress_while_it_runs() {
    let mut shard = Shard::at(&[30, 30, 3]);
    shard.replica(1).1.purged = 29;
    let copy = |mib| {
        format!(
            "1 replica is behind by about {mib} MiB, and the history of 1 shard is being copied"
        )
    };
    assert_eq!(shard.backlog(3), Some(copy(27)));
    shard.replica(3).1.to_copy = Some(5 << 20);
    assert_eq!(shard.backlog(3), Some(copy(5)));
    assert!(shard.own(3).is_copying);
}

#[test]
fn a_new_replica_counts_against_its_node_only_if_the_shard_lacks_a_voter() {
    let mut shard = Shard::at(&[30, 30, 30, 0]);
    shard.replica(4).1.to_copy = Some(1);
    let row = &mut shard.view.shards[0];
    row.leaving = row.replicas.split_off(2);
    row.replicas.extend(shard_row(0, [(4, 4)]).replicas);
    assert!(shard.backlog(4).is_some() && !shard.own(4).is_behind);
    shard.running.remove(&3);
    let own = shard.own(4);
    assert!(own.is_behind && !own.is_copying);
}

#[test]
fn a_shard_without_a_leader_has_no_lag_but_cannot_be_relied_on() {
    let mut shard = Shard::at(&[30, 30, 3]);
    shard.leader = None;
    let own = shard.own(3);
    assert!(own.is_unknown && !own.is_behind);
    assert_eq!(shard.measure().unreliable().len(), 3);
}

#[test]
fn the_shorter_log_of_a_repaired_shard_is_the_new_measure() {
    let mut shard = Shard::at(&[900, 900, 900]);
    shard.measure();
    shard.running.values_mut().for_each(|replica| replica.0 = 4);
    assert_eq!(shard.measure(), Lags::default());
}

#[test]
fn nodes_that_are_all_behind_do_not_all_defer_to_each_other() {
    let lags = Shard::at(&[30, 3, 3]).measure();
    let defers = |me, ready| {
        lags.own(NodeId(me), [NodeId(ready)].into_iter())
            .has_stand_in
    };
    assert_eq!(
        [defers(2, 3), defers(3, 2), defers(2, 4)],
        [false, true, true]
    );
}

#[test]
fn a_node_behind_a_broken_link_is_judged_by_what_its_leader_knows() {
    let mut shard = Shard::at(&[9, 9]);
    shard.behind = vec![(ReplicaId(3), 0)];
    assert!(shard.backlog(3).is_some(), "its replica has not started");
    shard.heard.remove(&NodeId(3));
    assert_eq!(shard.backlog(3), None);
    shard.behind = vec![(ReplicaId(3), 1)];
    assert!(shard.backlog(3).is_some());
}
