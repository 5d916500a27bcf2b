use super::*;

#[test]
fn listeners_are_detached_once_per_loss_of_the_majority() {
    let secs = Duration::from_secs;
    let mut timeout = ListenerTimeout::default();
    assert!(!timeout.update(secs(1), false));
    assert!(!timeout.update(secs(1) + DETACH_TIMEOUT / 2, false));
    assert!(timeout.update(secs(1) + DETACH_TIMEOUT, false));
    assert!(!timeout.update(secs(9), false));
    assert!(!timeout.update(secs(10), true));
    assert!(!timeout.update(secs(11), false));
    assert!(timeout.update(secs(12), false));
}
