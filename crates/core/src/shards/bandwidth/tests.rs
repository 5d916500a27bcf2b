use super::*;

const MB: f64 = 1e6;
/// A wait that no window reacts to.
const HARMLESS: Duration = Duration::from_millis(10);

/// A log whose every sync takes what has arrived during the previous one, up to 4 MiB.
struct Log {
    estimate: Bandwidth,
    /// The bandwidth of the disk and the load on it, in bytes a second.
    disk: f64,
    load: f64,
    queued: u64,
}

impl Log {
    fn new(disk: f64, load: f64) -> Self {
        Self {
            estimate: Bandwidth::default(),
            disk,
            load,
            queued: 1_000,
        }
    }

    fn with_unlimited_bandwidth() -> Self {
        Self::new(f64::INFINITY, MB)
    }

    /// Runs a sync, and returns the wait that the log reports just before the sync ends.
    fn sync(&mut self, latency_ms: u64) -> Duration {
        let bytes = self.queued.min(4 << 20);
        let is_full = bytes < self.queued;
        let seconds = latency_ms as f64 / 1e3 + bytes as f64 / self.disk;
        self.queued += (seconds * self.load) as u64;
        let wait = self.estimate.time_for(self.queued);
        self.queued -= bytes;
        self.estimate.record(LogSync {
            bytes,
            took: Duration::from_secs_f64(seconds),
            is_full,
        });
        wait
    }

    fn longest_wait(&mut self, latencies_ms: impl IntoIterator<Item = u64>) -> Duration {
        let waits = latencies_ms.into_iter().map(|ms| self.sync(ms));
        waits.max().unwrap()
    }

    #[track_caller]
    fn assert_knows_its_disk(&self) {
        let second = self.estimate.time_for(self.disk as u64).as_secs_f64();
        assert!((0.8..1.2).contains(&second), "{second}");
    }
}

fn random_numbers() -> impl FnMut(u64) -> u64 {
    let mut state = 1_u64;
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005) | 1;
        (state >> 33) % below
    }
}

#[test]
fn a_constant_latency_is_no_wait() {
    let mut log = Log::with_unlimited_bandwidth();
    log.longest_wait([200; 2]);
    assert_eq!(log.longest_wait([200; 100]), Duration::ZERO);
}

#[test]
fn a_latency_that_rises_in_steps_is_no_wait() {
    for steps in [1, 2, 20] {
        let mut log = Log::with_unlimited_bandwidth();
        let latencies = || [1, 200, 400].into_iter().flat_map(|ms| vec![ms; steps]);
        // The first guess counts until a sync has been large but no slower.
        log.longest_wait(latencies().chain([400]));
        let later = [400; 20].into_iter().chain([1; 2]).chain(latencies());
        assert_eq!(log.longest_wait(later.chain([400; 20])), Duration::ZERO);
    }
}

#[test]
fn an_uneven_disk_is_no_wait() {
    let mut log = Log::with_unlimited_bandwidth();
    let cycle = || [200; 18].into_iter().chain([1; 400]);
    log.longest_wait(cycle());
    let wait = log.longest_wait((0..10).flat_map(|_| cycle()));
    assert_eq!(wait, Duration::ZERO);
}

#[test]
fn a_random_latency_is_hardly_ever_a_wait() {
    for (lowest_ms, spread_ms, has_bursts) in [(1, 400, false), (1, 400, true), (100, 100, true)] {
        let (mut log, mut random) = (Log::with_unlimited_bandwidth(), random_numbers());
        let waits = (0..2_000).filter(|_| {
            if has_bursts {
                log.load = random(2_000_000) as f64;
            }
            log.sync(lowest_ms + random(spread_ms)) > HARMLESS
        });
        let count = waits.count();
        assert!(count < 60, "{count} of 2,000 syncs");
    }
}

#[test]
fn a_stall_is_no_wait() {
    let mut log = Log::with_unlimited_bandwidth();
    log.longest_wait([1, 1, 50, 1, 1]);
    let stalls = (0..10).flat_map(|_| [3_000, 1, 1, 1]);
    assert_eq!(log.longest_wait(stalls), Duration::ZERO);
}

#[test]
fn a_flood_shows_the_bandwidth() {
    for disk in [2.0 * MB, 125.0 * MB] {
        let mut log = Log::new(disk, 2.0 * disk);
        let wait = log.longest_wait([1; 20]);
        assert!(wait > 10 * HARMLESS, "{wait:?}");
        log.assert_knows_its_disk();
    }
}

#[test]
fn a_disk_that_is_throttled_shows_its_new_bandwidth_in_full_syncs() {
    let mut log = Log::new(f64::INFINITY, 100.0 * MB);
    log.longest_wait((0..10).flat_map(|_| [20, 1, 1]));
    log.disk = 2.0 * MB;
    log.longest_wait([1; 8]);
    log.assert_knows_its_disk();
    log.disk = 125.0 * MB;
    log.sync(1);
    log.assert_knows_its_disk();
}

#[test]
fn a_throttled_disk_is_suspected_at_once_and_a_slow_sync_only_briefly() {
    let mut log = Log::with_unlimited_bandwidth();
    log.longest_wait((0..10).flat_map(|_| [50, 1, 1]).chain([50]));
    log.disk = MB / 2.0;
    log.sync(1);
    assert_eq!(log.estimate.wait_for(log.queued), MAX_SUSPECTED);

    log.disk = f64::INFINITY;
    log.longest_wait([200; 3]);
    assert_eq!(log.estimate.wait_for(log.queued), Duration::ZERO);
}
