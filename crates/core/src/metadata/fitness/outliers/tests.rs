//! Tests of the detection of slow nodes, in rounds of one second.

use super::*;
use crate::fitness::{FAST_SYNC, latency};

/// Runs rounds of one second with the given sync times in milliseconds. Returns each change of
/// the set of slow nodes, with its time.
fn rounds(
    disks: &mut Outliers,
    seconds: std::ops::Range<u64>,
    ms: &[Option<u64>],
) -> Vec<(u64, Vec<u64>)> {
    let nodes = (1..).map(NodeId);
    let syncs = ms.iter().map(|ms| ms.map(Duration::from_millis));
    let syncs: BTreeMap<_, _> = nodes.zip(syncs).collect();
    let mut changes: Vec<(u64, Vec<u64>)> = Vec::new();
    for second in seconds {
        let slow = disks.round(Duration::from_secs(second), &syncs);
        let slow: Vec<u64> = slow.into_iter().map(|node| node.0).collect();
        if changes.last().is_none_or(|(_, last)| *last != slow) {
            changes.push((second, slow));
        }
    }
    changes
}

fn disks() -> Outliers {
    Outliers::new(Duration::from_secs(30), FAST_SYNC)
}

#[test]
fn a_disk_is_marked_slow_after_a_while_and_recovers_after_longer() {
    let mut disks = disks();
    let slow = [Some(1), Some(1), Some(10)];
    assert_eq!(
        rounds(&mut disks, 0..100, &slow),
        [(0, vec![]), (30, vec![3])]
    );
    let better = [Some(1), Some(1), Some(4)];
    assert_eq!(
        rounds(&mut disks, 100..900, &better),
        [(100, vec![3])],
        "not recovered yet"
    );
    let well = [Some(1), Some(1), Some(1)];
    assert_eq!(
        rounds(&mut disks, 900..1100, &well),
        [(900, vec![3]), (1020, vec![])]
    );
}

#[test]
fn a_stalled_node_is_detected_sooner_and_recovers_without_writes() {
    let mut disks = disks();
    let ms = Duration::from_millis;
    let expected_latency = |sync, wait: Option<u64>, slow| latency(sync, wait.map(ms), slow);
    assert_eq!(
        expected_latency(None, None, true),
        None,
        "an idle slow disk is still slow"
    );
    assert_eq!(
        expected_latency(None, Some(0), false),
        None,
        "it says nothing of the disk"
    );
    let still = expected_latency(Some(ms(1)), Some(200), false).unwrap();
    assert_eq!(still, ms(201));
    assert_eq!(
        rounds(&mut disks, 0..20, &[Some(1), Some(1), Some(201)]),
        [(0, vec![]), (6, vec![3])]
    );
    let over = expected_latency(None, Some(0), true).map(|_| 0);
    assert_eq!(
        rounds(&mut disks, 20..200, &[Some(1), Some(1), over]),
        [(20, vec![3]), (140, vec![])]
    );
}

#[test]
fn a_disk_that_is_slow_again_and_again_stays_slow_for_longer_and_longer() {
    let mut disks = disks();
    let (slow, well) = ([Some(1), Some(1), Some(90)], [Some(1), Some(1), Some(1)]);
    let mut lasted = Vec::new();
    let mut now = 0;
    for _ in 0..3 {
        let found = rounds(&mut disks, now..now + 40, &slow);
        assert_eq!(found.last().unwrap().1, [3]);
        now += 40;
        let changes = rounds(&mut disks, now..now + 2_000, &well);
        lasted.push(changes[1].0 - now);
        now += 2_000;
    }
    assert_eq!(lasted, [120, 240, 480]);
}

#[test]
fn no_disk_is_slow_if_most_are_slow_or_unmeasured() {
    for ms in [
        &[Some(90), Some(90), Some(90)][..],
        &[Some(1), Some(90), Some(90)],
        &[Some(1), Some(90)],
        &[Some(90)],
        &[None, Some(1), Some(90)],
        &[None, None, None],
    ] {
        assert_eq!(rounds(&mut disks(), 0..200, ms), [(0, vec![])], "{ms:?}");
    }
    let quick = (1..).map(NodeId).zip([20, 20, 900]);
    let quick = quick.map(|(node, us)| (node, Some(Duration::from_micros(us))));
    let quick: BTreeMap<_, _> = quick.collect();
    let mut disks = disks();
    let found = (0..200).map(|now| disks.round(Duration::from_secs(now), &quick));
    assert!(
        found.into_iter().all(|slow| slow.is_empty()),
        "still considered fast"
    );
    let two_of_five = [Some(1), Some(1), Some(1), Some(50), Some(90)];
    assert_eq!(
        rounds(&mut self::disks(), 0..200, &two_of_five)[1],
        (30, vec![4, 5])
    );
}

#[test]
fn a_brief_spike_is_ignored_and_an_idle_slow_disk_stays_slow() {
    let mut disks = disks();
    let (slow, well) = ([Some(1), Some(1), Some(90)], [Some(1), Some(1), Some(1)]);
    for minute in 0..10 {
        let now = minute * 60;
        assert_eq!(rounds(&mut disks, now..now + 29, &slow), [(now, vec![])]);
        assert_eq!(
            rounds(&mut disks, now + 29..now + 60, &well),
            [(now + 29, vec![])]
        );
    }
    rounds(&mut disks, 600..700, &slow);
    let rests = [Some(1), Some(1), None];
    assert_eq!(rounds(&mut disks, 700..9_000, &rests), [(700, vec![3])]);
}
