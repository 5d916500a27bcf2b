use super::*;

#[test]
fn this_process_uses_memory_and_cpu_time() {
    let own = std::process::id();
    assert!(resident(own).unwrap() > 100_000);
    let mut usage = Usage::begin(&[own]).unwrap();
    while usage.used()[0].1.cpu.is_zero() {
        (0..1_000_000).fold(0_u64, |sum, n| std::hint::black_box(sum ^ n));
        usage.sample();
    }
    assert!(cpu(own).unwrap() >= usage.used()[0].1.cpu);
}

#[test]
fn a_process_that_is_not_there_is_an_error() {
    assert!(Usage::begin(&[u32::MAX]).is_err());
}
