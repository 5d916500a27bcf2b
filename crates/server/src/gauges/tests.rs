use fanfare_core::checksums::StateChecksums;
use fanfare_core::id::{ShardId, Term};

use super::*;

fn row(shard: u32, leads: bool, lags: &[u64]) -> ReplicaStatus {
    ReplicaStatus {
        shard: ShardId(shard),
        replica: ReplicaId(u64::from(shard)),
        term: Term(1),
        leads,
        applied: 9,
        behind: lags.iter().map(|lag| (ReplicaId(*lag), *lag)).collect(),
        checksums: StateChecksums::default(),
        voters: None,
        bytes: 0,
        damaged: false,
        replication: Default::default(),
    }
}

#[test]
fn a_new_leader_does_not_count_a_hung_replica_as_empty() {
    let (hangs, new) = (ReplicaId(3), ReplicaId(4));
    let leader = ReplicaStatus {
        applied: 11_354,
        behind: vec![(ReplicaId(2), 0), (hangs, 11_355), (new, 11_355)],
        ..row(1, true, &[])
    };
    let before = ReplicaStatus {
        replica: hangs,
        applied: 11_302,
        ..row(1, false, &[])
    };
    let applied = applied([&before]);
    let known = [(ReplicaId(2), 0), (hangs, 52), (new, 11_355)];
    assert_eq!(lags(&leader, &applied), known);
    let gauges = NodeGauges::default();
    let two = ReplicaStatus {
        behind: leader.behind[..2].to_vec(),
        ..leader
    };
    gauges.update(&View::empty(), &[two], &applied);
    assert_eq!(gauges.replica_lag.get(), 52);
}

#[test]
fn only_shards_led_here_count_towards_lag() {
    let gauges = NodeGauges::default();
    let rows = [
        row(1, true, &[0, 7]),
        row(2, false, &[900]),
        row(3, true, &[]),
    ];
    gauges.update(&View::empty(), &rows, &BTreeMap::new());
    let seen = [
        &gauges.replicas,
        &gauges.shards_led,
        &gauges.replica_lag,
        &gauges.shards,
    ];
    assert_eq!(seen.map(Gauge::get), [3, 2, 7, 0]);
    gauges.update(&View::empty(), &[], &BTreeMap::new());
    assert_eq!(seen.map(Gauge::get), [0; 4]);
}
