use super::*;
use crate::level::CLUSTER_SNAPSHOTS;
use crate::testing::{cluster, cluster_at, done, refused};
use crate::view::{Command, Refusal};

fn record(started_ms: u64, now_ms: u64) -> Command {
    Command::RecordSnapshot { started_ms, now_ms }
}

#[test]
fn the_later_start_counts_whichever_snapshot_finishes_first() {
    let mut view = cluster(1, 4);
    assert_eq!(view.snapshot_age(9_000), None);
    let version = done(&mut view, &record(2_000, 3_000));
    assert_eq!(done(&mut view, &record(2_000, 3_500)), version);
    assert_eq!(done(&mut view, &record(1_000, 4_000)), version);
    assert_eq!(view.snapshot_age(9_000), Some(Duration::from_secs(7)));
    done(&mut view, &record(5_000, 6_000));
    assert_eq!(view.snapshot_age(9_000), Some(Duration::from_secs(4)));
}

#[test]
fn a_start_in_the_future_is_replaced_by_the_next_snapshot() {
    let mut view = cluster(1, 4);
    done(&mut view, &record(90_000, 91_000));
    done(&mut view, &record(2_000, 3_000));
    assert_eq!(view.last_snapshot_ms, 2_000);
}

#[test]
fn a_barrier_returns_the_version_and_changes_nothing() {
    let (mut view, before) = (cluster(1, 4), cluster(1, 4));
    assert_eq!(done(&mut view, &Command::Barrier), before.version);
    assert_eq!(view, before);
}

#[test]
fn both_commands_need_their_level() {
    for command in [record(1, 2), Command::Barrier] {
        let early = refused(&mut cluster_at(CLUSTER_SNAPSHOTS - 1, 1, 4), &command);
        assert!(matches!(early, Refusal::LevelBelow { .. }), "{command:?}");
    }
}

#[test]
fn only_the_repositories_that_were_used_last_are_remembered() {
    let mut view = cluster(1, 4);
    for number in (0..10).chain([5]) {
        let location = number.to_string();
        done(&mut view, &Command::RecordRepository { location });
    }
    assert_eq!(view.repositories, ["5", "9", "8", "7", "6", "4", "3", "2"]);
}
