use super::*;
use crate::server_error::ServerError;
use crate::testing::cut;

const S: Duration = Duration::from_secs(1);

fn refused(status: u16) -> Ending {
    ServerError::from_http(status, b"<h1>no</h1>").into()
}

/// Returns the transport after each of these failures, none of which follows a healthy session.
fn transports(fallback: &mut TransportFallback, endings: &[Ending]) -> Vec<usize> {
    let after = |ending| {
        fallback.on_end(ending, false);
        fallback.at()
    };
    endings.iter().map(after).collect()
}

#[test]
fn at_first_a_transport_has_one_chance_at_two_addresses() {
    let cuts = [cut(), cut(), cut(), cut()];
    for (addresses, expected) in [(1, [1, 2, 0, 1]), (5, [0, 1, 1, 2])] {
        let mut fallback = TransportFallback::new(3, addresses);
        assert_eq!(transports(&mut fallback, &cuts), expected, "{addresses}");
    }
}

#[test]
fn a_transport_that_has_worked_is_kept_for_three_failures() {
    let mut fallback = TransportFallback::new(3, 1);
    fallback.on_good(S);
    assert!(!fallback.on_end(&cut(), true));
    assert_eq!(transports(&mut fallback, &[cut(), cut(), cut()]), [0, 0, 1]);
}

#[test]
fn a_node_that_is_not_there_is_no_fault_of_the_transport() {
    let unreachable = Ending::NotConnected("refused".to_owned());
    let unreachable = [unreachable.clone(), unreachable.clone(), unreachable];
    assert_eq!(
        transports(&mut TransportFallback::new(3, 1), &unreachable),
        [0, 0, 0]
    );
}

#[test]
fn a_refused_handshake_is_tried_on_each_transport_once() {
    let mut fallback = TransportFallback::new(3, 5);
    let again = [403, 403, 403].map(|status| fallback.on_end(&refused(status), false));
    assert_eq!(again, [true, true, false]);
    assert_eq!(
        transports(&mut TransportFallback::new(3, 5), &[refused(502)]),
        [0]
    );
}

#[test]
fn a_refusal_of_a_proxy_is_not_final_after_an_outage_or_a_good_session() {
    let mut fallback = TransportFallback::new(3, 1);
    transports(&mut fallback, &[cut(), cut(), cut()]);
    assert!(fallback.on_end(&refused(403), false));
    fallback.on_good(S);
    assert!(fallback.on_end(&refused(403), true));
    assert_eq!(fallback.at(), 2);
}

#[test]
fn after_an_outage_the_preferred_transport_is_retried_within_seconds() {
    let mut fallback = TransportFallback::new(3, 1);
    fallback.on_good(S);
    assert_eq!(transports(&mut fallback, &[cut(), cut(), cut()]), [0, 0, 1]);
    fallback.on_good(10 * S);
    fallback.on_good(11 * S);
    assert_eq!(fallback.again_at(), Some(16 * S));
}

#[test]
fn the_preferred_transport_is_retried_periodically() {
    let mut fallback = TransportFallback::new(3, 1);
    fallback.on_end(&cut(), false);
    for minutes in [1, 10, 60, 60] {
        assert_eq!(fallback.at(), 1);
        fallback.on_good(S);
        assert_eq!(fallback.again_at(), Some(S + minutes * 60 * S));
        fallback.on_again();
        assert_eq!(fallback.at(), 0);
        assert!(fallback.on_end(&cut(), false), "back to what works");
    }
    fallback.on_good(S);
    fallback.on_again();
    fallback.on_good(S);
    assert_eq!((fallback.at(), fallback.again_at()), (0, None));
}
