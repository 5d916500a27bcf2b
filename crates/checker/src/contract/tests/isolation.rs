//! Tests for the verdicts on floods and quotas.

use super::*;
use crate::roll::Trouble;
use crate::run::Quota;

/// Gives `t.a` room for five messages or three topics, and stores one message a second in `t.a.0`.
fn store(history: &mut History, count: u64) {
    history.run.quotas.push(Quota {
        prefix: "t.a.".to_owned(),
        bytes: Some(500),
        topics: Some(3),
        message_bytes: 100,
    });
    let row = |offset| Row {
        offset,
        hash: format!("h-q{offset}"),
        draft: format!("q{offset}"),
    };
    for n in 1..=count {
        history.add_ms(n * 1_000, publish(400 + n, &row(n).draft, "t.a.0", "q"));
        let ack = acked(400 + n, "t.a.0", at(n), Reached::Durable);
        history.add_ms(n * 1_000 + 100, ack);
    }
    for node in ["n1", "n2", "n3"] {
        let dump = Event::Final {
            node: node.to_owned(),
            topic: "t.a.0".to_owned(),
            class: "durable".to_owned(),
            epoch: 7,
            start: 1,
            head: count,
            chain: format!("{:032x}", 0),
            rows: (1..=count).map(row).collect(),
        };
        history.add_ms(41_000, dump);
    }
}

fn refuse(history: &mut History, second: u64, topic: &str, code: &str) {
    let (op, draft) = (500 + second, format!("r{second}"));
    history.add_ms(second * 1_000, publish(op, &draft, topic, "r"));
    history.add_ms(second * 1_000 + 100, refused(op, code));
}

pub(super) const ANOMALIES: &[Anomaly] = &[
    ("a whole topic has lost its start", Verdict::Evicted, |h| {
        h.run.whole.push("news".to_owned());
    }),
    (
        "a message is refused with room left",
        Verdict::RefusedEarly,
        |h| {
            store(h, 4);
            refuse(h, 20, "t.a.0", "limit_exceeded");
        },
    ),
    (
        "an old topic is refused as a new one",
        Verdict::RefusedEarly,
        |h| {
            store(h, 4);
            h.run.quotas[0].topics = Some(1);
            refuse(h, 20, "t.a.0", "limit_exceeded");
        },
    ),
    ("a full tenant keeps growing", Verdict::OverQuota, |h| {
        store(h, 39);
    }),
];

#[test]
fn a_full_tenant_may_be_asked_to_wait_and_then_be_refused() {
    let mut history = History::good();
    history.run.flood = Some("new".to_owned());
    store(&mut history, 7);
    refuse(&mut history, 30, "t.a.0", "overloaded");
    refuse(&mut history, 31, "t.a.0", "limit_exceeded");
    let report = history.check();
    assert!(report.is_clean(), "{report}");
    let counts = report.isolation;
    assert_eq!((counts.quota_refusals, counts.full_periods), (1, 1));
    assert_eq!(counts.trimmed_topics, 1);
}

#[test]
fn a_tenant_may_grow_while_a_fault_delays_its_measurements() {
    let mut history = History::good();
    store(&mut history, 39);
    for (ms, over) in [(2_000, false), (25_000, true)] {
        let (node, what) = ("n1".to_owned(), Trouble::Cut);
        history.add_ms(ms, Event::Trouble { node, what, over });
    }
    let report = history.check();
    assert!(report.is_clean(), "{report}");
}
