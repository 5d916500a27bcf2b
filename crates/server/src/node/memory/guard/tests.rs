use super::*;

const MIB: u64 = 1 << 20;

/// A measurement of a node with a limit of 400 MiB.
fn at(guard: &mut Guard, second: u64, mib: u64) -> Decision {
    let memory = MemoryUse {
        resident: mib * MIB,
        most: 400 * MIB,
    };
    guard.measured(Duration::from_secs(second), memory)
}

#[test]
fn publishes_slow_down_towards_the_limit_but_never_stop() {
    let mut guard = Guard::new(100 * MIB);
    let seen = [180, 356, 364, 390].map(|mib| at(&mut guard, 0, mib));
    let allowances = seen.map(|decision| decision.allowance.unwrap());
    assert_eq!(allowances, [50 * MIB, 6 * MIB, 4 * MIB, 1]);
    assert_eq!(
        seen.map(|decision| decision.high),
        [false, false, true, true]
    );
    let plenty = MemoryUse {
        resident: 1 << 30,
        most: 4 << 30,
    };
    assert_eq!(guard.measured(Duration::ZERO, plenty).allowance, None);
}

#[test]
fn a_budget_that_does_not_fit_shrinks_and_comes_back() {
    let mut guard = Guard::new(300 * MIB);
    let mut budget = |second, mib| at(&mut guard, second, mib).history_budget / MIB;
    assert_eq!(budget(0, 350), 300);
    assert_eq!(budget(1, 370), 200);
    assert_eq!(budget(2, 370), 200, "the trim has not taken effect yet");
    assert_eq!([3, 5, 7, 9].map(|s| budget(s, 370)), [150, 112, 100, 100]);
    assert_eq!(budget(100, 300), 100);
    assert_eq!(budget(101, 200), 112);
    let later = (5..40).map(|step| budget(step * 30, 200));
    assert_eq!(later.max(), Some(300));
}

#[test]
fn a_budget_above_the_limit_gives_way_before_anything_is_refused() {
    let mut guard = Guard::new(1_024 * MIB);
    assert_eq!(at(&mut guard, 0, 270).history_budget, 1_024 * MIB);
    let decision = at(&mut guard, 1, 290);
    assert_eq!((decision.history_budget, decision.high), (100 * MIB, false));
}

#[test]
fn a_default_budget_is_never_lowered() {
    let mut guard = Guard::new(100 * MIB);
    for second in 0..10 {
        assert_eq!(at(&mut guard, second, 399).history_budget, 100 * MIB);
    }
}

#[test]
fn memory_is_tight_from_85_percent_until_it_is_below_80() {
    let mut guard = Guard::new(100 * MIB);
    let seen = [336, 340, 324, 316, 336].map(|mib| at(&mut guard, 0, mib).tight);
    assert_eq!(seen, [false, true, true, false, false]);
}
