//! Tests with synthetic runs: a correct one has no verdict, and each anomaly is detected.

use super::*;
use crate::contract::tests::history::at;

const NEWS: usize = 0;

/// One topic and its subscriber alice, who was attached from the start.
struct Run {
    watch: OnlineChecker,
    alice: SubscriberState,
}

impl Run {
    fn begin() -> Self {
        Self::with_slots(1 << 10)
    }

    fn with_slots(slots: usize) -> Self {
        let mut run = Self {
            watch: OnlineChecker::with_slots(vec!["news".to_owned()], slots),
            alice: SubscriberState::default(),
        };
        run.attach("latest", None, 0);
        run
    }

    fn attach(&mut self, answer: &str, from: Option<u64>, head: u64) {
        let from = from.map(at);
        let reading = &mut self.alice;
        self.watch
            .attached(NEWS, "alice", reading, answer, from, Some(at(head)));
    }

    /// Acks each draft `n` at slot `n`.
    fn ack(&self, offsets: std::ops::RangeInclusive<u64>) {
        offsets.for_each(|n| self.watch.acked(NEWS, at(n), 100 + n));
    }

    /// Delivers each draft `n` at slot `n`.
    fn get(&mut self, offsets: impl IntoIterator<Item = u64>) {
        for n in offsets {
            self.get_payload(n, 100 + n);
        }
    }

    fn get_payload(&mut self, n: u64, digest: u64) {
        let reading = &mut self.alice;
        self.watch
            .message(NEWS, "alice", reading, at(n), Some(digest));
    }

    fn resume(&mut self, from: u64, head: u64) {
        self.alice.closed();
        self.attach("recovered", Some(from), head);
    }

    /// Ends the run, and returns each verdict with its count.
    fn end(self) -> Vec<(Verdict, u64)> {
        self.watch.finish(NEWS, "alice", &self.alice);
        let report = self.watch.report();
        for (verdict, witness) in &report.first {
            assert!(!witness.proof.is_empty(), "{verdict} has no proof");
        }
        report.verdicts.into_iter().collect()
    }
}

#[test]
fn receiving_everything_across_two_sessions_is_correct() {
    let mut run = Run::begin();
    run.ack(1..=6);
    run.get(1..=4);
    // The cursor is older than the processed position, so the repeated messages are allowed.
    run.resume(2, 6);
    run.get(3..=6);
    assert_eq!(run.end(), []);
}

#[test]
fn a_missing_skipped_or_repeated_slot_gets_its_verdict() {
    for (acked, received, verdict) in [
        (6, &[1, 2, 3, 4, 5][..], (Verdict::Lost, 1)),
        (1, &[], (Verdict::Lost, 1)),
        (3, &[1, 3], (Verdict::Skip, 1)),
        (2, &[1, 2, 2, 1], (Verdict::Repeated, 2)),
    ] {
        let mut run = Run::begin();
        run.ack(1..=acked);
        run.get(received.iter().copied());
        assert_eq!(run.end(), [verdict], "{received:?} of {acked}");
    }
}

#[test]
fn a_subscriber_that_never_attached_has_lost_nothing() {
    let mut run = Run::begin();
    run.alice = SubscriberState::default();
    run.ack(1..=1);
    assert_eq!(run.end(), []);
}

#[test]
fn a_reported_gap_is_not_a_loss() {
    let mut run = Run::begin();
    run.ack(1..=6);
    run.get([1]);
    run.watch.gap(&mut run.alice, "trimmed", at(5));
    run.get([6]);
    assert_eq!(run.watch.report().gaps, 1);
    assert_eq!(run.end(), []);
}

#[test]
fn a_resume_beyond_what_was_processed_is_an_unsignalled_gap() {
    let mut run = Run::begin();
    run.ack(1..=6);
    run.get([1]);
    run.resume(4, 6);
    run.get(5..=6);
    assert_eq!(run.end(), [(Verdict::GapUnsignalled, 2)]);
}

#[test]
fn one_slot_with_two_payloads_has_diverged() {
    let mut run = Run::begin();
    run.ack(1..=1);
    run.get_payload(1, 999);
    assert_eq!(run.end(), [(Verdict::Diverged, 1)]);
}

#[test]
fn one_draft_in_two_slots_is_duplicated() {
    let mut run = Run::begin();
    run.ack(1..=1);
    run.get([1]);
    run.get_payload(2, 101);
    assert_eq!(run.end(), [(Verdict::Duplicated, 1)]);
}

#[test]
fn only_a_window_of_the_newest_slots_is_remembered() {
    let mut run = Run::with_slots(16);
    run.ack(1..=1_000);
    let (slots, drafts) = {
        let state = run.watch.topics[NEWS].lock();
        (state.slots.len(), state.drafts.len())
    };
    assert_eq!((slots, drafts), (16, 16));
    // An old slot is no longer compared, but a new one is.
    run.get(1..=999);
    run.get_payload(1_000, 5);
    assert_eq!(run.end(), [(Verdict::Diverged, 1)]);
}

#[test]
fn a_stream_is_placed_in_its_order() {
    let mut order = StreamOrder::default();
    assert_eq!(order.on_acked(NEWS, 1, at(10)), None);
    assert_eq!(order.on_acked(NEWS, 3, at(30)), None);
    assert_eq!(
        order.on_acked(NEWS, 2, at(20)),
        None,
        "acks come in any order"
    );
    assert_eq!(order.on_acked(1, 4, at(1)), None, "topics are independent");
    assert!(order.on_acked(NEWS, 5, at(29)).is_some());
    let mut order = StreamOrder::default();
    order.on_acked(NEWS, 3, at(30));
    assert!(order.on_acked(NEWS, 2, at(31)).is_some());
}

#[test]
fn retried_drafts_are_exempt_from_the_order_check() {
    let mut order = StreamOrder::default();
    order.on_acked(NEWS, 1, at(10));
    order.on_sent_again(4);
    assert_eq!(order.on_acked(NEWS, 3, at(9)), None);
    assert_eq!(order.on_acked(NEWS, 4, at(11)), None);
    assert!(order.on_acked(NEWS, 5, at(8)).is_some());
}
