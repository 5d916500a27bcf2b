//! The outcome of a run: counts, verdicts, how long topics went without an ack, latencies.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use fanfare_bench::{Latency, histogram};
use fanfare_checker::{Event, Line, Report};
use fanfare_workload::actions::is_of_actions;
use fanfare_workload::members;
use serde_json::{Value, json};

use super::gaps::Gaps;
use super::pauses::{Pauses, Table, outages, quantile};

/// The results of a run.
#[derive(Debug)]
pub struct Outcome {
    pub report: Report,
    /// For each topic, the longest time without an ack while a draft was waiting.
    pub outages: Vec<Duration>,
    /// The latency from a draft's first send to its ack.
    pub ack: Latency,
    /// The latency from the send that was acked to delivery at a subscriber.
    pub delivery: Latency,
    /// Subscribers that never reached the head, with what they lack.
    pub behind: Vec<String>,
    /// Write pauses by operation; empty without operations.
    pub pauses: Vec<Pauses>,
    /// The part of presence that was never checked, although users were simulated.
    pub unverified: Option<&'static str>,
    gaps: Gaps,
    /// Whether no leader is expected to change, so that a gap in `$members.T` counts like any other.
    pub(super) keeps_leaders: bool,
    /// Whether the clients used edge nodes, in which case a gap fails the run.
    pub(super) through_edges: bool,
}

impl Outcome {
    /// Computes the results from lines that are sorted by time.
    pub(super) fn new(lines: &[Line], report: Report, behind: Vec<String>) -> Self {
        let (mut ack, mut delivery) = (histogram(), histogram());
        let mut first_sent: BTreeMap<&str, u64> = BTreeMap::new();
        // For each attempt, when its draft was first sent.
        let mut attempts: BTreeMap<u64, u64> = BTreeMap::new();
        for Line { t, event, .. } in lines.iter().filter(|line| !is_of_actions(line)) {
            match event {
                Event::Publish { op, draft, .. } => {
                    attempts.insert(*op, *first_sent.entry(draft).or_insert(*t));
                }
                Event::Acked { op, .. } => {
                    if let Some(sent) = attempts.get(op) {
                        ack.saturating_record(t.saturating_sub(*sent) / 1_000);
                    }
                }
                Event::Message { draft, .. } => {
                    if let Some(sent) = first_sent.get(draft.as_str()) {
                        delivery.saturating_record(t.saturating_sub(*sent) / 1_000);
                    }
                }
                _ => {}
            }
        }
        Self {
            report,
            outages: outages(lines),
            ack: Latency::of(&ack),
            delivery: Latency::of(&delivery),
            behind,
            pauses: Vec::new(),
            through_edges: false,
            unverified: None,
            gaps: Gaps::new(lines),
            keeps_leaders: false,
        }
    }

    /// Returns a quantile of the topics' outages.
    pub fn outage(&self, share: f64) -> Duration {
        quantile(&self.outages, share)
    }

    /// Returns true if nothing was lost, duplicated, reordered or left undelivered. A run with
    /// operations or edge nodes must also have no gaps.
    pub fn is_clean(&self) -> bool {
        // A member list starts again with each new leader (C19).
        let counts = |topic: &str| self.keeps_leaders || !topic.starts_with(members::PREFIX);
        let gaps =
            (self.through_edges || !self.pauses.is_empty()) && self.gaps.topics().any(counts);
        self.report.is_clean() && self.behind.is_empty() && !gaps
    }

    /// Returns the outcome as JSON.
    pub fn json(&self) -> Value {
        let latency = |l: &Latency| json!({"p50_us": l.p50, "p99_us": l.p99, "max_us": l.max, "count": l.count});
        json!({
            "clean": self.is_clean(),
            "unjudged": self.unverified,
            "checker": self.report,
            "outage_ms": {"p50": self.outage(0.5).as_millis(), "p99": self.outage(0.99).as_millis(), "max": self.outage(1.0).as_millis()},
            "ack": latency(&self.ack),
            "delivery": latency(&self.delivery),
            "gaps": self.gaps.json(),
            "behind": self.behind,
            "operations": Table::new(&self.pauses).json(),
        })
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.report, self.gaps)?;
        let ms = |us: u64| us as f64 / 1_000.0;
        for (name, latency) in [("ack", &self.ack), ("delivery", &self.delivery)] {
            writeln!(
                f,
                "{name:<9} p50 {:8.2} ms   p99 {:8.2} ms   max {:8.2} ms   ({} samples)",
                ms(latency.p50),
                ms(latency.p99),
                ms(latency.max),
                latency.count
            )?;
        }
        writeln!(
            f,
            "longest time without an ack while a message was pending, over {} topics: p50 {:?}  p99 {:?}  max {:?}",
            self.outages.len(),
            self.outage(0.5),
            self.outage(0.99),
            self.outage(1.0)
        )?;
        for lack in self.behind.iter().take(10) {
            writeln!(f, "never reached the head: {lack}")?;
        }
        if !self.pauses.is_empty() {
            write!(f, "{}", Table::new(&self.pauses))?;
        }
        if let Some(what) = self.unverified {
            writeln!(f, "inconclusive: no presence {what} were verified")?;
        }
        let word = match (self.is_clean(), self.unverified) {
            (false, _) => "NOT CLEAN",
            (true, Some(_)) => "INCONCLUSIVE",
            (true, None) => "CLEAN",
        };
        write!(
            f,
            "{word} ({} subscribers never reached the head)",
            self.behind.len()
        )
    }
}
