use fanfare_checker::{Position, SubscriberState};

use super::*;

#[test]
fn numbers_are_formatted_for_reading() {
    assert_eq!(
        [0, 999, 1_000, 1_234_567].map(grouped),
        ["0", "999", "1,000", "1,234,567"]
    );
    let shown = [7, 1_234, 12_345, 123_456, 1_234_567].map(micros);
    assert_eq!(shown, ["7 µs", "1.23 ms", "12.3 ms", "123 ms", "1.23 s"]);
}

/// Returns the outcome of a run in which alice misses the second of two acked messages.
fn with_a_loss() -> Outcome {
    let watch = OnlineChecker::new(vec!["news".to_owned()]);
    let at = |offset| Position { epoch: 7, offset };
    let mut alice = SubscriberState::default();
    watch.attached(0, "alice", &mut alice, "latest", None, Some(at(0)));
    watch.acked(0, at(1), 1);
    watch.acked(0, at(2), 2);
    watch.message(0, "alice", &mut alice, at(1), Some(1));
    watch.finish(0, "alice", &alice);
    Outcome {
        report: watch.report(),
        ..Outcome::default()
    }
}

#[test]
fn a_loss_is_shown_with_its_proof_and_is_not_clean() {
    let outcome = with_a_loss();
    assert!(!outcome.is_clean());
    let text = outcome.to_string();
    assert!(text.contains("1 lost, 0 repeated"), "{text}");
    assert!(
        text.contains("LOST 1, first: news: subscriber alice has 7-1"),
        "{text}"
    );
    let json = outcome.json();
    assert_eq!(
        (&json["verdicts"]["LOST"], &json["clean"]),
        (&1.into(), &false.into())
    );
    assert_eq!(json["first"]["LOST"]["topic"], "news");
}

#[test]
fn cpu_per_delivery_sums_all_servers() {
    let mut outcome = Outcome {
        measured: Duration::from_secs(10),
        ..Outcome::default()
    };
    outcome.delivered.all.rate = 1_000.0;
    assert_eq!(outcome.cpu_per_delivery(), None);
    let used = ResourceUsage {
        cpu: Duration::from_millis(5),
        resident: 1,
    };
    outcome.servers = vec![(1, used), (2, used)];
    assert_eq!(outcome.cpu_per_delivery(), Some(Duration::from_micros(1)));
}
