use super::*;
use crate::level;
use crate::testing::{cluster, cluster_at, done, refused};
use crate::view::Command;

fn adopt(after: u64, seconds: u64) -> Command {
    Command::AdoptCopy { after, seconds }
}

fn restored(shard: u32, seconds: u64) -> Command {
    let shard = ShardId(shard);
    Command::ShardRestored { shard, seconds }
}

/// Returns a cluster of one shard that was held at `seconds`, and has been resumed.
fn resumed(seconds: u64) -> View {
    let mut view = cluster(3, 1);
    for command in [adopt(0, seconds), restored(0, seconds), Command::Resume] {
        done(&mut view, &command);
    }
    view
}

#[test]
fn a_hold_ends_only_after_every_shard_has_reported_its_repair() {
    let mut view = cluster(3, 2);
    done(&mut view, &adopt(0, 500));
    assert_eq!(view.pending_repair(ShardId(0)), Some(500));
    let version = done(&mut view, &restored(0, 500));
    assert_eq!(view.pending_repair(ShardId(0)), None);
    for ignored in [restored(0, 500), restored(1, 499), restored(9, 500)] {
        assert_eq!(done(&mut view, &ignored), version, "{ignored:?}");
    }
    let shard = ShardId(1);
    let refusal = refused(&mut view, &Command::Resume);
    assert_eq!(refusal, Refusal::ShardMissing { shard });

    done(&mut view, &restored(1, 500));
    assert!(view.is_held());
    let version = done(&mut view, &Command::Resume);
    assert!(!view.is_held());
    assert_eq!(done(&mut view, &Command::Resume), version, "repeated");
}

#[test]
fn a_shard_that_has_a_later_repair_must_apply_one_after_that() {
    let mut view = cluster(3, 1);
    done(&mut view, &adopt(0, 500));
    for _ in 0..2 {
        done(&mut view, &restored(0, 900));
        assert_eq!(view.pending_repair(ShardId(0)), Some(901));
    }
    done(&mut view, &restored(0, 901));
    assert_eq!(view.pending_repair(ShardId(0)), None);
}

#[test]
fn the_copies_of_a_cluster_share_one_hold() {
    let mut view = cluster(3, 1);
    let version = done(&mut view, &adopt(0, 500));
    assert_eq!(done(&mut view, &adopt(0, 501)), version);
    let mut view = resumed(500);
    done(&mut view, &adopt(0, 900));
    assert!(!view.is_held(), "a late node holds the cluster again");
}

#[test]
fn a_later_copy_begins_a_later_hold_whatever_the_clock_says() {
    for (seconds, held_at) in [(900, 900), (500, 501), (0, 501), (u64::MAX, MAX_SECONDS)] {
        let mut view = resumed(500);
        done(&mut view, &adopt(500, seconds));
        assert_eq!(view.pending_repair(ShardId(0)), Some(held_at));
        assert!(view.version < 1 << 53);
    }
}

#[test]
fn a_copy_of_a_held_cluster_begins_a_new_hold_with_the_time_of_its_snapshot() {
    let mut view = cluster(3, 1);
    view.begin_hold(500, Some(7_000));
    done(&mut view, &restored(0, 500));
    done(&mut view, &adopt(500, 600));
    assert_eq!(view.pending_repair(ShardId(0)), Some(600));
    assert_eq!(view.hold.unwrap().snapshot_ms, Some(7_000));
}

#[test]
fn a_second_start_from_the_same_copies_has_later_versions_than_the_first() {
    let mut second = cluster(3, 1);
    assert!(done(&mut second, &adopt(0, 501)) > resumed(500).version);
}

#[test]
fn nothing_is_held_below_its_feature_level() {
    let (needs, level) = (level::HOLD, level::HOLD - 1);
    let mut view = cluster_at(level, 3, 1);
    for command in [adopt(0, 500), restored(0, 500), Command::Resume] {
        let refusal = refused(&mut view, &command);
        assert_eq!(refusal, Refusal::LevelBelow { needs, level });
    }
}
