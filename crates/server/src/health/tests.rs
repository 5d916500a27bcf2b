use super::*;

#[test]
fn a_node_is_ready_from_the_end_of_startup_until_it_drains() {
    let health = Health::default();
    for condition in Condition::ALL {
        assert_eq!(health.ready(), Err(condition.reason_if_missing()));
        health.complete(condition);
    }
    assert_eq!(
        health.ready(),
        Err(Reason::ConnectingToLeaders),
        "before the first check"
    );
    health.set_problem(None);
    assert_eq!(health.ready(), Ok(()));
    health.set_problem(Some(Reason::StoreFull));
    assert_eq!(health.ready(), Err(Reason::StoreFull));
    health.drain();
    assert_eq!(health.ready(), Err(Reason::Draining));
}
