//! Tests of how the budget follows the CPU time that a node gets.

use super::*;

struct Process {
    budget: Budget,
    now: Duration,
    cpu_time: Duration,
}

impl Process {
    fn with_threads(threads: u32) -> Self {
        Self {
            budget: Budget::new(threads),
            now: Duration::ZERO,
            cpu_time: Duration::ZERO,
        }
    }

    /// Uses this many CPUs for `ms`, and returns for how many the budget is then.
    fn run(&mut self, ms: u64, cpus: f64) -> u32 {
        for _ in 0..ms {
            self.budget.measure(self.now, || Some(self.cpu_time));
            self.now += MS(1);
            self.cpu_time += MS(1).mul_f64(cpus);
        }
        self.budget.cpus()
    }
}

#[test]
fn the_budget_follows_the_cpu_time_and_not_the_threads() {
    let mut process = Process::with_threads(64);
    assert_eq!(process.run(1, 1.0), 2, "nothing has been measured yet");
    assert_eq!(process.run(500, 1.0), 2);
    assert_eq!(process.run(500, 60.0), 64, "the host has become quiet");
    assert_eq!(process.run(500, 7.0), 9, "the host is crowded again");
    assert_eq!(process.budget.for_pass(MS(7), 0), MS(63));
}

#[test]
fn a_node_that_uses_only_its_budget_soon_reaches_all_cores() {
    let mut process = Process::with_threads(64);
    for _ in 0..3_000 {
        process.run(1, process.budget.cpus().into());
    }
    assert_eq!(process.budget.cpus(), 64);
}

#[test]
fn a_quota_that_is_used_up_at_the_start_of_each_period_counts_as_its_mean() {
    let mut process = Process::with_threads(64);
    for _ in 0..20 {
        assert!(process.run(5, 60.0) <= 4);
        // A throttled process measures nothing.
        process.now += MS(95);
    }
    assert_eq!(process.budget.cpus(), 4);
}

#[test]
fn one_or_two_threads_always_have_their_whole_budget() {
    for threads in [1, 2] {
        let mut process = Process::with_threads(threads);
        // Threads for the disk add to the CPU time of the process.
        for cpus in [0.0, 0.25, 3.0] {
            assert_eq!(process.run(500, cpus), threads);
        }
    }
}

#[test]
fn each_thread_counts_if_the_cpu_time_is_unknown() {
    let mut budget = Budget::new(8);
    budget.measure(MS(0), || None);
    assert_eq!(budget.cpus(), 8);
}

#[test]
fn only_running_out_of_work_renews_the_budget_without_a_pass() {
    let mut budget = Budget::new(2);
    assert_eq!(budget.without_pass(1), Some(MS(2)));
    assert_eq!(budget.without_pass(1), None);
    budget.for_pass(MS(7), 5);
    assert_eq!(budget.without_pass(5), None);
    assert_eq!(budget.without_pass(6), Some(MS(2)));
}
