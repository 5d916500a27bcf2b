//! Tests that every lasting refusal reaches the operator, as a remark and as an alert.

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::lasting::Request;
use fanfare_core::leader::refusals;
use fanfare_core::receipt::Refusal;

use super::*;
use crate::metrics::{Exposition, Metrics};

const ALERT_TESTS: &str = include_str!("../../../../../deploy/prometheus/alerts_test.yml");

const PAGE: &str = "page";
const TICKET: &str = "ticket";

/// Every code with which a valid publish can be refused for more than a minute, a part of its
/// remark, and its alert's severity.
const LASTING: &[(Code, &str, &str)] = &[
    (Code::PayloadTooLarge, "`log.segment`", TICKET),
    (Code::LimitExceeded, "--forget-after", PAGE),
    (Code::RateLimited, "raise its limit", TICKET),
    (Code::Overloaded, "add a node", TICKET),
    (Code::StorageFull, "add disk space", PAGE),
    (Code::NoQuorum, "without a leader", PAGE),
    (Code::DeadlineExceeded, "slow", TICKET),
    (Code::NotReady, "damaged", PAGE),
    (Code::Draining, "load balancer", TICKET),
    (Code::OutcomeUnknown, "without a leader", TICKET),
    (Code::Internal, "report it", PAGE),
];

/// Refuses a publish every five seconds for 70 s. Returns the remarks and a scrape.
fn after_refusing(refusal: &Refusal) -> (String, String) {
    let metrics = Arc::new(Metrics::default());
    for second in (0..=70).step_by(5) {
        let (now, recent) = (Duration::from_secs(second), &metrics.edge.recent_refusals);
        recent.note(Request::Publish, refusal);
        metrics.refusals.update(now, recent, &metrics.remarks);
    }
    let remarks = metrics.remarks.get(|_| true).concat();
    (remarks, Exposition::new(metrics).text())
}

/// Returns the severities of the alerts that `promtool` expects to fire for a code's series.
fn alerts_for(code: Code) -> Vec<&'static str> {
    let labels = format!("request: publish, code: {code}}}");
    let cases = ALERT_TESTS.split("severity: ");
    let cases = cases.filter(|case| case.contains(&labels));
    cases.filter_map(|case| case.split(',').next()).collect()
}

#[test]
fn every_code_that_can_keep_refusing_valid_publishes_has_a_remark_and_an_alert() {
    for (code, advice, alert) in LASTING {
        let refusal = if *code == Code::PayloadTooLarge {
            refusals::exceeds_segment()
        } else {
            Refusal::for_publish(*code, code.title())
        };
        let (remark, scrape) = after_refusing(&refusal);
        for part in [code.as_str(), &refusal.detail, advice] {
            assert!(remark.contains(part), "{code}: {remark}");
        }
        let series =
            format!("fanfare_lasting_refusal_seconds{{request=\"publish\",code=\"{code}\"}} 70\n");
        assert!(scrape.contains(&series), "{code}");
        assert_eq!(alerts_for(*code), [*alert], "{code}");
    }
}

#[test]
fn a_client_that_keeps_sending_wrong_requests_raises_no_alert() {
    let is_lasting = |code: Code| {
        code != Code::PayloadTooLarge && LASTING.iter().any(|(lasting, ..)| *lasting == code)
    };
    for code in Code::ALL.iter().filter(|code| !is_lasting(**code)) {
        let (remark, scrape) = after_refusing(&Refusal::for_publish(*code, code.title()));
        assert_eq!(remark, "", "{code}");
        assert!(!scrape.contains("fanfare_lasting_refusal_seconds{"));
    }
}
