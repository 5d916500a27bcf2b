use super::*;
use crate::testing::topic;

#[test]
fn only_frequent_requests_are_reported_and_only_while_they_last() {
    let (mut overuse, now) = (Overuse::default(), Duration::from_secs(5));
    for n in 0..REQUESTS {
        assert!(!overuse.usage(Pool::UserDevices, now).fill.is_at_limit());
        overuse.note(now, &topic(&format!("t.noisy.{n}")));
    }
    let usage = overuse.usage(Pool::UserDevices, now);
    assert!(usage.fill.is_at_limit());
    assert_eq!(usage.prefix.as_deref(), Some("t.noisy"));
    let later = overuse.usage(Pool::UserDevices, now + WINDOW);
    assert_eq!((later.fill.used, later.prefix), (0, None));
}
