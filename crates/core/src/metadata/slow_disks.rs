//! Detects nodes whose disks are so much slower than the others that they should not lead, since
//! every ack waits for the leader's disk. The caller passes in the nodes' measurements in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::NodeId;

/// A disk is slow if its syncs take this many times the median.
const SLOW_FACTOR: u32 = 5;
/// A slow disk is healthy again below this many times the median.
const HEALTHY_FACTOR: u32 = 2;
/// Syncs below this duration are never slow, whatever the other disks take.
const FAST_SYNC: Duration = Duration::from_millis(1);
/// A node is stalled if its syncs take at least `STALL_LATENCY` and `STALL_FACTOR` times the
/// median. It is then marked slow `STALL_SPEEDUP` times faster.
const STALL_LATENCY: Duration = Duration::from_millis(100);
const STALL_FACTOR: u32 = 50;
const STALL_SPEEDUP: u32 = 5;
/// Recovery takes this many times as long as being marked slow, and doubles with each relapse.
const RECOVERY_FACTOR: u32 = 4;
const MAX_RELAPSES: u32 = 5;

/// Returns the expected latency of a sync on a node, if known.
///
/// `sync` is the disk's recent sync time, if it was used. `wait` is the delay caused by process
/// pauses, if the process has ever paused.
#[must_use]
pub fn latency(sync: Option<Duration>, wait: Option<Duration>, is_slow: bool) -> Option<Duration> {
    match (sync, wait) {
        (Some(sync), wait) => Some(sync + wait.unwrap_or_default()),
        // Even without writes, a node that was marked slow for pausing must report that it has
        // recovered.
        (None, Some(wait)) if is_slow || !wait.is_zero() => Some(wait),
        (None, _) => None,
    }
}

/// Tracks which nodes have slow disks. Fewer than half of the nodes can be slow, because the others
/// are the reference.
#[derive(Clone, Debug)]
pub struct SlowDisks {
    slow_after: Duration,
    rows: BTreeMap<NodeId, Row>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Row {
    slow: bool,
    /// Since when the measurements have contradicted `slow`.
    contradicted: Option<Duration>,
    /// How often the disk has been marked slow.
    found: u32,
}

impl SlowDisks {
    /// Creates a detector that marks a disk as slow once it has been slow for `slow_after`.
    #[must_use]
    pub fn new(slow_after: Duration) -> Self {
        Self {
            slow_after,
            rows: BTreeMap::new(),
        }
    }

    /// Returns the nodes whose disks are slow now. `syncs` has each node's recent sync time. A node
    /// without a measurement keeps its state.
    pub fn round(
        &mut self,
        now: Duration,
        syncs: &BTreeMap<NodeId, Option<Duration>>,
    ) -> BTreeSet<NodeId> {
        self.rows.retain(|node, _| syncs.contains_key(node));
        let mut known: Vec<Duration> = syncs.values().flatten().copied().collect();
        known.sort_unstable();
        // With an even count this is the upper median, so one of only two nodes is never slow.
        if let Some(median) = known.get(known.len() / 2).copied() {
            for (node, sync) in syncs {
                if let Some(sync) = *sync {
                    let row = self.rows.entry(*node).or_default();
                    row.update(now, self.slow_after, sync, median);
                }
            }
        }
        let slow = self.rows.iter().filter(|(_, row)| row.slow);
        let slow: BTreeSet<NodeId> = slow.map(|(node, _)| *node).collect();
        // If half or more were slow, the remaining nodes would have to lead everything.
        match slow.len() * 2 < syncs.len() {
            true => slow,
            false => BTreeSet::new(),
        }
    }
}

impl Row {
    fn update(&mut self, now: Duration, slow_after: Duration, sync: Duration, median: Duration) {
        let contradicted = match self.slow {
            false => sync >= FAST_SYNC && sync >= median.saturating_mul(SLOW_FACTOR),
            true => sync < FAST_SYNC || sync < median.saturating_mul(HEALTHY_FACTOR),
        };
        if !contradicted {
            self.contradicted = None;
            return;
        }
        let since = *self.contradicted.get_or_insert(now);
        let needed = match self.slow {
            false if sync >= STALL_LATENCY && sync >= median.saturating_mul(STALL_FACTOR) => {
                slow_after / STALL_SPEEDUP
            }
            false => slow_after,
            true => slow_after.saturating_mul(RECOVERY_FACTOR << self.found.saturating_sub(1)),
        };
        if now.saturating_sub(since) >= needed {
            self.slow = !self.slow;
            self.contradicted = None;
            if self.slow {
                self.found = (self.found + 1).min(MAX_RELAPSES);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs rounds of one second with the given sync times in milliseconds. Returns each change of
    /// the set of slow nodes, with its time.
    fn rounds(
        disks: &mut SlowDisks,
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

    fn disks() -> SlowDisks {
        SlowDisks::new(Duration::from_secs(30))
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
}
