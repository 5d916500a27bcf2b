//! Tests of when a node's CPU counts as busy.

use super::*;

/// Returns the verdict on a second in which the workers have worked for `worked_ms` in all.
fn is_busy(workers: u32, worked_ms: u64, is_contended: bool) -> bool {
    let used = CpuUse {
        workers,
        worked: Duration::from_millis(worked_ms),
        is_contended,
    };
    CpuLoad::default().is_busy(Duration::from_secs(1), || used)
}

#[test]
fn a_node_with_cores_of_its_own_is_busy_once_it_uses_most_of_them() {
    assert!(!is_busy(1, 700, false) && is_busy(1, 800, false));
    assert!(!is_busy(16, 11_000, false) && is_busy(16, 13_000, false));
}

#[test]
fn on_a_crowded_host_a_little_work_makes_a_node_busy_however_many_workers_it_has() {
    assert!(!is_busy(64, 100, true) && is_busy(64, 300, true));
}

#[test]
fn a_verdict_lasts_for_one_period_and_an_idle_time_ends_it() {
    let (load, second) = (CpuLoad::default(), Duration::from_secs(1));
    let used = || CpuUse {
        workers: 1,
        worked: second,
        is_contended: false,
    };
    assert!(load.is_busy(second, used));
    assert!(load.is_busy(second + PERIOD / 2, || panic!("it is not due")));
    assert!(!load.is_busy(second * 2, used));
}
