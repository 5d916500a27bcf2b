//! Statistics computed from the observations of a run: resumes by transport, latency with and
//! without faults, and epoch changes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use fanfare_bench::histogram;
use fanfare_checker::{Event, Line};
use fanfare_workload::members;
use hdrhistogram::Histogram;
use serde_json::{Value, json};

/// An interval during which a fault was active.
pub(super) type Span = (Duration, Duration);

/// How long after a fault clients may still be affected by it.
const AFTER: Duration = Duration::from_secs(5);

/// Resumes over one transport.
#[derive(Clone, Debug)]
pub(super) struct Resumes {
    pub(super) count: u64,
    pub(super) recovered: u64,
    pub(super) gaps: u64,
    pub(super) under_fault: u64,
    /// Milliseconds from request to response.
    pub(super) took: Histogram<u64>,
}

/// The statistics of a run.
#[derive(Clone, Debug)]
pub(super) struct Figures {
    pub(super) resumes: BTreeMap<String, Resumes>,
    /// Microseconds from a draft's first send to its delivery, without and with faults.
    pub(super) baseline: Histogram<u64>,
    pub(super) faulty: Histogram<u64>,
    /// How often an ephemeral topic started a new epoch, and how often it did so without a fault.
    pub(super) epochs: u64,
    pub(super) unexpected_epochs: u64,
    /// Ack counts by ack level.
    pub(super) acked: BTreeMap<String, u64>,
    /// Draft counts by the final outcome that the publisher saw, regardless of retries.
    pub(super) outcomes: Outcomes,
}

/// The final outcomes of drafts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Outcomes {
    pub(super) drafts: u64,
    pub(super) acked: u64,
    pub(super) refused: u64,
}

impl Outcomes {
    /// Returns the number of drafts whose publishers gave up without a response.
    pub(super) fn unknown(self) -> u64 {
        self.drafts - self.acked - self.refused
    }

    fn of(lines: &[Line]) -> Self {
        let mut ops: HashMap<u64, &str> = HashMap::new();
        let mut drafts: HashMap<&str, Option<bool>> = HashMap::new();
        for line in lines {
            match &line.event {
                Event::Publish { op, draft, .. } => {
                    ops.insert(*op, draft);
                    drafts.entry(draft).or_default();
                }
                Event::Acked { op, .. } => {
                    drafts.insert(ops.get(op).copied().unwrap_or_default(), Some(true));
                }
                Event::Refused { op, .. } => {
                    let draft = ops.get(op).copied().unwrap_or_default();
                    drafts.entry(draft).or_default().get_or_insert(false);
                }
                _ => {}
            }
        }
        let count = |outcome| drafts.values().filter(|f| **f == Some(outcome)).count() as u64;
        Self {
            drafts: drafts.len() as u64,
            acked: count(true),
            refused: count(false),
        }
    }
}

impl Figures {
    /// Computes the statistics from lines that are sorted by time.
    pub(super) fn of(lines: &[Line], faults: &[Span]) -> Self {
        let within = |t: u64| {
            let t = Duration::from_nanos(t);
            faults
                .iter()
                .any(|(from, to)| t >= *from && t <= *to + AFTER)
        };
        let mut figures = Self {
            resumes: BTreeMap::new(),
            baseline: histogram(),
            faulty: histogram(),
            epochs: 0,
            unexpected_epochs: 0,
            acked: BTreeMap::new(),
            outcomes: Outcomes::of(lines),
        };
        let mut requested: BTreeMap<&str, (u64, &str)> = BTreeMap::new();
        let mut sent: BTreeMap<&str, u64> = BTreeMap::new();
        let mut epochs: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
        for line in lines {
            match &line.event {
                Event::Publish { draft, .. } => {
                    sent.entry(draft).or_insert(line.t);
                }
                Event::Acked {
                    topic,
                    epoch,
                    class,
                    reached,
                    ..
                } => {
                    let reached = format!("{reached:?}").to_lowercase();
                    *figures.acked.entry(reached).or_default() += 1;
                    if class == "ephemeral" && *epoch > 0 {
                        let seen = epochs.entry(topic).or_default();
                        if seen.insert(*epoch) && seen.len() > 1 {
                            figures.epochs += 1;
                            figures.unexpected_epochs += u64::from(!within(line.t));
                        }
                    }
                }
                Event::Subscribe {
                    session,
                    transport,
                    topic,
                    since,
                    ..
                } if since.position().is_some() && !topic.starts_with(members::PREFIX) => {
                    requested.insert(session, (line.t, transport));
                }
                Event::Attached {
                    session, answer, ..
                } => {
                    if let Some((t, transport)) = requested.remove(session.as_str()) {
                        figures.resumed(transport, answer, line.t - t, within(line.t));
                    }
                }
                Event::Message { draft, .. } => {
                    if let Some(first) = sent.get(draft.as_str()) {
                        let took = line.t.saturating_sub(*first) / 1_000;
                        let into = if within(line.t) || within(*first) {
                            &mut figures.faulty
                        } else {
                            &mut figures.baseline
                        };
                        into.saturating_record(took);
                    }
                }
                _ => {}
            }
        }
        figures
    }

    fn resumed(&mut self, transport: &str, response: &str, took: u64, faulty: bool) {
        let entry = self.resumes.entry(transport.to_owned());
        let resumes = entry.or_insert_with(|| Resumes {
            count: 0,
            recovered: 0,
            gaps: 0,
            under_fault: 0,
            took: histogram(),
        });
        resumes.count += 1;
        resumes.recovered += u64::from(response == "recovered");
        resumes.gaps += u64::from(response == "gap");
        resumes.under_fault += u64::from(faulty);
        resumes.took.saturating_record(took / 1_000_000);
    }

    /// Returns the statistics as JSON.
    pub(super) fn json(&self) -> Value {
        let latency = |h: &Histogram<u64>| {
            let at = |share| h.value_at_quantile(share);
            json!({"count": h.len(), "p50": at(0.5), "p99": at(0.99), "max": h.max()})
        };
        let resumes = self.resumes.iter().map(|(transport, r)| {
            let row = json!({
                "count": r.count, "recovered": r.recovered, "gaps": r.gaps,
                "under_fault": r.under_fault, "took_ms": latency(&r.took),
            });
            (transport.clone(), row)
        });
        let outcomes = self.outcomes;
        json!({
            "drafts": {
                "all": outcomes.drafts, "acked": outcomes.acked, "refused": outcomes.refused,
                "unknown": outcomes.unknown(),
            },
            "acked": self.acked,
            "resumes": resumes.collect::<serde_json::Map<_, _>>(),
            "delivery_us": {"calm": latency(&self.baseline), "under_fault": latency(&self.faulty)},
            "epoch_changes": self.epochs,
            "epoch_changes_unexpected": self.unexpected_epochs,
        })
    }
}
