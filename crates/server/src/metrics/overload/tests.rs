//! Tests that an overload reaches the operator, and that users' text does no harm on the way.

use std::time::Duration;

use fanfare_core::admission::{Bottleneck, Class, ClassReport};
use fanfare_core::testing::running_cluster;

use super::*;
use crate::metrics::Exposition;

fn flood(flow: &str) -> Report {
    let at = Class::ALL.iter().position(|one| *one == Class::Publish);
    let mut report = Report::default();
    report.classes[at.unwrap()] = ClassReport {
        delay: Duration::from_millis(250),
        waiting: 90,
        refused: 7,
        largest: Some((flow.to_owned(), 89)),
        flows: 2,
    };
    report
}

/// Repeats a report five times. Returns the remarks and a scrape.
fn after(metrics: &Arc<Metrics>, report: Report) -> (String, String) {
    let view = running_cluster(3, 2);
    for report in std::iter::repeat_n(report, 5) {
        metrics.overload.update(report, &view, &metrics.remarks);
    }
    let scrape = Exposition::new(Arc::clone(metrics)).text();
    (metrics.remarks.get(|_| true).concat(), scrape)
}

#[test]
fn only_the_count_of_refusals_outlasts_an_overload() {
    let metrics = Arc::default();
    let (remark, during) = after(&metrics, flood("subject noisy"));
    assert!(remark.contains("subject noisy") && !during.contains("noisy"));
    assert!(during.contains("fanfare_admission_overloaded{class=\"read\"} 0\n"));
    let (remark, later) = after(&metrics, Report::default());
    assert_eq!(remark, "");
    for (name, first, second) in [
        ("overloaded", 1, 0),
        ("delay_milliseconds", 250, 0),
        ("waiting", 90, 0),
        ("refusals_total", 35, 35),
    ] {
        let line = |value: u64| format!("fanfare_admission_{name}{{class=\"publish\"}} {value}\n");
        assert!(during.contains(&line(first)), "{name}");
        assert!(later.contains(&line(second)), "{name}");
    }
}

#[test]
fn the_name_of_a_flow_cannot_control_a_terminal() {
    let (remark, _) = after(&Arc::default(), flood("a\n\u{1b}[2J\u{202e}b"));
    assert!(remark.contains(r"`a\u000a\u001b[2J\u202eb`"), "{remark}");
}

#[test]
fn a_saturated_leader_is_shown_by_its_name() {
    for (id, name) in [(2, "the CPU of n2."), (9, "the CPU of node 9.")] {
        let mut report = flood("subject noisy");
        report.bottlenecks = [Bottleneck::Cpu(NodeId(id))].into();
        let (remark, _) = after(&Arc::default(), report);
        assert!(remark.contains(name), "{remark}");
    }
}
