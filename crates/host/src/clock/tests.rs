//! Tests of the system clock.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_longest_sleep_never_ends() {
    let clock = RealClock::new();
    let day = Duration::from_hours(24);
    assert_eq!(within(&clock, day, clock.sleep(Duration::MAX)).await, None);
}
