use super::*;
use crate::leader::waiting::tests::{Draft, until};

const MS: Duration = Duration::from_millis(1);
const SUCCESSOR: ReplicaId = ReplicaId(7);

fn in_progress() -> Handover<Draft> {
    let mut handover = Handover::default();
    assert_eq!(handover.hold(until("a", MS)), Err(until("a", MS)));
    handover.request_handover(Duration::ZERO, SUCCESSOR);
    let wanted = handover.wanted(MS).unwrap();
    assert_eq!(wanted, SUCCESSOR);
    handover.begin(MS, wanted, [until("a", 50 * MS)].into_iter());
    handover
}

#[test]
fn a_transfer_is_requested_once_after_draining_and_passes_on_held_requests() {
    let mut handover = in_progress();
    assert_eq!(handover.hold(until("a", 900 * MS)), Ok(()));
    assert_eq!(handover.take_successor_to_ask(2 * MS, false), None);
    let (successor, within) = handover.take_successor_to_ask(11 * MS, true).unwrap();
    assert_eq!((successor, within), (SUCCESSOR, DRAIN_TIMEOUT - 10 * MS));
    assert_eq!(handover.take_successor_to_ask(12 * MS, true), None);
    assert!(!handover.is_late(900 * MS), "the group says so");
    assert_eq!(
        handover.on_transfer_requested(20 * MS),
        Some((SUCCESSOR, 19 * MS))
    );
    assert_eq!(handover.expire(60 * MS), [until("a", 50 * MS)]);
    let over = handover.end(70 * MS).unwrap();
    assert_eq!(
        (over.took, over.held),
        (69 * MS, vec![until("a", 900 * MS)])
    );
    assert!(!handover.is_under_way());
}

#[test]
fn a_slow_handover_is_aborted_and_not_retried_at_once() {
    let mut handover = in_progress();
    let late = MS + DRAIN_TIMEOUT;
    assert!(!handover.is_late(late - MS) && handover.is_late(late));
    assert_eq!(handover.give_up(late).unwrap().held, [until("a", 50 * MS)]);
    handover.request_handover(late, SUCCESSOR);
    assert_eq!(handover.wanted(late + MS), None);
    assert!(handover.wanted(late + RETRY_DELAY).is_some());
    assert_eq!(handover.wanted(late + CATCH_UP_TIMEOUT), None, "gone");
}

#[test]
fn a_successor_that_never_takes_over_leaves_the_leadership_where_it_was() {
    let mut handover = in_progress();
    handover.take_successor_to_ask(2 * MS, true).unwrap();
    handover.on_transfer_requested(3 * MS).unwrap();
    assert!(!handover.is_late(ELECTION_TIMEOUT));
    assert!(handover.is_late(ELECTION_TIMEOUT + 3 * MS));
}

#[test]
fn each_failure_gives_the_batches_in_flight_more_time() {
    let mut handover = Handover::<Draft>::default();
    let times: Vec<u128> = (0..5)
        .map(|_| {
            handover.begin(MS, SUCCESSOR, std::iter::empty());
            let (_, within) = handover.take_successor_to_ask(MS, true).unwrap();
            handover.give_up(MS);
            within.as_millis()
        })
        .collect();
    assert_eq!(times, [300, 600, 1_200, 2_400, 2_400]);
}
