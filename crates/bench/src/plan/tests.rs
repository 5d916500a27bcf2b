use super::*;

#[test]
fn drafts_in_flight_are_shared_by_the_publishers() {
    let mut plan = Plan::new(Endpoints::default());
    plan.pace = Pace::InFlight(6);
    let windows: Vec<usize> = (0..plan.lanes()).map(|lane| plan.window(lane)).collect();
    assert_eq!(windows, [2, 2, 1, 1]);
    plan.pace = Pace::InFlight(2);
    assert_eq!((plan.lanes(), plan.window(0)), (2, 1));
}

#[test]
fn only_the_endpoints_in_use_are_required() {
    let mut plan = Plan::new(Endpoints::default());
    assert_eq!(plan.endpoints(), (true, true));
    plan.transports = vec![Transport::Grpc];
    assert_eq!(plan.endpoints(), (false, true));
    plan.via = vec![Via::Http];
    plan.subscribers = 0;
    assert_eq!(plan.endpoints(), (true, false));
}

#[test]
fn topics_have_names() {
    let mut plan = Plan::new(Endpoints::default());
    assert_eq!(plan.topic(7, 3).unwrap().as_str(), "bench.00000007.3");
    plan.prefix = "no name".to_owned();
    assert_eq!(plan.topic(7, 3), None);
}
