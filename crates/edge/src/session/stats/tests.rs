use super::*;

#[test]
fn a_session_is_counted_once_until_its_last_handle_is_dropped() {
    let metrics = Arc::<Metrics>::default();
    let session = Arc::new(AnonymousSessionGuard::new(metrics.clone()));
    let actor = session.clone();
    drop(session);
    // A `subscribe` was still in the mailbox when the connection closed.
    actor.set(true);
    actor.set(true);
    assert_eq!(metrics.open_sessions.get(), 1);
    drop(actor);
    assert_eq!(metrics.open_sessions.get(), 0);
}
