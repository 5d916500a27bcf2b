//! Tests of the system clock.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_longest_sleep_never_ends() {
    let clock = RealClock::new();
    let day = Duration::from_hours(24);
    assert_eq!(within(&clock, day, clock.sleep(Duration::MAX)).await, None);
}

#[tokio::test(start_paused = true)]
async fn ticks_fall_on_multiples_of_their_period() {
    let (clock, period) = (RealClock::new(), Duration::from_millis(100));
    clock.sleep(Duration::from_millis(130)).await;
    clock.tick(period).await;
    assert_eq!(clock.now(), 2 * period);
    clock.tick(period).await;
    assert_eq!(clock.now(), 3 * period);
    assert_eq!(clock.next_tick(Duration::ZERO), clock.now());
}

#[cfg(unix)]
#[test]
fn the_cpu_time_includes_that_of_other_threads() {
    use crate::system::thread_cpu_time;
    let (clock, work) = (RealClock::new(), Duration::from_millis(5));
    let before = clock.cpu_time().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| while thread_cpu_time().unwrap() < work {});
    });
    assert!(clock.cpu_time().unwrap() >= before + work);
}
