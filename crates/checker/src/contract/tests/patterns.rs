//! Tests for the verdicts on a subscriber of a pattern.

use super::*;

/// Adds a subscriber that starts after the first message of `news`, and resumes after the fifth.
fn history() -> History {
    let mut history = History::good();
    for (session, answer, ms, offsets) in [
        ("p1", "latest", 1_700, 2..=5),
        ("p2", "recovered", 5_800, 6..=10),
    ] {
        history.add_ms(ms, subscribe("pat", session, "*", "latest"));
        history.add_ms(ms + 50, attached(session, "*", answer, at(0), at(0)));
        offsets.for_each(|n| history.add_ms(n * 1_000 + 600, message(session, n)));
    }
    history.add_ms(5_700, closed("p1"));
    history
}

#[test]
fn a_gap_of_the_topic_or_of_the_pattern_may_replace_a_message() {
    for topic in ["news", "*"] {
        let mut history = history();
        history.remove(&message("p1", 2));
        history.add_ms(2_600, gap("p1", topic, at(0), at(2), "trimmed"));
        let report = history.check();
        assert!(report.is_clean(), "{report}");
    }
}

#[test]
fn each_anomaly_of_a_pattern_has_its_verdict() {
    let anomalies: [Anomaly; 7] = [
        ("the first message", Verdict::Skip, |h| {
            h.remove(&message("p1", 2))
        }),
        ("within a session", Verdict::Skip, |h| {
            h.remove(&message("p2", 8))
        }),
        ("between sessions", Verdict::GapUnsignalled, |h| {
            h.remove(&message("p2", 6))
        }),
        ("the last message", Verdict::Unseen, |h| {
            h.remove(&message("p2", 10))
        }),
        ("again after a resume", Verdict::Repeated, |h| {
            h.add_ms(5_900, message("p2", 5))
        }),
        ("a gap over what arrived", Verdict::FalseGap, |h| {
            h.add_ms(5_900, gap("p2", "news", at(0), at(2), "trimmed"));
        }),
        ("published after a gap of the pattern", Verdict::Skip, |h| {
            h.add_ms(5_900, gap("p2", "*", at(0), at(0), "trimmed"));
            h.remove(&message("p2", 8));
        }),
    ];
    assert!(history().check().is_clean());
    for (what, verdict, inject) in anomalies {
        let mut history = history();
        inject(&mut history);
        let report = history.check();
        assert_eq!(report.count(verdict), 1, "{what}: {report}");
    }
}
